/** Files of IPFS are read only as far as needed, and nothing is believed that wasn't verified. */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { encode, prepare } from '@ipld/dag-pb'
import { UnixFS } from 'ipfs-unixfs'
import { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { cidOf, sha256, unixfsFile, verifyChunk } from '../../src/content/index.js'
import { type BlockSource, GatewayBlocks, IpfsReader } from '../../src/publishing/index.js'
import { randomBytes } from '../support/data.js'
import { cleanUp } from '../support/temp.js'

const CHUNK = 100

/** A file of small chunks, and how often each of its blocks was requested. */
async function someFile(chunks: number) {
  const data = randomBytes(chunks * CHUNK, 3)
  const blocks = new Map<string, Uint8Array>()
  const add = (cid: CID, bytes: Uint8Array) => void blocks.set(cid.toString(), bytes)
  const leaves = (async function* () {
    for (let at = 0; at < data.length; at += CHUNK) {
      const bytes = data.subarray(at, at + CHUNK)
      add(cidOf('chunk', sha256(bytes)), bytes)
      yield { digest: sha256(bytes), sizeBytes: bytes.length }
    }
  })()
  const { cid } = await unixfsFile(leaves, async ({ cid, bytes }) => add(cid, bytes))
  const requested: string[] = []
  const source: BlockSource = {
    get: async (cid) => {
      requested.push(cid.toString())
      return blocks.get(cid.toString())!
    },
  }
  return { cid, data, blocks, requested, source }
}

async function readAll(pieces: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = []
  for await (const piece of pieces) all.push(piece)
  return Buffer.concat(all)
}

test('a range needs only its own blocks and their ancestors', async () => {
  const { cid, data, source, requested } = await someFile(400)
  const whole = new IpfsReader(source)
  expect((await whole.open(cid)).sizeBytes).toBe(data.length)
  expect((await readAll(whole.read(cid))).equals(data)).toBe(true)
  for (const [offset, length] of [
    [0, 1],
    [99, 2],
    [17_399, 102],
    [data.length - 1, 5],
    [data.length, 5],
    [5, 0],
  ] as const) {
    requested.length = 0
    const range = await readAll(new IpfsReader(source).read(cid, { offset, length }))
    expect(range.equals(data.subarray(offset, offset + length)), `${offset}+${length}`).toBe(true)
    expect(requested.length).toBeLessThanOrEqual(6)
  }
})

test('a part whose size differs from what its parent declares is rejected', async () => {
  const part = Buffer.from('five!')
  const chunk = cidOf('chunk', sha256(part))
  const file = new UnixFS({ type: 'file', blockSizes: [4n] })
  const links = [{ Name: '', Hash: chunk, Tsize: 4 }]
  const root = encode(prepare({ Data: file.marshal(), Links: links }))
  const cid = CID.createV1(0x70, cidOf('chunk', sha256(root)).multihash)
  const reader = new IpfsReader({ get: async ({ code }) => (code === 0x70 ? root : part) })
  await expect(readAll(reader.read(cid))).rejects.toThrow(
    'one of its parts does not have the declared size',
  )
})

async function gateway(answer: (cid: CID) => Uint8Array | undefined): Promise<string> {
  const server = createServer((request, response) => {
    const bytes = answer(CID.parse(/^\/ipfs\/(\w+)\?format=raw$/.exec(request.url!)![1]!))
    response.statusCode = bytes === undefined ? 404 : 200
    response.end(bytes)
  })
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening))
  cleanUp(async () => {
    server.closeAllConnections()
    await new Promise((closed) => server.close(closed))
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

test('a gateway that is missing a block or sends corrupt bytes is skipped', async () => {
  const { cid, data, blocks } = await someFile(3)
  const good = await gateway((cid) => blocks.get(cid.toString()))
  const empty = await gateway(() => undefined)
  const lying = await gateway(() => Buffer.from('something else'))
  const endless = await gateway(() => Buffer.alloc(5 * 1024 * 1024))
  const options = { timeoutMs: 30_000 }

  const reader = new IpfsReader(new GatewayBlocks([empty, lying, endless, good], options))
  expect((await readAll(reader.read(cid))).equals(data)).toBe(true)

  const errorOf = (...gateways: string[]) =>
    new GatewayBlocks(gateways, options).get(cid).then(
      (bytes) => verifyChunk(cid, bytes),
      (error) => error.code,
    )
  expect(await errorOf(lying)).toBe('DATA_LOSS')
  expect(await errorOf(empty)).toBe('NOT_FOUND')
  expect(await errorOf(endless)).toBe('RESOURCE_EXHAUSTED')
})
