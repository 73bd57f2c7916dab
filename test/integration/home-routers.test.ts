// @module-tag full
/**
 * Clusters whose members are behind home routers, as network namespaces that translate addresses.
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { copiesOn } from '../support/commands.js'
import { canMakeHomes, hasUpnpServer, Internet } from '../support/homes.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { canLoadQuic } from '../support/quic.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const listen = '/ip4/0.0.0.0/tcp/4101'
const cloud = ['--mode', 'cloud', '--zone', 'home']
const hasHomes = canMakeHomes()
const hasUpnp = hasHomes && hasUpnpServer()
/** Long enough for several attempts on a busy machine. */
const PATIENT = { timeoutMs: 90_000, everyMs: 500 }

async function invite(node: TestNode): Promise<string> {
  return JSON.parse((await node.ok(['cluster', 'invite', '--json'])).stdout).token
}

/** Waits until `status` prints this text, and returns all that it prints. */
function statusWith(node: TestNode, text: string): Promise<string> {
  const probe = async () => {
    const { stdout } = await node.ok(['status', '--verbose'])
    if (!stdout.includes(text)) throw new Error(stdout)
    return stdout
  }
  return eventually(text, probe, PATIENT)
}

test.skipIf(!hasHomes)(
  'members behind two routers communicate through a third member without configuration',
  async () => {
    const internet = new Internet(cleanUp)
    const routers = { changesPorts: true }
    const server = await spawnNode({ prefix: internet.server('s').prefix, listen })
    const anna = await spawnNode({ prefix: internet.home('a', routers).prefix, listen })
    const ben = await spawnNode({ prefix: internet.home('b', routers).prefix, listen })
    await anna.ok(['cluster', 'join', '--full-time', await invite(server)])
    // Anna's router lets nobody in, so the invitation also names the server.
    await ben.ok(['cluster', 'join', '--full-time', await invite(anna)])

    const path = join(tempDir(), 'photo')
    await writeFile(path, new Uint8Array(3_000_000).fill(7))
    await anna.ok(['put', path, '/photo'])
    expect((await ben.ok(['cat', '/photo'])).bytes.length).toBe(3_000_000)
    await eventually('a connection between the homes', async () => {
      const { stdout } = await ben.ok(['swarm', 'peers'])
      return stdout.split('\n').some((line) => line.includes(`through ${server.peerId}`))
    })
    await eventually('health', async () =>
      (await ben.ok(['status', '--verbose'])).stdout.startsWith(
        'The drive can tolerate the loss of 1 machine',
      ),
    )
  },
)

test.skipIf(!hasHomes)('members use hole punching, and then need no relay', async () => {
  const internet = new Internet(cleanUp)
  const [s, a, b] = [internet.server('s'), internet.home('a'), internet.home('b')]
  const start = ({ prefix }: typeof s) => spawnNode({ prefix, listen })
  const [server, anna, ben] = await Promise.all([start(s), start(a), start(b)])
  await anna.ok(['cluster', 'join', '--full-time', await invite(server)])
  await ben.ok(['cluster', 'join', '--full-time', await invite(server)])
  await anna.ok(['put', '-', '/before'], { input: 'before' })
  // The list shows the oldest connection, so the relayed ones are closed by then.
  const isDirect = async () => (await ben.ok(['swarm', 'peers'])).stdout.includes(`/${a.address}/`)
  await eventually('a direct connection', isDirect, PATIENT)
  await statusWith(ben, 'The drive can tolerate the loss of 1 machine')

  await server.kill()
  // Raft and the files need a connection each, so the remaining one must arrange another.
  internet.resetAllButOne('b', a.address)
  const input = new Uint8Array(1_000_000).fill(7)
  await eventually('a write', () => anna.ok(['put', '-', '/after'], { input }), PATIENT)
  expect((await ben.ok(['cat', '/after'])).bytes.equals(input)).toBe(true)
})

test.skipIf(!hasHomes)(
  'a cloud node detects whether its router allows inbound connections',
  async () => {
    const internet = new Internet(cleanUp)
    const home = internet.home('a')
    const [server, anna] = await Promise.all([
      spawnNode({ prefix: internet.server('s').prefix, listen, flags: ['--name', 'hub'] }),
      spawnNode({ prefix: home.prefix, listen, flags: cloud }),
    ])
    const outside = `/ip4/${home.address}/tcp/4101`
    await statusWith(anna, 'Reachable  unknown')
    await anna.ok(['cluster', 'join', '--full-time', await invite(server)])
    const closed = await statusWith(anna, `could not connect to ${outside}`)
    expect(closed).toContain('Reachable  no: ')
    expect(closed).not.toContain(`Address    ${outside}`)

    internet.forward('a', 4101)
    const open = await statusWith(anna, `Reachable  yes: hub connected to ${outside}`)
    expect(open).toContain(`Address    ${outside}`)
    await statusWith(anna, 'Router     no router responded to UPnP')
    const knowsIt = async () => (await server.ok(['swarm', 'addrs'])).stdout.includes(outside)
    await eventually('the address at the other member', knowsIt, PATIENT)
  },
)

test.skipIf(!hasUpnp)(
  'with UPnP, the router forwards the port while a cloud node runs',
  async () => {
    const internet = new Internet(cleanUp)
    const [s, home] = [internet.server('s'), internet.home('a')]
    await internet.startUpnp('a', 2)
    const bootstrap = [`/ip4/${s.address}/tcp/4101`]
    const [, anna] = await Promise.all([
      spawnNode({ prefix: s.prefix, listen }),
      spawnNode({ prefix: home.prefix, listen, flags: cloud, bootstrap }),
      // In other modes, a node leaves the router alone.
      spawnNode({ prefix: home.prefix, listen: '/ip4/0.0.0.0/tcp/5000' }),
    ])
    const outside = `/ip4/${home.address}/tcp/4101`
    const status = await statusWith(anna, `connected to ${outside}`)
    expect(status).toContain(`Router     forwards ${outside} to this node`)
    expect(status).toContain(`Address    ${outside}`)
    expect(internet.forwarded('a')).toEqual([expect.stringContaining('192.168.1.10:4101')])
    await anna.stop()
    expect(internet.forwarded('a')).toEqual([])
  },
)

