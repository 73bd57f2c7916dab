// @module-tag full
/**
 * Nodes, members and devices on LANs as people have them: they find each other, and their
 * connections repair themselves.
 */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { pairDevice } from '../support/devices.js'
import { canMakeLan, Lan, type LanMachine } from '../support/lan.js'
import type { TestNode } from '../support/processes.js'
import { cleanUp, eventually, PATIENCE_MS, tempDir } from '../support/temp.js'

const hasLan = canMakeLan()
const NO_MDNS = { env: { DPS_NETWORK_MDNS: 'false' } }
const CLOSED = 'closed a dead connection'

async function publish(node: TestNode, sizeBytes = 100_000) {
  const [path, bytes] = [join(tempDir(), 'file'), randomBytes(sizeBytes)]
  writeFileSync(path, bytes)
  const cid = (await node.ok(['publish', '-Q', path])).stdout.trim()
  return { cid, bytes }
}

/**
 * Fetches with a single command, which must survive whatever happens to the connections meanwhile.
 */
async function expectFetch(node: TestNode, file: { cid: string; bytes: Buffer }): Promise<void> {
  const { bytes } = await node.ok(['cat', file.cid, '--timeout', `${PATIENCE_MS}ms`])
  expect(bytes.equals(file.bytes)).toBe(true)
}

async function meet(a: LanMachine, b: LanMachine): Promise<[TestNode, TestNode]> {
  const nodes = await Promise.all([a.spawnNode(), b.spawnNode()])
  await nodes[1].connectedTo(nodes[0])
  return nodes
}

async function joinCluster(founder: TestNode, joiner: TestNode): Promise<void> {
  const { token } = JSON.parse((await founder.ok(['cluster', 'invite', '--json'])).stdout)
  await joiner.ok(['cluster', 'join', '--full-time', token])
}

async function expectSharedDrive(writer: TestNode, reader: TestNode, path: string): Promise<void> {
  const input = randomBytes(300_000)
  await eventually('a write', () => writer.ok(['put', '-', path], { input }))
  const { bytes } = await eventually('a read', () => reader.ok(['cat', path]))
  expect(bytes.equals(input)).toBe(true)
}

/** Runs a script that opens a port and then calls `ready`, until the test ends. */
async function occupy(machine: LanMachine, script: string): Promise<void> {
  const code = `const ready = () => console.log(); ${script}`
  const [command, ...args] = [...machine.prefix, process.execPath, '-e', code]
  const child = spawn(command!, args)
  cleanUp(() => void child.kill())
  await once(child.stdout, 'data')
}

describe.skipIf(!hasLan)('discovery', () => {
  test.each([
    ['no router', ['192.168.1.10/24'], ['192.168.1.20/24']],
    ['public addresses', ['44.1.1.10/24'], ['44.1.1.20/24']],
    ['no DHCP server', ['169.254.1.10/16'], ['169.254.7.20/16']],
    ['only private IPv6', ['fd00:1::10/64'], ['fd00:1::20/64']],
    ['only public IPv6', ['2a00:1::10/64'], ['2a00:1::20/64']],
    ['only link-local IPv6', [], []],
  ])(
    'nodes with default settings discover each other on a LAN with %s',
    async (_, first, second) => {
      const lan = new Lan()
      const machines = [
        lan.machine({ addresses: first }),
        lan.machine({ addresses: second }),
      ] as const
      // Otherwise the link-local IPv6 addresses would do in every case. These machines also show that
      // IPv6 is optional.
      if (first[0]?.includes('.')) {
        for (const machine of machines) machine.exec('sysctl -qw net.ipv6.conf.all.disable_ipv6=1')
      }
      const [a, b] = await meet(...machines)
      await expectFetch(b, await publish(a))
    },
  )

  test('two nodes form a cluster on a LAN with only link-local IPv6', async () => {
    const lan = new Lan()
    const [a, b] = await meet(lan.machine({ addresses: [] }), lan.machine({ addresses: [] }))
    await joinCluster(a, b)
    await expectSharedDrive(b, a, '/file')
  })

  test('a node that started unplugged discovers the others once it is plugged in', async () => {
    const lan = new Lan()
    const [first, second] = [lan.machine(), lan.machine()]
    second.unplug()
    const [a, b] = await Promise.all([first.spawnNode(), second.spawnNode()])
    second.plugIn()
    await b.connectedTo(a)
  })

  test('health warns if mDNS does not work on any interface', async () => {
    const machine = new Lan().machine()
    await occupy(machine, `dgram.createSocket('udp6').bind(5353, ready)`)
    const node = await machine.spawnNode()
    expect((await node.ok(['status'])).stdout).toMatch(
      /cannot search the local network.*EADDRINUSE/,
    )
  })

  test('without peers, a fetch reports what the node tried', async () => {
    const lan = new Lan()
    const { cid } = await publish(await lan.machine().spawnNode(NO_MDNS))
    const bootstrap = ['/ip4/192.168.1.10/tcp/9']
    const node = await lan.machine().spawnNode({ bootstrap })
    await eventually('the failed dial', () => node.log.includes('connection refused'))
    const { stderr } = await node.run(['cat', cid, '--timeout', '3s'])
    expect(stderr).toContain('mDNS on eth0 (IPv4), eth0 (IPv6): no peers responded')
    expect(stderr).toContain(`bootstrap: cannot connect to ${bootstrap[0]}: connection refused`)
    expect(stderr).toContain('no previously known peers')
  })
})

