// @module-tag full
/** Devices and nodes in real processes. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { inviteDevice, pairDevice, TestDevice } from '../support/devices.js'
import { canMakeHomes, Internet } from '../support/homes.js'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { jsonLines, spawnCli, spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort, TestCluster } from '../support/test-cluster.js'

const SLOWLY = { everyMs: 250 }

async function statusOf(device: TestDevice) {
  return JSON.parse((await device.run(['status', '--json'])).stdout)
}

async function listedBy(node: TestNode) {
  return jsonLines((await node.ok(['device', 'ls', '--json'])).stdout)
}

function untilListed(node: TestNode, state: string) {
  const probe = async () => (await listedBy(node))[0]?.state === state
  return eventually(`the device is ${state}`, probe, SLOWLY)
}

test('a device uses the drive, keeps running while it is offline, and is notified of its removal', async () => {
  const node = await spawnNode({ listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
  const dataDir = tempDir()
  mkdirSync(join(dataDir, 'sync'))
  const laptop = await pairDevice(node, { dataDir })
  const bytes = randomBytes(20 * 1024 * 1024)
  const path = join(tempDir(), 'film')
  writeFileSync(path, bytes)
  await laptop.ok(['put', path, '/film'])
  await laptop.ok(['get', '/film', '-o', `${path}.copy`])
  expect(readFileSync(`${path}.copy`).equals(bytes)).toBe(true)
  expect((await laptop.run(['share', '/film'])).stderr).toContain('has no web address')

  await node.stop()
  const offline = await laptop.run(['ls', '--json'])
  expect(JSON.parse(offline.stderr).error).toMatchObject({
    code: 'UNAVAILABLE',
    reason: 'NODE_UNREACHABLE',
  })
  await laptop.start()
  expect(await statusOf(laptop)).toMatchObject({
    device: 'laptop',
    state: 'offline',
    running: true,
  })
  await node.start()
  await untilListed(node, 'online')
  // Each computer undoes its own changes.
  await node.ok(['mkdir', '/later'])
  await laptop.ok(['undo'])
  expect((await laptop.run(['undo'])).stderr).toContain('this device has no changes')
  const trash = (await node.ok(['trash', 'ls', '--all'])).stdout
  expect(trash).not.toContain('later')
  expect(trash).toContain('by device laptop')
  await node.ok(['undo'])
  expect((await node.ok(['ls'])).stdout).toBe('')
  await laptop.ok(['stop'])
  expect(await laptop.kill('SIGCONT')).toBe(0)
  await untilListed(node, 'offline')
  expect(readdirSync(dataDir).sort()).toEqual([
    'config.toml',
    'config.toml.copy',
    'device.json',
    'device.json.copy',
    'first-start',
    'sync',
    'version.json',
    'version.json.copy',
  ])

  const events = spawnCli(['events', '--data-dir', dataDir])
  const printed = { out: '', err: '' }
  events.stdout!.on('data', (text) => (printed.out += text))
  events.stderr!.on('data', (text) => (printed.err += text))
  const ended = once(events, 'close')
  let folders = 0
  await eventually('a running call', async () => {
    await node.ok(['mkdir', `/folder${folders++}`])
    return printed.out.includes('/folder')
  })
  await node.ok(['device', 'rm', 'laptop'])
  const [code] = await ended
  expect([code, printed.err]).toEqual([12, expect.stringContaining('this device was removed')])
  expect(await laptop.run(['status'])).toMatchObject({
    code: 12,
    stdout: expect.stringContaining('this device was removed'),
  })
  await laptop.ok(['device', 'leave'])
  expect(readdirSync(dataDir)).not.toContain('device.json')
})

test("joining stops the laptop's node, and keeps its files until the device leaves", async () => {
  const [node, own] = await Promise.all([spawnNode(), spawnNode()])
  await own.ok(['put', '-', '/mine'], { input: 'mine' })
  const code = await inviteDevice(node)
  const refused = await own.run(['device', 'join', code])
  expect(refused.stderr).toContain('has 1 file of its own')
  expect([refused.code, own.running]).toEqual([1, true])

  await own.ok(['device', 'join', '-', '--force', '--name', 'attic'], { input: code })
  expect(await own.kill('SIGCONT')).toBe(0)
  expect((await own.ok(['ls'])).stdout).toBe('')
  const again = await new TestDevice(tempDir()).run(['device', 'join', code])
  expect(again.stderr).toContain('this code has already been used')
  expect(await listedBy(node)).toMatchObject([{ name: 'attic' }])

  await own.ok(['device', 'leave'])
  expect(await listedBy(node)).toEqual([])
  expect((await own.ok(['cat', '/mine'])).stdout).toBe('mine')
})

test('a device fails over when its node dies or stops responding, and discovers new members', async () => {
  const cluster = await TestCluster.start(1, () => ({ flags: ['--name', 'a'] }))
  const a = cluster.nodes[0]!
  const laptop = await pairDevice(a)
  await laptop.start()
  await cluster.add(2, (at) => ({ flags: ['--name', 'abc'[at]!] }))
  await cluster.whole()
  const file = join(laptop.dataDir, 'device.json')
  const known = () => JSON.parse(readFileSync(file, 'utf8')).nodes as { addrs: string[] }[]
  await eventually('all members', () => known().filter(({ addrs }) => addrs[0]).length === 3)
  const used = () => [...laptop.log.matchAll(/connected to (\w+)/g)].at(-1)?.[1]
  const nodeOf = (name = '') => cluster.nodes['abc'.indexOf(name)]!
  expect(used()).toBe('a')
  await untilListed(nodeOf('c'), 'online')

  process.kill(a.pid, 'SIGSTOP')
  await laptop.ok(['status'])
  await eventually('another node', () => used() !== 'a')
  await laptop.ok(['put', '-', '/note'], { input: 'a is silent' })
  process.kill(a.pid, 'SIGCONT')
  await cluster.whole()

  const second = used()
  await nodeOf(second).kill()
  await eventually('a third node', () => used() !== second)
  await untilListed(a, 'online')
  await eventually('a read', () => laptop.ok(['cat', '/note']))
})

test.skipIf(!canMakeHosts())(
  'a device finds its node on the local network after the address has changed, unless mDNS is off',
  async () => {
    const hosts = new Hosts(2, cleanUp)
    for (const at of [0, 1]) hosts.setAddress(at, hosts.address(at))
    const node = await spawnNode({
      prefix: hosts.prefix(0),
      listen: '/ip4/0.0.0.0/tcp/4101',
      flags: ['--api', `${hosts.control(0)}:0`, '--mdns'],
    })
    const laptop = await pairDevice(node, { prefix: hosts.prefix(1) })
    const moved = hosts.address(50)
    hosts.setAddress(0, moved)
    expect((await laptop.run(['ls'])).stderr).toContain('the drive is unreachable')
    const env = { DPS_NETWORK_MDNS: 'true' }
    await eventually('the node is found', () => laptop.ok(['ls'], { env }))
    expect(readFileSync(join(laptop.dataDir, 'device.json'), 'utf8')).toContain(`/ip4/${moved}/`)
  },
)

test.skipIf(!canMakeHomes())(
  'away from home, a device reaches the node at home through a witness',
  async () => {
    const internet = new Internet(cleanUp)
    const listen = '/ip4/0.0.0.0/tcp/4101'
    const [hub, nas] = await Promise.all([
      spawnNode({ prefix: internet.server('s').prefix, listen, flags: ['--name', 'hub'] }),
      spawnNode({ prefix: internet.home('a').prefix, listen, flags: ['--name', 'nas'] }),
    ])
    const { token } = JSON.parse((await hub.ok(['cluster', 'invite', '--json'])).stdout)
    await nas.ok(['cluster', 'join', '--full-time', token])
    await eventually(
      'a witness',
      () => hub.ok(['node', 'set', 'hub', '--witness', '--yes']),
      SLOWLY,
    )
    const laptop = await pairDevice(nas, { prefix: internet.home('cafe').prefix })
    await eventually('a relayed connection', async () => {
      const { node, relay } = await statusOf(laptop)
      return node === 'nas' && relay === 'hub'
    })
    const input = randomBytes(6_000_000)
    await laptop.ok(['put', '-', '/photo'], { input })
    expect((await laptop.ok(['cat', '/photo'])).bytes.equals(input)).toBe(true)
    await laptop.ok(['device', 'leave'])
    expect(await listedBy(nas)).toEqual([])
  },
)
