// @module-tag full
/** Programs that are too old are refused. Their stand-ins are this program with an old version. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { connect } from '../../src/library/connect.js'
import { admitNode, isTransient, NodeLink } from '../../src/mount/node-link.js'
import { reloadMount } from '../../src/mount/reload.js'
import { agentOf } from '../../src/network/host/agent.js'
import { Host } from '../../src/network/index.js'
import { DeviceLink } from '../../src/paired-device/index.js'
import { cli } from '../cli/support.js'
import { copiesOn } from '../support/commands.js'
import { randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const OLD = '0.4.9'
const ENV = { DPS_NETWORK_MDNS: 'false', DPS_NETWORK_LISTEN: '/ip4/127.0.0.1/tcp/0' }

function refusal(who: string): string {
  return `${who} runs dps-node ${OLD}, which is too old; install version 0.5.0 or later there and restart it`
}

async function startOld(flags = {}): Promise<LocalPeer> {
  const old = await startPeer('old', flags, tempDir(), { version: OLD })
  // An old node tells every peer its name and version.
  const { peerId } = await old.client.node.id({})
  const { agentFor } = Host.prototype
  const spy = vi.spyOn(Host.prototype, 'agentFor').mockImplementation(function (this: Host, asker) {
    return this.peerId === peerId ? agentOf(OLD, 'old') : agentFor.call(this, asker)
  })
  cleanUp(() => spy.mockRestore())
  // An old node doesn't state its version in this file.
  const path = join(old.dataDir, 'api.json')
  const { version: _, ...api } = JSON.parse(readFileSync(path, 'utf8'))
  writeFileSync(path, JSON.stringify(api))
  return old
}

/** Lets commands use an old node, as its own commands could. */
function admitCommands({ dataDir }: LocalPeer): void {
  const path = join(dataDir, 'api.json')
  writeFileSync(path, readFileSync(path, 'utf8').replace('{', '{"version":"0.5.0",'))
}

function run({ dataDir }: { dataDir: string }, ...args: string[]) {
  return cli(['--data-dir', dataDir, ...args], { env: ENV })
}

async function ok(peer: { dataDir: string }, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(peer, ...args)
  expect(code, stderr).toBe(0)
  return stdout
}

function fileOf(seed = 1): string {
  const path = join(tempDir(), 'file')
  writeFileSync(path, randomBytes(600_000, seed))
  return path
}

async function connectPeers(from: LocalPeer, to: LocalPeer): Promise<void> {
  await ok(from, 'swarm', 'connect', (await to.client.node.id({})).addrs[0]!)
}

async function pairedDevice(peer: LocalPeer) {
  const invitation = JSON.parse(await ok(peer, 'device', 'invite', '--name', 'laptop', '--json'))
  const device = { dataDir: tempDir() }
  await ok(device, 'device', 'join', invitation.code)
  return device
}

test('an old node is refused by commands and the library, but can be inspected and stopped', async () => {
  const old = await startOld()
  const remote = { DPS_NODE: old.node.api.url, DPS_TOKEN: old.node.api.token }
  for (const args of [
    ['mkdir', '/a'],
    ['put', fileOf(), '/b'],
    ['cat', '/b'],
  ]) {
    for (const { code, stderr } of [await run(old, ...args), await cli(args, { env: remote })]) {
      expect(stderr).toBe(`error: ${refusal('the node old')}\n`)
      expect(code).not.toBe(0)
    }
  }
  await expect(old.client.namespace.statPath({ path: '/a' })).rejects.toThrow()
  await expect(connect({ dataDir: old.dataDir })).rejects.toMatchObject({
    reason: 'PROGRAM_TOO_OLD',
  })
  expect(await run(old, 'status')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(OLD),
    stderr: `warning: ${refusal('the node old')}\n`,
  })
  const stopping = ok(old, 'stop')
  await old.node.stopped
  await old.node.stop()
  await stopping
})

test('a device refuses an old node', async () => {
  const old = await startOld()
  admitCommands(old)
  const device = await pairedDevice(old)
  expect((await run(device, 'ls', '/')).stderr).toContain(refusal('the node old'))
  await ok(device, 'status')
})

test('a mount treats an old node as an outage, which keeps its unsaved changes', async () => {
  const old = await startOld()
  const link = new NodeLink({
    connect: () => admitNode(new ApiClient(old.node.api)),
    maxWaitMs: 500,
  })
  cleanUp(() => link.stop())
  const error = await link.call(({ namespace }) => namespace.mkdir({ path: '/a' })).catch((e) => e)
  expect(isTransient(error)).toBe(true)
  expect(error.cause.message).toBe(refusal('the node old'))
})

