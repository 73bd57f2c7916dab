/**
 * The limits of a node that dials others on request. `home-routers.test.ts` shows the successful
 * case.
 */
import '../../src/network/workarounds/polyfill.js'
import { lpStream, streamPair } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { afterEach, expect, test, vi } from 'vitest'
import { parsePeerId } from '../../src/network/addresses/multiaddrs.js'
import { Guest } from '../../src/network/host/guest.js'
import type { DpsLibp2p } from '../../src/network/host/libp2p.js'
import { AutoNatServer } from '../../src/network/nat/autonat.js'
import { DIAL_STATUS, decodeDialResult, encodeDialRequest } from '../../src/network/nat/codec.js'

const PEER = parsePeerId('12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5')

afterEach(() => void vi.restoreAllMocks())

/** A server that only records which addresses it would dial. */
async function serve({ mayDial = true } = {}) {
  const dialled: string[] = []
  vi.spyOn(Guest, 'connect').mockImplementation(async (addr) => {
    dialled.push(addr.replace(/\/p2p\/.*/, ''))
    throw new Error('no answer')
  })
  let handler: (...args: unknown[]) => void
  const libp2p = {
    handle: (_: string, onStream: typeof handler) => {
      handler = onStream
    },
    getMultiaddrs: () => [multiaddr('/ip4/11.0.0.1/tcp/4101')],
  } as unknown as DpsLibp2p
  const clock = { now: () => 0, monotonicMs: () => 0 }
  const stopping = new AbortController().signal
  await new AutoNatServer({ libp2p, mayDial: () => mayDial, clock, stopping }).serve()
  const ask = async (from: string, addrs = ['/ip4/192.168.1.10/tcp/4101'], direct = true) => {
    const [outbound, inbound] = await streamPair()
    handler(inbound, { remotePeer: PEER, remoteAddr: multiaddr(`/ip4/${from}/tcp/50000`), direct })
    const messages = lpStream(outbound)
    await messages.write(
      encodeDialRequest(
        PEER,
        addrs.map((addr) => multiaddr(addr)),
      ),
    )
    return decodeDialResult(await messages.read()).status
  }
  return { ask, dialled }
}

test('autonat: dials only the requesting machine, and only a few ports', async () => {
  const { ask, dialled } = await serve()
  const victim = [1, 2, 3, 4].map((port) => `/ip4/12.0.0.9/tcp/${port}`)
  expect(await ask('11.0.0.2', victim)).toBe(DIAL_STATUS.failed)
  expect(dialled).toEqual([1, 2, 3].map((port) => `/ip4/11.0.0.2/tcp/${port}`))
})

test('autonat: rejects private addresses, its own address, and relayed peers', async () => {
  const { ask, dialled } = await serve()
  expect(await ask('192.168.1.10')).toBe(DIAL_STATUS.refused)
  expect(await ask('11.0.0.1')).toBe(DIAL_STATUS.refused)
  expect(await ask('11.0.0.2', undefined, false)).toBe(DIAL_STATUS.refused)
  expect(dialled).toEqual([])
})

test('autonat: a private cluster does not dial strangers', async () => {
  const { ask } = await serve({ mayDial: false })
  expect(await ask('11.0.0.2')).toBe(DIAL_STATUS.refused)
})

test('autonat: rate-limits requests per address', async () => {
  const { ask, dialled } = await serve()
  for (let requests = 0; requests < 8; requests++) await ask('11.0.0.2')
  expect(dialled).toHaveLength(6)
  expect(await ask('11.0.0.3')).toBe(DIAL_STATUS.failed)
})
