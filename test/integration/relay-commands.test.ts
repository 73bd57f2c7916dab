// @module-tag full
/** The `relay` commands, and what a wrong, used or revoked code does. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { TestDevice } from '../support/devices.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { spawnRelay } from '../support/relays.js'
import { eventually, tempDir } from '../support/temp.js'
import { publishTemporarily } from '../support/temporary-peers.js'

const relaysOf = async (node: TestNode) =>
  jsonLines((await node.run(['relay', 'ls', '--json'])).stdout)

test('relay add lists what becomes reachable, and changes nothing without consent', async () => {
  const [relay, home] = await Promise.all([spawnRelay(), spawnNode()])
  const file = join(tempDir(), 'talk.pdf')
  writeFileSync(file, 'slides')
  await home.ok(['publish', file])
  await home.ok(['put', file, '/open', '--policy', 'public'])
  await home.ok(['put', '-', '/diary'], { input: 'private' })
  const { code, relay: name } = await relay.invite('anna')

  const refused = await home.run(['relay', 'add', code])
  expect(refused.code).not.toBe(0)
  expect(refused.stderr).toMatch(/ {2}\/open \(public\)\n {2}talk\.pdf \(published[\s\S]*--yes/)
  expect(refused.stderr).not.toContain('diary')
  expect(await relaysOf(home)).toEqual([])

  await home.ok(['relay', 'add', '-', '--yes'], { input: code })
  expect((await home.ok(['status'])).stdout).toMatch(new RegExp(`Relay +${name} +connected`))
  expect((await relay.run('ls')).stdout).toMatch(/^household +anna +active, up to/)
  await home.restart()
  await eventually('it is attached again', () => home.ok(['relay', 'ls']))

  await home.ok(['relay', 'rm', name])
  expect(await relaysOf(home)).toEqual([])
  expect((await home.ok(['id'])).stdout).not.toContain('p2p-circuit')
})

test('a wrong, used or revoked code gets a clear error, and changes nothing', async () => {
  const [relay, anna, ben] = await Promise.all([spawnRelay(), spawnNode(), spawnNode()])
  const errorOf = async (node: TestNode, code: string) =>
    (await node.run(['relay', 'add', code, '--yes'])).stderr
  const { code } = await relay.invite('anna')
  expect(await errorOf(ben, code.slice(0, -2))).toContain('damaged or incomplete')
  expect((await ben.run(['cluster', 'join', code])).stderr).toContain('this is a relay code')
  await anna.ok(['relay', 'add', code, '--yes'])
  for (const node of [anna, ben]) expect(await errorOf(node, code)).toContain('already been used')
  const cancelled = await relay.invite('ben')
  await relay.run('revoke', 'ben')
  expect(await errorOf(ben, cancelled.code)).toContain('has revoked this code')
  expect(await relaysOf(ben)).toEqual([])
  expect(await relaysOf(anna)).toMatchObject([{ connected: true }])

  await relay.run('revoke', 'anna')
  await eventually('the revocation is a problem', async () =>
    /has revoked this code.*so nobody can connect/.test((await anna.run(['status'])).stdout),
  )
  expect((await anna.ok(['id'])).stdout).not.toContain('p2p-circuit')
  await anna.ok(['relay', 'add', (await relay.invite('anna')).code, '--yes'])
  const { token } = JSON.parse((await ben.ok(['cluster', 'invite', '--json'])).stdout)
  expect((await anna.run(['cluster', 'join', token])).stderr).toMatch(/would replace.*: 1 relay/)
  expect(await relaysOf(anna)).toMatchObject([{ connected: true }])
  expect(await relay.interrupt()).toBe(0)
  expect((await relay.run('invite')).stderr).toContain('relay serve')
})

test("a node that is started in a relay's data directory serves the same households", async () => {
  const [relay, home] = await Promise.all([spawnRelay(), spawnNode()])
  const { code, relay: name } = await relay.invite()
  await home.ok(['relay', 'add', code, '--yes'])
  await relay.interrupt()
  await eventually('the outage is known', async () => (await home.run(['relay', 'ls'])).code === 3)
  await spawnNode({ dataDir: relay.dataDir, listen: `/ip4/127.0.0.1/tcp/${name.split(':')[1]}` })
  await eventually('it is attached again', () => home.ok(['relay', 'ls']))
})

test('a corrupt list of relays does not prevent publishing', async () => {
  const dataDir = tempDir()
  mkdirSync(join(dataDir, 'relay'))
  const file = join(dataDir, 'relay', 'own.json')
  writeFileSync(file, 'not JSON')
  const { stderr } = await publishTemporarily([file, '--data-dir', dataDir])
  expect(stderr).toContain('some relays are not used')
})

test('a drive takes over the relay that its machine has added before', async () => {
  const relay = await spawnRelay()
  const { code, relay: name } = await relay.invite()
  const dataDir = tempDir()
  await new TestDevice(dataDir).ok(['relay', 'add', code, '--yes'])
  const home = await spawnNode({ dataDir })
  expect(await relaysOf(home)).toMatchObject([{ kind: 'publishing-relay' }])
  await home.ok(['relay', 'add', code, '--yes'])
  expect(await relaysOf(home)).toMatchObject([{ kind: 'relay', name, connected: true }])

  const { addrs } = JSON.parse((await home.ok(['id', '--json'])).stdout)
  const relayed = addrs.filter((addr: string) => addr.includes('p2p-circuit'))
  await (await spawnNode({ bootstrap: relayed })).connectedTo(home)
})
