// @module-tag slow
/** Every kind of problem reaches every outlet of its audience, and no other. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { SMTPServer } from 'smtp-server'
import { beforeAll, expect, test, vi } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { AlertSender, AlertTurns, ProblemList } from '../../src/healing/index.js'
import { currentProblems, type Fact, NEVER, PROBLEM_KINDS } from '../../src/health/index.js'
import { decodeReports, encodeReports } from '../../src/metadata/members/index.js'
import { receiverOf } from '../../src/node/alerts.js'
import { silentLog } from '../../src/observability/index.js'
import { brokenCommands } from '../cli/hint-commands.js'
import { cli } from '../cli/support.js'
import { ManualTime } from '../support/manual-time.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { placeOf, recordingWebhook } from '../support/problems.js'
import { cleanUp, eventually } from '../support/temp.js'

/** The arguments of all kinds together. */
const ARGS = {
  ...{ subject: 's', disk: '/mnt/a', name: 'attic', title: 'attic', operand: 'attic', user: '' },
  ...{ count: 2, others: 0, offline: 1, voters: 3, leftBytes: 1, aheadMs: 9e5, offMs: 9e8 },
  ...{ sizeMs: 9e5, leftMs: 9e5, clockMs: 0, completeAtMs: 0, checkedAtMs: 0 },
  ...{ example: 'chunk', reason: 'copies', detail: 'why', finding: 'A finding', unit: 'disk' },
  ...{ clusterId: 'c', rejoinHint: 'rejoin', purpose: 'work', repair: 'done', deviceId: 'd' },
  ...{ target: 'host', channel: 'mail', folder: '/f', newest: '9.0.0', label: 'blog', version: 2 },
  ...{ cid: 'zaX', wanted: 3, confirmed: 1, done: 0.5, lastMs: 0, otherDisks: [] },
  ...{ secondHand: 1, witness: 'anna' },
  ...{
    folders: ['/f'],
    excluded: [],
    older: [],
    examples: [{ name: '/f', missing: 'it', toString: () => '/f' }],
  },
  cause: { message: 'the cause', hint: 'the remedy' },
}

let injected: Fact[] = []
let peer: LocalPeer
let list: ProblemList
let webhook: Awaited<ReturnType<typeof recordingWebhook>>
let mailServer: string
const mails: string[] = []
const tokens = { admins: '', readers: '', users: '' }

const run = async (command: string) =>
  (await cli(command.split(' '), { env: { DPS_PATH: peer.dataDir } })).stdout
const get = (path: string, token?: string) =>
  fetch(peer.node.api.url + path, { headers: token ? { authorization: `Bearer ${token}` } : {} })
const codesOf = (items: readonly { code: string }[] = []) => items.map(({ code }) => code)

beforeAll(async () => {
  const start = vi.spyOn(ProblemList.prototype, 'start')
  peer = await startPeer('nas')
  list = start.mock.contexts[0] as ProblemList
  list.local.register(() => injected)
  await run('mkdir /kid')
  tokens.admins = peer.node.api.token
  tokens.readers = (await run('token create reader --read-only')).trim()
  tokens.users = (await run('token create kid --path /kid')).trim()
  webhook = await recordingWebhook()
  const smtp = new SMTPServer({
    disabledCommands: ['STARTTLS', 'AUTH'],
    disableReverseLookup: true,
    onData: async (stream, _, done) => {
      mails.push((await text(stream)).replaceAll('=\r\n', ''))
      done()
    },
  }).listen(0, '127.0.0.1')
  await once(smtp, 'listening')
  cleanUp(() => void smtp.close())
  mailServer = `smtp://127.0.0.1:${(smtp.address() as AddressInfo).port}`
  await eventually('the node is healthy', async () => (await get('/health')).ok)
})

