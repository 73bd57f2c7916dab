/** A peer is sent a digest only after it has proven that it knows it. */
import { expect, test, vi } from 'vitest'
import { cidOf, digestOf, discoveryKey, sha256 } from '../../src/content/index.js'
import type { FoundProvider } from '../../src/exchange/index.js'
import * as proofs from '../../src/exchange/proofs.js'
import { cleanUp } from '../support/temp.js'
import { chunksOf, session, swarm, type TestChunk } from './support.js'

const { proofOf } = proofs
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')

test('proofs: the discovery key and both proofs have the bytes that formats.md specifies', () => {
  const digest = sha256(Buffer.from('abc'))
  const peers = { caller: 'A', provider: 'B' }
  expect(hex(discoveryKey(digest))).toBe(
    'ba7816bf41950fb28eabc1eb2cf1dc5846a7f25bb9a46d79f23fef0743d3b022',
  )
  expect(hex(proofOf(digest, 'request', peers))).toBe(
    '2a3565b4aab176d75579ed2b72d375aa18c59edd96b40c0d496c7f50c74d6004',
  )
  expect(hex(proofOf(digest, 'reply', peers))).toBe(
    'c8663db8df522abb26c2356e51fbe6e39342cc3d6d52803367652c6c66aafff5',
  )
})

test('proofs: find sends a block that fits, and confirms one that does not', async () => {
  const { client, peers } = await swarm(1)
  const [{ peerId, store }] = peers as [(typeof peers)[0]]
  const [{ cid, bytes }, missing] = chunksOf(2, 1000) as [TestChunk, TestChunk]
  store.addAll([{ cid, bytes }])
  const sent = await client.find(peerId, cid, { sizeMaxBytes: 1000 })
  expect(hex(sent!.subarray())).toBe(hex(bytes))
  expect(await client.find(peerId, cid, { sizeMaxBytes: 999 })).toBeUndefined()
  await expect(client.find(peerId, missing.cid)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  const byKey = client.find(peerId, cidOf('chunk', discoveryKey(digestOf(cid))))
  await expect(byKey).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('proofs: a provider from the DHT proves the root once, and not each chunk', async () => {
  const { client, peers } = await swarm(1)
  const [root, ...chunks] = chunksOf(9, 100_000) as [TestChunk, ...TestChunk[]]
  peers[0]!.store.addAll([root, ...chunks])
  const find = vi.spyOn(client, 'find')
  async function* findProviders(): AsyncGenerator<FoundProvider> {
    yield { peerId: peers[0]!.peerId, addrs: [], evidence: 'claim' }
  }
  const from = session(client, [], { root: root.cid, findProviders })
  await Promise.all(chunks.map(({ cid }) => from.fetch({ cid, sizeBytes: 100_000 })))
  expect(find.mock.calls.map(([, cid]) => cid)).toEqual([root.cid])
})

test('proofs: a peer that has one chunk of a file learns no other digest', async () => {
  const { client, peers } = await swarm(1)
  const [root, common, secret] = chunksOf(3, 100_000) as [TestChunk, TestChunk, TestChunk]
  peers[0]!.store.addAll([common])
  const retrieve = vi.spyOn(client, 'retrieve')
  const find = vi.spyOn(client, 'find')
  async function* findProviders(cid: TestChunk['cid']): AsyncGenerator<FoundProvider> {
    if (cid.equals(common.cid)) yield { peerId: peers[0]!.peerId, addrs: [], evidence: 'proof' }
  }
  const from = session(client, [], { root: root.cid, findProviders })
  expect(hex(await from.fetch({ cid: common.cid, sizeBytes: 100_000 }))).toBe(hex(common.bytes))
  from.fetch({ cid: secret.cid, sizeBytes: 100_000 }).catch(() => {})
  const timesAsked = () => find.mock.calls.filter(([, cid]) => cid.equals(secret.cid)).length
  await expect.poll(timesAsked, { timeout: 30_000 }).toBeGreaterThan(1)
  expect(retrieve.mock.calls.map(([, cid]) => cid)).toEqual([common.cid])
})

test.each([
  ['request', /does not have the chunk/],
  ['reply', /could not prove/],
])('proofs: find fails if the proof of the %s was made for another peer', async (wrong, error) => {
  const { client, peers } = await swarm(1)
  const [chunk] = chunksOf(1, 1000)
  peers[0].store.addAll([chunk])
  const spy = vi.spyOn(proofs, 'proofOf').mockImplementation((secret, side, ends) => {
    return proofOf(secret, side, side === wrong ? { ...ends, caller: 'another' } : ends)
  })
  cleanUp(() => spy.mockRestore())
  await expect(client.find(peers[0].peerId, chunk.cid)).rejects.toThrow(error)
})
