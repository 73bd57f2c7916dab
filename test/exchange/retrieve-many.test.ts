import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { DpsError, toDpsError } from '../../src/base/index.js'
import { cidOf, compareDigests, digestOf, sha256 } from '../../src/content/index.js'
import type { ChunkClient } from '../../src/exchange/client.js'
import { decodeRetrieveManyReply, encodeRetrieveManyReply } from '../../src/exchange/codec.js'
import { RetrieveBatches } from '../../src/exchange/retrieve-batches.js'
import type { ChunkServerComponents } from '../../src/exchange/server.js'
import { readSmallBlocks } from '../../src/exchange/small-blocks.js'
import { bareNodes, patterned, until } from '../network/calls-support.js'
import { chunksOf, clientOf, MapStore, serve } from './support.js'

const KIB = 1024

async function pair(components: Partial<ChunkServerComponents>) {
  const [here, there] = await bareNodes(2)
  return { client: clientOf(here!), ...(await serve(there!, components)) }
}

/**
 * Requests all blocks at once, as blocks of unknown size. Returns the digest of each, or the code
 * of its error.
 */
function retrieveAll(
  client: ChunkClient,
  peerId: string,
  cids: readonly CID[],
  maxBytes = 1024 * KIB,
) {
  const retrieve = (cid: CID) =>
    client.retrieve(peerId, cid, maxBytes, { expectedBytes: 500 }).then(
      (bytes) => sha256(bytes.subarray()),
      (error) => toDpsError(error).code,
    )
  return Promise.all(cids.map(retrieve))
}

test('retrieve-many: small blocks that are requested together share requests', async () => {
  const requests: number[] = []
  let servedBytes = 0
  const { client, peerId, store } = await pair({
    readable: async (_, digests) => {
      requests.push(digests.length)
      return digests.map(() => true)
    },
    onServed: (bytes) => {
      servedBytes += bytes
    },
  })
  const cids = chunksOf(200, 500).map(({ bytes }) => store.add(bytes))
  expect(await retrieveAll(client, peerId, cids)).toEqual(cids.map(digestOf))
  expect({ requests, servedBytes }).toEqual({ requests: [128, 72], servedBytes: 100_000 })
})

test('retrieve-many: each block gets the same result as on its own, and a private one is not looked up', async () => {
  const store = new MapStore()
  const [small, medium, large, empty, secret, corrupt] = [
    500,
    20 * KIB,
    100 * KIB,
    0,
    501,
    502,
  ].map((size) => store.add(patterned(size)))
  const missing = cidOf('chunk', sha256(patterned(7)))
  const is = (digest: Uint8Array, cid: CID | undefined) =>
    compareDigests(digest, digestOf(cid!)) === 0
  let hasReadSecret = false
  const get = store.get.bind(store)
  store.get = async (digest) => {
    hasReadSecret ||= is(digest, secret)
    if (is(digest, corrupt)) throw new DpsError('DATA_LOSS', 'corrupt')
    return get(digest)
  }
  const { client, peerId } = await pair({
    store,
    readable: async (_, digests) => digests.map((digest) => !is(digest, secret)),
  })
  const intact = [small!, medium!, large!, empty!]
  expect(await retrieveAll(client, peerId, [secret!, missing, corrupt!, ...intact])).toEqual([
    'NOT_FOUND',
    'NOT_FOUND',
    'DATA_LOSS',
    ...intact.map(digestOf),
  ])
  expect(hasReadSecret).toBe(false)
  expect(await retrieveAll(client, peerId, [small!, empty!], 499)).toEqual([
    'RESOURCE_EXHAUSTED',
    digestOf(empty!),
  ])
})

test('retrieve-many: a request is cancelled only when all its callers have aborted', async () => {
  const sent: AbortSignal[] = []
  const batches = new RetrieveBatches((_peer, _digests, _bytes, { signal }) => {
    sent.push(signal!)
    return new Promise(() => {})
  })
  const callers = [new AbortController(), new AbortController()]
  const results = callers.map(({ signal }) =>
    batches.retrieve('peer', new Uint8Array(32), 1, { signal }),
  )
  await until(() => sent.length === 1, 'the request')
  for (const [at, caller] of callers.entries()) {
    expect(sent[0]!.aborted).toBe(false)
    caller.abort(new Error('enough'))
    await expect(results[at]).rejects.toThrow('enough')
  }
  expect(sent[0]!.aborted).toBe(true)
})

test('retrieve-many: a request for large blocks causes no reads', async () => {
  const store = new MapStore()
  const digests = Array(128).fill(digestOf(store.add(patterned(65 * KIB))))
  const options = {
    mayRead: digests.map(() => true),
    limit: 4096 * KIB,
    signal: new AbortController().signal,
  }
  const { body } = await readSmallBlocks(store, digests, options)
  expect([body.length, store.reads]).toEqual([0, 0])
})

test("retrieve-many: a response is rejected if its sizes don't match the request or the body", () => {
  const reply = encodeRetrieveManyReply({
    sizesBytes: [3, 4],
    missing: [false, false],
    usersWait: false,
  })
  expect(decodeRetrieveManyReply(reply, 2, 7).sizesBytes).toEqual([3, 4])
  expect(() => decodeRetrieveManyReply(reply, 3, 7)).toThrow(DpsError)
  expect(() => decodeRetrieveManyReply(reply, 2, 6)).toThrow(DpsError)
})
