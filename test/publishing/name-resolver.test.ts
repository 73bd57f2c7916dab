// @module-tag slow
/** Finding the newest order of a name among peers that are stale, silent or dishonest. */
import { readdirSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { cidOf, sha256 } from '../../src/content/index.js'
import { CallServer, loadIdentity, newIdentity } from '../../src/network/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import {
  type CopyOrder,
  encodeNameReply,
  type OrderTerms,
  RESOLVE_NAME,
  signOrder,
} from '../../src/publishing/copies/codec.js'
import { COPIES_PROTOCOL } from '../../src/publishing/copies/survey.js'
import { endOfName, NameResolver, SeenNames } from '../../src/publishing/index.js'
import { startHost, type TestHost } from '../network/host-support.js'
import { cleanUp, eventually, NEVER_MS, tempDir } from '../support/temp.js'

type Reply = CopyOrder | undefined
const silence = () => new Promise<never>(() => {})

async function setUp(waits = { afterPublisherMs: NEVER_MS, afterOthersMs: NEVER_MS }) {
  const [reader, publisher] = await Promise.all([startHost(), startHost()])
  const { privateKey } = await loadIdentity(join(publisher.dir, 'identity.key'))
  const name = { publisher: publisher.host.peerId, label: 'blog' }
  const order = (sequence: number, terms: Partial<OrderTerms> = {}, key = privateKey) => {
    const cid = cidOf('manifest', sha256(Buffer.from(`${sequence}`)))
    const rest = { copies: 0, sizeBytes: 1, expiresAtMs: 1, isTtl: false }
    return signOrder({ ...name, cid, sequence, ...rest, ...terms }, (bytes) => key.sign(bytes))
  }
  const addressOf = ({ host, addr }: TestHost) => ({
    peerId: host.peerId,
    addrs: [addr.replace(/\/p2p\/.*/, '')],
  })
  /** Starts a peer that responds with the result of `reply`, and returns its address. */
  const peer = async (reply: () => Reply | Promise<Reply>, given?: TestHost) => {
    const at = given ?? (await startHost())
    const answer = async ({ signal }: { signal: AbortSignal }) => {
      const aborted = new Promise<Reply>((end) =>
        signal.addEventListener('abort', () => end(undefined)),
      )
      return { payload: encodeNameReply(await Promise.race([reply(), aborted])) }
    }
    const init = {
      protocol: COPIES_PROTOCOL,
      maxBodyBytes: 0,
      handlers: { [RESOLVE_NAME]: answer },
    }
    const server = new CallServer({ streams: at.host, log }, init)
    await server.start()
    cleanUp(() => server.stop())
    return addressOf(at)
  }
  const providers: { peerId: string; addrs: string[] }[] = []
  const discovery = {
    async *findProviders() {
      for (const provider of providers) {
        await reader.host.learn(provider.peerId, provider.addrs)
        yield provider
      }
    },
  }
  const folder = join(tempDir(), 'seen')
  const seen = new SeenNames(folder)
  const resolver = new NameResolver({ host: reader.host, discovery, seen, log }, waits)
  cleanUp(() => resolver.stop())
  const resolve = (...peers: typeof providers) =>
    resolver.resolve(name, { peers, timeoutMs: NEVER_MS })
  return { reader, publisher, name, order, peer, providers, resolve, resolver, seen, folder }
}

test('names: a fast stale publisher does not hide the newer order of a slower provider', async () => {
  const { publisher, order, peer, providers, resolve } = await setUp()
  let hasReplied = false
  const restored = await peer(() => {
    hasReplied = true
    return order(1)
  }, publisher)
  const slow = await peer(() =>
    eventually('the first reply', () => hasReplied).then(() => order(2)),
  )
  providers.push(slow)
  expect(await resolve(restored)).toMatchObject({
    order: { sequence: 2 },
    publisher: 'stale',
    peerIds: [slow.peerId],
  })
})

