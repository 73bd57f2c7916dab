// @module-tag slow
/** A relay serves only the households that it has invited, each within its own limits. */
import { join } from 'node:path'
import type { Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test, vi } from 'vitest'
import { encodeRelayCode } from '../../src/metadata/index.js'
import { advertisedAddrs } from '../../src/network/host/own-addresses.js'
import { referralAddrs } from '../../src/network/host/peers.js'
import { Dialer, GrantFile, HouseholdStore, type RelayGrant } from '../../src/network/index.js'
import { watchTraffic } from '../../src/network/workarounds/connection-traffic.js'
import { MIB } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { cleanUp, eventually } from '../support/temp.js'
import { startHost, type TestHost } from './host-support.js'

const PROTOCOL = '/dps/test/1.0.0'
const LIMITS = { maxInboundStreams: 8, maxOutboundStreams: 8 }
const NEVER = new AbortController().signal

async function invite(
  relay: TestHost,
  household: { bytesPerSecond?: number; ttlMs?: number } = {},
) {
  const { bytesPerSecond = 0, ttlMs = 600_000 } = household
  const store = new HouseholdStore(join(relay.dir, 'relay'))
  const expiresAtMs = Date.now() + ttlMs
  const { id, secret } = await store.invite({ name: 'home', bytesPerSecond, expiresAtMs })
  const [addr, peerId] = relay.addr.split('/p2p/') as [string, string]
  return { code: { peerId, addr, householdId: id, secret }, revoke: () => store.revoke(id) }
}

/** Starts a machine that can be reached only through the relay, and counts the bytes that it gets. */
async function household(relay: TestHost, limits: { bytesPerSecond?: number } = {}) {
  const { code, revoke } = await invite(relay, limits)
  const { host } = await startHost({ listen: [], membersOnly: true })
  const save = (grant: RelayGrant | undefined) => host.relays.use(grant ? [grant] : [])
  expect(await host.relays.redeem(code, save, undefined)).toMatchObject({ isConnected: true })
  const home = { host, code, revoke, addr: host.addrs()[0]!, receivedBytes: 0 }
  const count = (stream: Stream) =>
    stream.addEventListener('message', ({ data }) => (home.receivedBytes += data.byteLength))
  await host.handle(PROTOCOL, count, LIMITS)
  return home
}

async function dial({ host, addr }: { host: { peerId: string }; addr: string }) {
  const dialer = await Dialer.create()
  cleanUp(() => dialer.close())
  return dialer.dial(host.peerId, [addr.replace(`/p2p/${host.peerId}`, '')], NEVER)
}

test('anybody reaches an attached machine, but no other peer of the relay', async () => {
  const relay = await startHost()
  const home = await household(relay)
  const stranger = await startHost()
  await stranger.host.connect(home.addr)
  expect(await stranger.host.ping(home.host.peerId)).toBeGreaterThan(0)

  await stranger.host.connect(relay.addr)
  const addr = `${relay.addr}/p2p-circuit/p2p/${stranger.host.peerId}`
  await expect(dial({ host: stranger.host, addr })).rejects.toThrow('not connected to the relay')
  const other = await startHost()
  await expect(other.host.connect(addr)).rejects.toThrow('not connected to the relay')
})

test('a code is bound to its first credential, and needs its secret', async () => {
  const relay = await startHost()
  const { code } = await household(relay)
  const { host } = await startHost()
  const saved: unknown[] = []
  const save = (grant: RelayGrant | undefined) => {
    saved.push(grant)
    return host.relays.use(grant ? [grant] : [])
  }
  await expect(host.relays.redeem(code, save, undefined)).rejects.toThrow('already been used')
  expect(saved.at(-1)).toBeUndefined()
  const unused = (await invite(relay)).code
  for (const wrong of [{ secret: new Uint8Array(32) }, { householdId: '../x' }])
    await expect(host.relays.check({ ...unused, ...wrong })).rejects.toThrow('never issued')
  const expired = (await invite(relay, { ttlMs: -1 })).code
  await expect(host.relays.check(expired)).rejects.toThrow('has expired')
  await host.relays.check(unused)
  await host.relays.check(unused)
})

test('a changed credential locks out the machines that have the former one', async () => {
  const relay = await startHost()
  const { code } = await invite(relay)
  const [first, second] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)]
  const [{ host: removed }, { host: staying }] = [await startHost(), await startHost()]
  await removed.relays.use([{ ...code, credential: first }])
  await removed.relays.settled()
  expect(removed.relays.statusOf(code).isConnected).toBe(true)
  await staying.relays.use([{ ...code, credential: second, changes: { former: [first] } }])
  await eventually('it is refused', () => removed.relays.addrs().length === 0)

  // It can't change the credential back.
  const own = { credential: new Uint8Array(32).fill(3), changes: { former: [first] } }
  await removed.relays.use([{ ...code, ...own }])
  await removed.relays.settled()
  expect([removed, staying].map(({ relays }) => relays.statusOf(code).isConnected)).toEqual([
    ...[false, true],
  ])
})

test('a relay that ignores a changed credential is reported, and works again once it is updated', async () => {
  const relay = await startHost()
  const { code } = await invite(relay)
  const { authenticate } = HouseholdStore.prototype
  const old = vi.spyOn(HouseholdStore.prototype, 'authenticate')
  cleanUp(() => old.mockRestore())
  old.mockImplementation(function (this: HouseholdStore, request) {
    return authenticate.call(this, { ...request, changes: undefined })
  })
  const [first, second] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)]
  const { host } = await startHost()
  const changed = { ...code, credential: second, changes: { former: [first] } }
  const attach = async (grant: RelayGrant) => {
    await host.relays.use([])
    await host.relays.use([grant])
    await host.relays.settled()
    return host.relays.statusOf(code)
  }
  await attach({ ...code, credential: first })
  expect((await attach(changed)).problem).toContain("refuses the drive's new secret")
  expect(host.relays.facts()).toMatchObject([{ code: 'relay-unreachable' }])
  old.mockRestore()
  expect((await attach(changed)).isConnected).toBe(true)
})