/** Runs a sender on the node's list until `ms` have passed. */
async function notifyFor(kind: 'mail' | 'webhook', ms: number): Promise<void> {
  const time = new ManualTime()
  const addresses = { webhook: webhook.url, mail: 'mira@example.org', mailServer, mailSender: '' }
  const { setting, send } = receiverOf(kind, addresses)
  const turns = new AlertTurns(
    {
      problems: list,
      cluster: { brief: () => ({ id: 'c', leader: undefined, role: 'voter' }) },
      records: () => [],
      reports: { of: () => undefined, refresh: async () => {} },
    },
    { peerId: peer.node.peerId },
  )
  const after = vi.fn(time.timers.after)
  const sender = new AlertSender({
    turns,
    receiver: { setting, send },
    table: { get: async () => undefined, put: async () => {} },
    clock: { now: () => time.nowMs, monotonicMs: () => time.nowMs },
    timers: { after },
    log: silentLog,
  })
  await sender.start()
  await eventually('the first poll', () => after.mock.calls.length === 1)
  time.goTo(ms)
  await eventually('the second poll', () => after.mock.calls.length === 2)
  await sender.stop()
}

test.for([...PROBLEM_KINDS])('%s reaches the outlets of its audience', async ([code, kind]) => {
  injected = [{ code, ...ARGS } as Fact]
  const { message, hint } = list.current().find((each) => each.code === code)!
  expect(`${message} ${hint}`).not.toMatch(/undefined|NaN|\[object/)
  expect(await brokenCommands(hint)).toEqual([])
  const isAdvice = kind.severity === 'advice'

  for (const [audience, token] of Object.entries(tokens)) {
    const client = new ApiClient({ url: peer.node.api.url, token })
    cleanUp(() => client.close())
    const mayKnow = audience === 'admins' || [audience, 'users'].includes(kind.audience)
    const { warnings } = await client.cluster.clusterStatus({})
    const isWarning = !isAdvice || kind.serviceId === 'cluster'
    expect(codesOf(warnings).includes(code)).toBe(mayKnow && isWarning)
    // Of the detailed outlets, limited users have only `cluster status`.
    const sees = mayKnow && audience !== 'users'
    const [{ health }, probe] = await Promise.all([client.node.status({}), get('/health', token)])
    expect(codesOf(health?.problems)).toEqual(sees && !isAdvice ? [code] : [])
    expect(codesOf(health?.advice).includes(code)).toBe(sees && isAdvice)
    expect((await probe.text()).includes(message)).toBe(sees && !isAdvice)
    if (audience === 'users') continue
    for await (const { cluster } of client.monitor.watchCluster({})) {
      expect(codesOf(cluster?.alerts)).toEqual(sees && !isAdvice ? [code] : [])
      break
    }
  }

  const [anonymous, status] = await Promise.all([get('/health'), run('status --verbose')])
  expect(anonymous.status).toBe(kind.failsHealth ? 503 : 200)
  expect(await anonymous.text()).not.toContain(message)
  expect(status).toContain(message)
  expect(/Health +ok\n/.test(status)).toBe(isAdvice)
  const gauges = (await (await get('/metrics')).text()).match(/^dps_problem\{.* [1-9]$/gm)
  const gauge = `dps_problem{code="${code}",severity="${kind.severity}"} 1`
  expect(gauges).toEqual(isAdvice ? null : [gauge])

  const notifies = kind.delayMs !== NEVER
  await notifyFor('webhook', notifies ? kind.delayMs - 1 : 1e9)
  expect(webhook.messages).toEqual([])
  if (notifies) {
    await Promise.all([notifyFor('webhook', kind.delayMs), notifyFor('mail', kind.delayMs)])
    expect(webhook.messages.splice(0)).toMatchObject([{ code, level: kind.severity }])
    expect(mails.splice(0)).toEqual([expect.stringContaining(message)])
  }

  const health = { problems: list.toReport(), omitted: 0, claims: [] }
  const [report] = decodeReports(encodeReports([{ peerId: 'nas', health } as never]))
  const reports = new Map([['nas', report!.health!.problems]])
  const isReported = kind.origin === 'member' || kind.origin === 'peer'
  expect(currentProblems({ self: 'other', facts: [], reports, placeOf })).toMatchObject(
    isReported ? [{ code, message, hint, delayMs: kind.delayMs, failsHealth: false }] : [],
  )
})