test('names: orders with another signature, publisher or label are ignored', async () => {
  const { reader, order, peer, resolve } = await setUp()
  const stranger = await newIdentity()
  const liars = await Promise.all([
    peer(() => order(9, {}, stranger.privateKey)),
    peer(() => order(9, { publisher: stranger.peerId.toString() }, stranger.privateKey)),
    peer(() => order(9, { label: 'other' })),
    peer(() => order(9, { label: '' })),
  ])
  expect(await resolve(...liars)).toEqual({
    order: undefined,
    publisher: 'unreachable',
    peerIds: [],
  })
  // A connected peer is asked even if nobody lists it.
  const honest = await peer(() => order(2))
  await reader.host.introduce(honest.peerId, honest.addrs)
  expect(await resolve(...liars)).toMatchObject({
    order: { sequence: 2 },
    peerIds: [honest.peerId],
  })
})

test('names: silent peers are not waited for once the publisher has responded', async () => {
  const waits = { afterPublisherMs: 1, afterOthersMs: NEVER_MS }
  const { publisher, order, peer, resolve } = await setUp(waits)
  const found = await resolve(await peer(silence), await peer(() => order(1), publisher))
  expect(found).toMatchObject({ order: { sequence: 1 }, publisher: 'current' })
})

test('names: a silent publisher delays the result only briefly, and is reported', async () => {
  const waits = { afterPublisherMs: NEVER_MS, afterOthersMs: 1 }
  const { publisher, order, peer, resolve } = await setUp(waits)
  const found = await resolve(await peer(silence, publisher), await peer(() => order(1)))
  expect(found).toMatchObject({ order: { sequence: 1 }, publisher: 'unreachable' })
})

test('names: a peer that is still connecting does not stop at the first stale response', async () => {
  const { reader, publisher, name, order, peer, resolver } = await setUp()
  const stale = await peer(() => order(1))
  const current = await peer(() => order(2), publisher)
  const search = resolver.resolve(name, { peers: [stale], isConnecting: true, timeoutMs: NEVER_MS })
  // Once a later search has ended, the first one has heard from everyone it knows.
  await resolver.resolve(name, { peers: [stale], timeoutMs: NEVER_MS })
  await reader.host.introduce(current.peerId, current.addrs)
  expect(await search).toMatchObject({ order: { sequence: 2 }, publisher: 'current' })
})

test('names: a search without any response ends at its timeout, or when it is cancelled', async () => {
  const { name, peer, resolver } = await setUp()
  const peers = [await peer(silence)]
  expect((await resolver.resolve(name, { peers, timeoutMs: 50 })).order).toBeUndefined()
  const cancel = new AbortController()
  const search = resolver.resolve(name, { peers, timeoutMs: NEVER_MS, signal: cancel.signal })
  cancel.abort(new Error('cancelled'))
  await expect(search).rejects.toThrow('cancelled')
})

test('names: a reader never goes back, not even to before the end of a name', async () => {
  const { publisher, order, peer, resolve, folder } = await setUp()
  let offered = await order(5, { isEnded: true })
  const address = await peer(() => offered, publisher)
  await resolve(address)
  offered = await order(4)
  expect(await resolve(address)).toMatchObject({
    order: { sequence: 5, isEnded: true },
    publisher: 'stale',
    peerIds: [],
  })
  offered = await order(10)
  expect(await resolve(address)).toMatchObject({ order: { sequence: 10 }, publisher: 'current' })
  expect(readdirSync(folder)).toHaveLength(1)
})

test('names: the memory is bounded, and a corrupt entry is replaced', async () => {
  const { name, order, folder } = await setUp()
  const seen = new SeenNames(folder, 2)
  const note = async (label: string) => seen.note({ ...name, label }, await order(7, { label }))
  const sequences = () =>
    Promise.all(
      ['a', 'b', 'c'].map(async (label) => (await seen.newest({ ...name, label }))?.sequence),
    )
  await note('a')
  utimesSync(join(folder, readdirSync(folder)[0]!), 1, 1)
  await note('b')
  await note('c')
  expect(await sequences()).toEqual([undefined, 7, 7])
  for (const file of readdirSync(folder)) writeFileSync(join(folder, file), 'corrupt')
  await note('b')
  expect(await sequences()).toEqual([undefined, 7, undefined])
})

test('names: only a withdrawal or a TTL ends a name, not the expiry of its order', async () => {
  const { order } = await setUp()
  expect(endOfName(await order(1), 2)).toBeUndefined()
  expect(endOfName(await order(1, { isTtl: true }), 0)).toBeUndefined()
  expect(endOfName(await order(1, { isTtl: true }), 1)).toBe('expired')
  expect(endOfName(await order(1, { isEnded: true }), 0)).toBe('removed')
})