describe.skipIf(!hasLan)('changed addresses', () => {
  test.each(['fetcher', 'publisher'])('a fetch works after the %s has moved', async (who) => {
    const lan = new Lan()
    const machines = [lan.machine(), lan.machine()] as const
    for (const machine of machines) machine.exec('sysctl -qw net.ipv6.conf.all.disable_ipv6=1')
    const [publisher, fetcher] = await meet(...machines)
    await expectFetch(fetcher, await publish(publisher))
    const file = await publish(publisher)
    machines[who === 'publisher' ? 0 : 1].moveTo(99)
    await expectFetch(fetcher, file)
    expect(fetcher.log).toContain(CLOSED)
  })

  test('members of a cluster find each other after both have moved', async () => {
    const lan = new Lan()
    const machines = [lan.machine(), lan.machine()] as const
    for (const machine of machines) machine.exec('sysctl -qw net.ipv6.conf.all.disable_ipv6=1')
    const [a, b] = await meet(...machines)
    await joinCluster(a, b)
    await expectSharedDrive(b, a, '/before')
    machines[0].moveTo(98)
    machines[1].moveTo(99)
    await expectSharedDrive(b, a, '/after')
  })

  test('a running device follows its node to another address, on a LAN with only IPv6', async () => {
    const lan = new Lan()
    const server = lan.machine({ addresses: ['2a00:1::10/64'] })
    const { prefix } = lan.machine({ addresses: ['2a00:1::20/64'] })
    const node = await server.spawnNode()
    const laptop = await pairDevice(node, { prefix, env: { DPS_NETWORK_MDNS: 'true' } })
    await laptop.start()
    const connections = () => laptop.log.split('connected to').length - 1
    await eventually('a connection', () => connections() === 1)
    server.setAddresses(['2a00:1::99/64'])
    await eventually('a new connection', () => connections() > 1)
    await laptop.ok(['ls'])
  })

  test('a slow connection stays open while the sender receives only heartbeats', async () => {
    const lan = new Lan()
    const machines = [lan.machine(), lan.machine()] as const
    const [publisher, fetcher] = await meet(...machines)
    // At this rate, neither a ping nor enough data for a window update gets through within the
    // limit for silence.
    const file = await publish(publisher, 150_000)
    machines[0].limit('32kbit', 2000, '3kb')
    await expectFetch(fetcher, file)
    expect(publisher.log + fetcher.log).not.toContain(CLOSED)
  })
})

