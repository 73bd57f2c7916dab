import type { CID } from 'multiformats/cid'
import { Uint8ArrayList } from 'uint8arraylist'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  cidOf,
  type Digest,
  fixedChunking,
  formatCid,
  type HashPool,
  sha256,
} from '../../src/content/index.js'
import { Reputation } from '../../src/exchange/index.js'
import { silentLog } from '../../src/observability/index.js'
import { SwarmNetwork, type SwarmNetworkComponents } from '../../src/read/swarm.js'
import { Blocks, fileOf } from '../content/support.js'

const CHUNK = 64 * 1024
const root = cidOf('manifest', sha256(new Uint8Array(1)))
const chunk = cidOf('chunk', sha256(new Uint8Array(2)))

/**
 * A network with an unreachable holder, a connected member and a connected stranger. None of them
 * has anything.
 */
function network(isPrivate: boolean | undefined, connected = ['member', 'stranger']) {
  const asked = new Set<string>()
  const nobodyHas = async (peer: string): Promise<Uint8ArrayList> => {
    asked.add(peer)
    throw new DpsError(peer === 'holder' ? 'UNAVAILABLE' : 'NOT_FOUND', 'no')
  }
  const components = {
    host: {
      peerId: 'me',
      addrs: () => [],
      onConnect: () => () => {},
      peers: () => connected.map((peerId) => ({ peerId, addr: `/a/${peerId}` })),
    },
    discovery: {
      findProviders: async function* () {
        asked.add('DHT')
        yield* []
      },
    },
    client: {
      find: nobodyHas,
      has: nobodyHas,
      retrieve: nobodyHas,
      retrieveInto: nobodyHas,
      receivedBytes: () => 0,
    },
    hashes: { digest: async (bytes: Uint8Array) => sha256(bytes) } as unknown as HashPool,
    reputation: new Reputation(),
    store: {},
    holders: async () => [{ peerId: 'holder', addrs: [] }],
    isMember: (peer: string) => ['holder', 'member'].includes(peer),
    isPrivate: async () => isPrivate,
    log: silentLog,
  }
  const swarm = new SwarmNetwork(components as unknown as SwarmNetworkComponents, {
    strategy: 'roots',
  })
  return { swarm, asked, components }
}

async function askedFor(isPrivate: boolean | undefined): Promise<string[]> {
  const { swarm, asked } = network(isPrivate)
  const session = swarm.openSession(root, { timeoutMs: 700 })
  // Providers of the chunk itself are searched when the root's providers lack it.
  await Promise.allSettled([session.fetch({ cid: root }), session.fetch({ cid: chunk })])
  session.close()
  await swarm.providers(root, 200)
  return [...asked].sort()
}

test.each([true, undefined])(
  'swarm: files that may be private are requested only from members (private: %s)',
  async (isPrivate) => {
    expect(await askedFor(isPrivate)).toEqual(['holder', 'member'])
  },
)

test('swarm: other files are requested from all peers', async () => {
  expect(await askedFor(false)).toEqual(['DHT', 'holder', 'member', 'stranger'])
})

test('swarm: only members and the peers of a ticket are sent a CID without a proof', async () => {
  const { swarm, components } = network(false, ['member', 'named', 'stranger'])
  const find = vi.fn(components.client.find)
  components.client.find = find
  const askedByKey = async (cid: CID) => {
    find.mockClear()
    await swarm.providers(cid, 60_000)
    return find.mock.calls.map(([peer]) => peer)
  }
  swarm.noteTicket(root, ['named'])
  expect(await askedByKey(root)).toEqual(['stranger'])
  expect(await askedByKey(chunk)).toEqual(['named', 'stranger'])
  swarm.noteEntry(root, chunk)
  expect(await askedByKey(chunk)).toEqual(['stranger'])
})

test('swarm: while a connected holder sends a file, nobody else is asked', async () => {
  const { swarm, asked, components } = network(false, ['holder', 'member', 'stranger'])
  components.client.retrieve = async (peer: string) => {
    asked.add(peer)
    // Long enough for a session to look for further providers.
    await new Promise((resolve) => setTimeout(resolve, 200))
    return new Uint8ArrayList(new Uint8Array(1))
  }
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const session = swarm.openSession(root, { timeoutMs: 10_000 })
  const fetching = session.fetch({ cid: root })
  await vi.advanceTimersByTimeAsync(200)
  expect(await fetching).toEqual(new Uint8Array(1))
  session.close()
  expect([...asked]).toEqual(['holder'])
})

test("swarm: without connections, it doesn't wait for copies", async () => {
  const { swarm, asked } = network(false, [])
  expect(await swarm.providers(root, 60_000)).toEqual([])
  expect([...asked]).toEqual([])
})

test('swarm: the strategy decides whether only roots or also chunks are announced', async () => {
  const blocks = new Blocks()
  const { cid } = await fileOf(new Uint8Array(3 * CHUNK), fixedChunking(CHUNK), blocks)
  const announcedWith = async (strategy: 'roots' | 'all' | 'none') => {
    const announced = new Set<string>()
    const discovery = {
      provideLater: async (cids: readonly CID[]) => {
        for (const cid of cids) announced.add(formatCid(cid))
      },
    }
    const store = {
      get: async (digest: Digest) => ({ bytes: await blocks.load(cidOf('manifest', digest)) }),
    }
    const components = { host: { peers: () => [] }, discovery, store, log: silentLog }
    const swarm = new SwarmNetwork(components as unknown as SwarmNetworkComponents, { strategy })
    await swarm.announce([cid], 0)
    return announced
  }
  expect(await announcedWith('none')).toEqual(new Set())
  expect(await announcedWith('roots')).toEqual(new Set([formatCid(cid)]))
  const zeros = formatCid(cidOf('chunk', sha256(new Uint8Array(CHUNK))))
  const all = await announcedWith('all')
  await expect.poll(() => all).toEqual(new Set([formatCid(cid), zeros]))
})