test('the sync of an old device is refused, but not its reports or its other connections', async () => {
  const node = await startPeer('nas')
  const link = DeviceLink.open((await pairedDevice(node)).dataDir)
  const [daemon, mount] = [link.client(), link.client()]
  cleanUp(async () => {
    await Promise.all([daemon.close(), mount.close()])
    await link.close()
  })
  await daemon.devices.reportDevice({ version: OLD })
  await expect(daemon.namespace.statPath({ path: '/' })).rejects.toThrow(refusal('this device'))
  await mount.namespace.mkdir({ path: '/saved' })
  expect((await node.client.devices.listDevices({})).devices).toMatchObject([{ isOutdated: true }])
  await daemon.devices.reportDevice({ version: '0.5.0' })
  await daemon.namespace.statPath({ path: '/' })
})

test.skipIf(process.platform !== 'linux')('an old mount is not reloaded', async () => {
  const folder = tempDir()
  await expect(reloadMount(folder, '')).rejects.toThrow('no mount of yours')
  const options = JSON.stringify({ journalPath: `/mounts/${encodeURIComponent(folder)}.journal` })
  const server = spawn('/bin/sh', ['-c', 'read line', 'mount', '--serve', options])
  cleanUp(() => void server.kill())
  await once(server, 'spawn')
  await expect(reloadMount(folder, '')).rejects.toThrow(
    `the mount at ${folder} runs a version of dps-node that is too old; install version 0.5.0 or later there and unmount and mount it again`,
  )
})

test('nothing is fetched from an old peer, with or without a node', async () => {
  const [old, node] = await Promise.all([startOld(), startPeer('new')])
  admitCommands(old)
  const ticket = /^ticket (\S+)$/m.exec(await ok(old, 'publish', fileOf()))![1]!
  const readers = [node, { dataDir: join(tempDir(), 'none') }]
  for (const { code, stderr } of await Promise.all(readers.map((r) => run(r, 'cat', ticket)))) {
    expect(stderr).toContain(refusal('the peer old'))
    expect(code).not.toBe(0)
  }
})

test('an old peer is not asked to hold a copy', async () => {
  const node = await startPeer('new')
  const old = await startOld({ 'exchange.allow': [(await node.client.node.id({})).peerId] })
  await connectPeers(node, old)
  const { stderr } = await run(node, 'publish', ...copiesOn(1, old.node), fileOf())
  expect(stderr).toContain(refusal('the peer old'))
  admitCommands(old)
  expect(await ok(old, 'pin', 'ls')).toBe('')
})

test('an old peer that asks for a copy is told to update', async () => {
  const old = await startOld()
  const node = await startPeer('new', { 'exchange.allow': [(await old.client.node.id({})).peerId] })
  admitCommands(old)
  await connectPeers(old, node)
  const { stderr } = await run(old, 'publish', ...copiesOn(1, node.node), fileOf())
  expect(stderr).toContain(refusal('the peer old'))
  expect(await ok(node, 'pin', 'ls')).toBe('')
})

test('pin rm says that an old holder may still serve the withdrawn copy', async () => {
  const node = await startPeer('new')
  const flags = { 'exchange.allow': [(await node.client.node.id({})).peerId] }
  const holder = await startPeer('old', flags)
  const { peerId } = await holder.client.node.id({})
  await connectPeers(node, holder)
  const cid = (await ok(node, 'publish', '-Q', ...copiesOn(1, { peerId }), fileOf())).trim()
  await holder.node.stop()
  await connectPeers(node, await startPeer('old', flags, holder.dataDir, { version: OLD }))
  const { stderr } = await run(node, 'pin', 'rm', cid)
  expect(stderr).toContain(`note: ${peerId} may still serve it, because its version of dps-node`)
  expect(stderr).not.toMatch(/no longer serves|another publication|could not be reached/)
})

test('an old member still serves its chunks', async () => {
  const [old, node] = await Promise.all([startOld(), startPeer('new')])
  admitCommands(old)
  await node.client.cluster.join({ token: (await old.client.cluster.invite({})).token })
  const path = fileOf()
  const cid = (await ok(old, 'publish', '-Q', path)).trim()
  await eventually('they are connected', async () => {
    return (await node.client.node.swarmPeers({})).peers.length === 1
  })
  expect((await node.client.read(cid)).equals(readFileSync(path))).toBe(true)
})