test('the removal of a member locks it out, and a member behind a router stays reachable', async () => {
  const relay = await startHost()
  const { code } = await invite(relay)
  const hidden = { 'network.listen': [] }
  const [server, spare] = [await startPeer('server', hidden), await startPeer('spare', hidden)]
  await server.client.cluster.addRelay({ code: encodeRelayCode(code) })
  const third = await startPeer('third')
  for (const { client } of [spare, third])
    await client.cluster.join({ token: (await server.client.cluster.invite({})).token })
  const grantsOf = ({ dataDir }: LocalPeer) => new GrantFile(join(dataDir, 'relay'), 'drive').read()
  await eventually('it has the secret', async () => (await grantsOf(third)).length > 0)
  const stolen = await grantsOf(third)
  await third.node.stop()
  await server.client.cluster.remove({ peer: 'third', lost: true, force: true })

  await eventually('the others use a new secret', async () => {
    for (const peer of [server, spare]) {
      const [[grant], { relays }] = [await grantsOf(peer), await peer.client.node.status({})]
      if (!grant?.changes || !relays[0]?.isConnected) return false
    }
    return true
  })
  const { host } = await startHost()
  await host.relays.use(stolen)
  await host.relays.settled()
  expect(host.relays.statusOf(code).problem).toContain('already been used')
})

test('a revocation ends the open connections of that household only', async () => {
  const relay = await startHost()
  const [anna, ben] = [await household(relay), await household(relay)]
  const [toAnna, toBen] = [await dial(anna), await dial(ben)]
  await anna.revoke()
  await eventually('the circuit has ended', () => toAnna.connection.status !== 'open')
  await eventually('the address is withdrawn', () => anna.host.addrs().length === 0)
  expect(anna.host.facts()).toMatchObject([{ code: 'relay-unreachable' }])
  await toBen.openStream(PROTOCOL)
})

test("a flood is held to its household's limit, and leaves another household working", async () => {
  const relay = await startHost()
  const [flooded, other] = [await household(relay, { bytesPerSecond: 1 }), await household(relay)]
  for (const home of [flooded, other]) {
    const stream = await (await dial(home)).openStream(PROTOCOL)
    for (let sent = 0; sent < 16; sent++) stream.send(new Uint8Array(MIB))
  }
  await eventually('the other household has its data', () => other.receivedBytes === 16 * MIB)
  expect(flooded.receivedBytes).toBeLessThan(2 * MIB)
})

test('one address gets only a part of the circuits of a household', async () => {
  const relay = await startHost()
  const home = await household(relay)
  const lines = []
  for (let count = 0; count < 32; count++) lines.push(await dial(home))
  await expect(dial(home)).rejects.toThrow('too many connections')
  await lines[0]!.close()
  await eventually('a closed circuit no longer counts', () => dial(home))
})

test('a closed circuit counts until its bytes have been waited for', async () => {
  const relay = await startHost()
  const home = await household(relay, { bytesPerSecond: 1 })
  const connection = home.host.relays.connectionTo(relay.host.peerId)!
  let bytes = 0
  const onReceived = (more: number) => {
    bytes += more
  }
  watchTraffic(connection, 1234, { onReceived, onSent: () => {}, onPing: () => {} })
  for (let count = 0; count < 32; count++) {
    const [line, before] = [await dial(home), bytes]
    const stream = await line.openStream(PROTOCOL)
    stream.send(new Uint8Array(128 * 1024))
    // The first 64 KiB reach the household, although not always as a complete message.
    await eventually('a burst has passed', () => bytes >= before + 64 * 1024, { everyMs: 5 })
    line.connection.abort(new Error('leaving'))
  }
  await expect(dial(home)).rejects.toThrow('too many connections')
})

test('a relay address that is not a multiaddr fails only its own route', async () => {
  const [relay, { host }] = [await startHost(), await startHost()]
  const addr = `/ip4/127.0.0.1/tcp/99999/p2p/${relay.host.peerId}/p2p-circuit`
  await expect(dial({ host, addr })).rejects.toThrow('is unreachable')
})

test('a relayed peer is not local, even if its relay is', () => {
  const circuit =
    '/ip4/127.0.0.1/tcp/1/p2p/12D3KooWHPSxgpY5ogXok8M2ddTHxAYZBmooLikb8HoPTsXuHG87/p2p-circuit'
  expect(referralAddrs([], multiaddr(circuit)).isLocal).toBe(false)
})

test('a public or relayed address does not replace the local ones', () => {
  const local = ['/ip4/127.0.0.1/tcp/1', '/ip4/192.168.1.5/tcp/1']
  const advertised = (announced: string[], relayed: string[] = []) =>
    advertisedAddrs(
      { bound: local.map((addr) => multiaddr(addr)), announced, found: [], relayed },
      { listen: [], version: '' },
    )
  expect(advertised([], ['relayed'])).toEqual([...local, 'relayed'])
  const [outside, inside] = ['/dns4/nas.example.org/tcp/1', '/ip4/10.0.0.1/tcp/1']
  expect(advertised([outside])).toEqual([outside, local[1]])
  expect(advertised([inside])).toEqual([inside])
})
