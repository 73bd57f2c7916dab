// @module-tag full
/** Libraries of IPFS read what `publish --ipfs` offers, block by block and as a CAR file. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CarReader } from '@ipld/car'
import { exporter } from 'ipfs-unixfs-exporter'
import { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { cidOf, sha256 as sha256Digest, verifyChunk } from '../../src/content/index.js'
import { describeTree, MIB, randomBytes, sha256 } from '../support/data.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

/** Blocks as an IPFS program gets them from the gateway, without a token, one after the other. */
function blocksOf({ api }: TestNode) {
  const read = async (cid: CID) => {
    const response = await fetch(`${api}/ipfs/${cid}?format=raw`)
    if (!response.ok) throw new Error(`${cid}: HTTP ${response.status} ${await response.text()}`)
    const bytes = new Uint8Array(await response.arrayBuffer())
    verifyChunk(cid, bytes)
    return bytes
  }
  let last: Promise<unknown> = Promise.resolve()
  return {
    async *get(cid: CID) {
      const block = last.then(() => read(cid))
      last = block.catch(() => {})
      yield await block
    },
  }
}

async function readAll(pieces: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = []
  for await (const piece of pieces) all.push(piece)
  return Buffer.concat(all)
}

test('IPFS libraries can read a published folder, but not private files', async () => {
  const folder = join(tempDir(), 'folder')
  mkdirSync(join(folder, 'below'), { recursive: true })
  // More chunks than one node of the tree has links.
  const large = randomBytes(12 * MIB, 17)
  writeFileSync(join(folder, 'large'), large)
  writeFileSync(join(folder, 'below', 'small.txt'), 'hello')
  writeFileSync(join(folder, 'empty'), '')
  symlinkSync('below/small.txt', join(folder, 'link'))
  const node = await spawnNode({ env: { DPS_IPFS_GATEWAY: 'true', DPS_IPFS_BITSWAP: 'true' } })
  const flags = ['-r', '--ipfs', '--chunk-size', '64KiB']
  const { stdout } = await node.ok(['publish', ...flags, folder])
  const root = CID.parse(/^ipfs +(bafy\S+) folder$/m.exec(stdout)![1]!)

  const blocks = blocksOf(node)
  const entry = async (path: string) => {
    const found = await exporter(`/ipfs/${root}/${path}`, blocks as never)
    if (!('content' in found)) return expect.fail(`${path} is not a file`)
    return readAll(found.content())
  }
  expect(sha256(await entry('large'))).toBe(sha256(large))
  expect(`${await entry('below/small.txt')}`).toBe('hello')
  expect((await entry('empty')).length).toBe(0)

  for (const from of [node.api, node.addrs[0]!]) {
    const copy = join(tempDir(), 'copy')
    await node.ok(['get', `${root}`, '--from', from, '-o', copy])
    expect(await describeTree(copy)).toEqual(await describeTree(folder))
  }

  const car = await fetch(`${node.api}/ipfs/${root}`, {
    headers: { accept: 'application/vnd.ipld.car' },
  })
  const reader = await CarReader.fromBytes(new Uint8Array(await car.arrayBuffer()))
  expect((await reader.getRoots()).map(String)).toEqual([`${root}`])
  let carBytes = 0
  for await (const { cid, bytes } of reader.blocks()) {
    verifyChunk(cid, bytes)
    if (cid.code === 0x55) carBytes += bytes.length
  }
  expect(carBytes).toBe(large.length + 'hello'.length)

  const secret = join(tempDir(), 'secret.txt')
  writeFileSync(secret, 'a secret')
  await node.ok(['put', secret, '/secret.txt'])
  const chunk = cidOf('chunk', sha256Digest(Buffer.from('a secret')))
  const answer = await fetch(`${node.api}/ipfs/${chunk}?format=raw`)
  expect(answer.status).toBe(404)
  const refused = await node.run(['cat', `${chunk}`, '--from', node.addrs[0]!])
  expect(refused).toMatchObject({ code: 4, stdout: '' })
  // The same request works for a chunk that was published.
  const hello = cidOf('chunk', sha256Digest(Buffer.from('hello')))
  expect((await fetch(`${node.api}/ipfs/${hello}?format=raw`)).status).toBe(200)

  const published = /^added +(\S+) folder$/m.exec(stdout)![1]!
  await node.ok(['pin', 'rm', published])
  await eventually('nobody gets the file any more, nor its name', async () => {
    const asked = [hello, root].map((cid) => fetch(`${node.api}/ipfs/${cid}?format=raw`))
    return (await Promise.all(asked)).every(({ status }) => status === 404)
  })
})