describe.skipIf(!hasLan)('unreachable addresses', () => {
  /** Starts a node that announces addresses which drop all packets, before the one that works. */
  function spawnWithDeadEnds(machine: LanMachine, bootstrap: string[] = []): Promise<TestNode> {
    // With this interface, the dead addresses look as near as the one that works, and sorting
    // doesn't help.
    machine.addDeadEnd('vpn', '10.0.0.1/8')
    machine.exec('ip link set vpn arp off')
    const dead = [1, 2, 3, 4, 5, 6].map((number) => `10.${number}.0.1`)
    const announce = [...dead, machine.address].map((ip) => `/ip4/${ip}/tcp/4101`).join()
    return machine.spawnNode({ bootstrap, env: { ...NO_MDNS.env, DPS_NETWORK_ANNOUNCE: announce } })
  }

  test('the first fetch from a provider found through the DHT succeeds', async () => {
    const lan = new Lan()
    const hub = await lan.machine().spawnNode(NO_MDNS)
    const bootstrap = hub.addrs.filter((addr) => addr.includes('192.168'))
    const publisher = await spawnWithDeadEnds(lan.machine(), bootstrap)
    await publisher.connectedTo(hub)
    const file = await publish(publisher)
    await expectFetch(await spawnWithDeadEnds(lan.machine(), bootstrap), file)
  })

  test('members connect to each other', async () => {
    const lan = new Lan()
    const [first, second] = [lan.machine(), lan.machine()]
    const a = await spawnWithDeadEnds(first)
    const b = await spawnWithDeadEnds(second, [`/ip4/${first.address}/tcp/4101`])
    await b.connectedTo(a)
    await joinCluster(a, b)
    await expectSharedDrive(b, a, '/file')
  })

  test('a device reaches its node', async () => {
    const lan = new Lan()
    const node = await spawnWithDeadEnds(lan.machine())
    const laptop = await pairDevice(node, { prefix: lan.machine().prefix })
    await laptop.ok(['ls'])
  })
})

describe.skipIf(!hasLan)('the default IPv6 listener', () => {
  /** Returns a machine in another subnet, which can exchange packets with `home`. */
  function distant(lan: Lan, home: LanMachine, subnet: string): LanMachine {
    const machine = lan.machine({ addresses: [`${subnet}::20/64`] })
    machine.exec('ip route add 2a00:1::/64 dev eth0')
    home.exec(`ip route add ${subnet}::/64 dev eth0`)
    return machine
  }

  /** Whether the visitor can use a connection to the node's public IPv6 address. */
  async function isAdmitted(visitor: TestNode, { peerId }: TestNode): Promise<boolean> {
    const { code } = await visitor.run([
      'swarm',
      'connect',
      `/ip6/2a00:1::10/tcp/4101/p2p/${peerId}`,
    ])
    return code === 0 && (await visitor.run(['ping', peerId])).code === 0
  }

  test('admits strangers only from private addresses and its own subnet, unless explicitly configured', async () => {
    const lan = new Lan()
    const home = lan.machine({ addresses: ['2a00:1::10/64'] })
    const [node, neighbour, privately, outsider] = await Promise.all([
      home.spawnNode(NO_MDNS),
      lan.machine({ addresses: ['2a00:1::20/64'] }).spawnNode(NO_MDNS),
      distant(lan, home, 'fd00:2').spawnNode(NO_MDNS),
      distant(lan, home, '2a00:2').spawnNode(NO_MDNS),
    ])
    expect(await isAdmitted(outsider, node)).toBe(false)
    expect(await isAdmitted(neighbour, node)).toBe(true)
    expect(await isAdmitted(privately, node)).toBe(true)
    await node.stop()
    const open = await home.spawnNode({ ...NO_MDNS, listen: '/ip6/::/tcp/4101' })
    expect(await isAdmitted(outsider, open)).toBe(true)
    await open.stop()
    const onlyIpv4 = await home.spawnNode({ ...NO_MDNS, listen: '/ip4/0.0.0.0/tcp/4101' })
    expect(await isAdmitted(neighbour, onlyIpv4)).toBe(false)
  })

  test('admits members from anywhere, but still rejects strangers', async () => {
    const lan = new Lan()
    const home = lan.machine({ addresses: ['2a00:1::10/64'] })
    const travelling = lan.machine({ addresses: ['2a00:1::30/64'] })
    const [node, member, outsider] = await Promise.all([
      home.spawnNode(NO_MDNS),
      travelling.spawnNode(NO_MDNS),
      distant(lan, home, '2a00:2').spawnNode(NO_MDNS),
    ])
    await joinCluster(node, member)
    await member.stop()
    travelling.setAddresses(['2a00:2::30/64'])
    travelling.exec('ip route add 2a00:1::/64 dev eth0')
    await member.start()
    await expectSharedDrive(member, node, '/file')
    expect(await isAdmitted(outsider, node)).toBe(false)
  })

  test('is optional: the node starts even if it cannot be opened', async () => {
    const machine = new Lan().machine()
    await occupy(
      machine,
      `net.createServer().listen({ host: '::', port: 4101, ipv6Only: true }, ready)`,
    )
    expect((await machine.spawnNode()).addrs.join()).toContain(machine.address)
  })
})
