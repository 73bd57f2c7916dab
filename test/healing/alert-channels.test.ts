/** Alerts are set up once for the whole cluster, while it runs. */
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { cli } from '../cli/support.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually } from '../support/temp.js'

async function startWebhook() {
  const got: { path?: string; login?: string; event: string }[] = []
  const server = createServer(async (request, response) => {
    const { event } = (await json(request)) as { event: string }
    got.push({ path: request.url, login: request.headers.authorization, event })
    response.writeHead(webhook.status).end()
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  cleanUp(() => server.close().closeAllConnections())
  const webhook = { got, status: 200, host: `127.0.0.1:${(server.address() as AddressInfo).port}` }
  return webhook
}

function run({ dataDir }: LocalPeer, command: string, stdin = '') {
  return cli(command.split(' '), { env: { DPS_PATH: dataDir }, stdin: [Buffer.from(stdin)] })
}

async function alertsOf({ client }: LocalPeer) {
  return (await client.monitor.listSafeguards({})).safeguards.find(({ id }) => id === 'alerts')!
}

test('alerts: are still sent when the node that was given the webhook is gone', {
  tags: 'slow',
}, async () => {
  const webhook = await startWebhook()
  const [first, second] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const set = await run(first, 'alerts webhook', `http://mira:planted%2F@${webhook.host}/planted`)
  expect(set.code, set.stderr).toBe(0)
  const message = { path: '/planted', login: `Basic ${btoa('mira:planted/')}`, event: 'test' }
  expect(webhook.got).toEqual([message])
  await eventually('the other node sends alerts, without being asked', async () =>
    (await second.client.node.listWorkers({})).workers.some(
      ({ name }) => name === 'alerts-webhook',
    ),
  )
  for (const command of ['alerts ls', 'alerts ls --json', 'audit', 'status', 'diag'])
    expect(JSON.stringify(await run(first, command)), command).not.toContain('planted')
  expect((await run(first, 'audit')).stdout).toContain('set alert channels')
  await first.node.stop()
  for (const file of readdirSync(first.dataDir, { recursive: true, withFileTypes: true }))
    if (file.isFile())
      expect(readFileSync(join(file.parentPath, file.name)).includes('planted')).toBe(false)

  expect(await run(second, 'alerts test')).toMatchObject({ code: 0 })
  expect(webhook.got).toEqual([message, message])
})

test('alerts: a failing channel reports why, is not saved, and does not count', async () => {
  const webhook = await startWebhook()
  const peer = await startPeer('home', { 'alerts.webhook': `http://${webhook.host}/setting` })
  const { monitor } = peer.client
  const mail = 'mira@example.org'
  webhook.status = 404
  for (const [request, why] of [
    [{ webhook: `http://${webhook.host}/planted` }, 'the webhook responded with status 404'],
    [{ webhook: `https://${webhook.host}/planted` }, "its port doesn't support TLS"],
    [{ webhook: 'http://127.0.0.1:2/planted' }, 'the connection was refused'],
    [{ webhook: 'file:///planted' }, 'must be a URL like https://'],
    [{ mail: 'mira', mailServer: 'smtp://127.0.0.1:2' }, 'must look like mira@example.org'],
    [{ mail }, 'the mail server must look like'],
    [{ mail, mailServer: 'smtp://a:p@planted#1@127.0.0.1:2' }, 'as %2F %3F %23 %25'],
    [{ mail, mailServer: 'smtp://a:planted%@127.0.0.1:2' }, "can't send mail through"],
    [
      { mail, mailServer: `smtps://a:planted@${webhook.host}` },
      'the TLS connection failed on this port',
    ],
  ] as const) {
    const error = await monitor.setAlertChannel(request).catch((error) => error)
    expect(error.message).toContain(why)
    expect(`${error.message} ${error.hint}`).not.toContain('planted')
  }
  expect((await monitor.listAlertChannels({})).channels).toMatchObject([{ isShared: false }])

  expect(await run(peer, 'alerts test')).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('status 404'),
  })
  expect(await alertsOf(peer)).toMatchObject({ state: 'weak' })
  webhook.status = 204
  await monitor.testAlertChannel({ kind: 'webhook' })
  expect(await alertsOf(peer)).toMatchObject({ state: 'done' })

  await monitor.setAlertChannel({ webhook: `http://${webhook.host}/shared` })
  await monitor.testAlertChannel({ kind: 'webhook' })
  expect((await run(peer, 'alerts rm webhook')).code).toBe(0)
  await monitor.testAlertChannel({ kind: 'webhook' })
  expect(webhook.got.slice(-2).map(({ path }) => path)).toEqual(['/shared', '/setting'])
  expect((await run(peer, 'alerts rm webhook')).stderr).toContain(
    "is configured in this node's settings",
  )
})