test.skipIf(!hasUpnp)('two nodes in one home get different ports, even with UPnP 1', async () => {
  const internet = new Internet(cleanUp)
  const { prefix, address } = internet.home('a')
  internet.addAddress('a', '192.168.1.11')
  await internet.startUpnp('a', 1)
  const flags = [...cloud, '--listen', '/ip4/192.168.1.10/udp/4101/quic-v1']
  const first = await spawnNode({ prefix, listen: '/ip4/192.168.1.10/tcp/4101', flags })
  const status = await statusWith(first, `forwards /ip4/${address}/tcp/4101`)
  if (await canLoadQuic()) expect(status).toContain(`/ip4/${address}/udp/4101/quic-v1 to this node`)
  const second = await spawnNode({ prefix, listen: '/ip4/192.168.1.11/tcp/4101', flags: cloud })
  await statusWith(second, `forwards /ip4/${address}/tcp/4102`)
})

test.skipIf(!hasHomes).each(['hybrid', 'cluster_only'])(
  'a rented server joins a drive behind a router by following the hint, in the mode %s',
  async (mode) => {
    const internet = new Internet(cleanUp)
    const [s, h] = [internet.server('s'), internet.home('h')]
    const start = ({ prefix }: typeof s) => spawnNode({ prefix, listen, flags: ['--mode', mode] })
    const [server, home] = await Promise.all([start(s), start(h)])
    await home.ok(['put', '-', '/photo'], { input: 'photo' })
    await home.ok(['user', 'add', 'anna'])
    const token = await invite(home)

    const { stderr } = await server.run(['cluster', 'join', token])
    const addr = `/ip4/${s.address}/tcp/4101/p2p/${server.peerId}`
    expect(stderr).toContain(` swarm connect ${addr};`)
    await home.ok(['swarm', 'connect', addr])
    await server.ok(['cluster', 'join', token])
    expect((await server.ok(['user', 'ls'])).stdout).toContain('anna')

    // Only the machine at home can restore the connection.
    await server.kill()
    await home.ok(['put', '-', '/later'], { input: 'later' })
    await server.start()
    const read = async () => (await server.ok(['cat', '/later'])).stdout === 'later'
    await eventually('the new file on the server', read, PATIENT)
  },
)

test.skipIf(!hasHomes)('a link made at home has the public URL of a current member', async () => {
  const internet = new Internet(cleanUp)
  const [s, h] = [internet.server('s'), internet.home('h')]
  const url = 'https://drive.example.org'
  const [server, home] = await Promise.all([
    spawnNode({ prefix: s.prefix, listen, env: { DPS_API_PUBLIC_URL: url } }),
    spawnNode({ prefix: h.prefix, listen }),
  ])
  await home.ok(['put', '-', '/photo'], { input: 'photo' })
  await home.ok(['swarm', 'connect', `/ip4/${s.address}/tcp/4101/p2p/${server.peerId}`])
  await server.ok(['cluster', 'join', await invite(home)])

  const { stdout, stderr } = await home.ok(['share', '/photo'])
  expect(stdout).toContain(`${url}/#share=`)
  expect(stderr).not.toContain('only on this machine')

  await home.ok(['node', 'remove', server.peerId, '--yes'])
  expect((await home.ok(['share', '/photo'])).stdout).not.toContain(url)
})

test.skipIf(!hasHomes)('a publisher counts a copy that only its friend can reach', async () => {
  const internet = new Internet(cleanUp)
  const routers = { changesPorts: true }
  const [p, a, b] = [internet.home('p', routers), internet.server('a'), internet.home('b', routers)]
  const fast = { DPS_EXCHANGE_REPAIR_AFTER: '8s' }
  const bootstrap = [`/ip4/${a.address}/tcp/4101`]
  const publisher = await spawnNode({ prefix: p.prefix, listen, bootstrap, env: fast })
  const env = { ...fast, DPS_EXCHANGE_ALLOW: publisher.peerId }
  const anna = await spawnNode({ prefix: a.prefix, listen, env })
  const ben = await spawnNode({ prefix: b.prefix, listen, bootstrap, env })
  await anna.connectedTo(publisher, ben)
  const path = join(tempDir(), 'talk')
  await writeFile(path, new Uint8Array(600_000).fill(7))
  const cid = (
    await publisher.run(['publish', path, ...copiesOn(2, anna, ben), '-Q'])
  ).stdout.trim()
  const secondHand = `knows that second hand from ${anna.peerId}`
  await statusWith(publisher, `${secondHand}, which is not in exchange.allow`)

  await publisher.ok(['config', 'set', 'exchange.allow', anna.peerId])
  await publisher.restart()
  await statusWith(publisher, `${secondHand}; see`)
  expect((await publisher.ok(['status'])).stdout).not.toContain('wanted copies')
  expect((await publisher.ok(['pin', 'ls'])).stdout).toContain('2 of 2 copies, 1 known second hand')
  expect((await publisher.ok(['stat', cid])).stdout).toContain(
    `${ben.peerId}  (second hand: ${anna.peerId}`,
  )

  await ben.kill()
  await statusWith(publisher, 'has 1 of 2 wanted copies')
})
