/** How long a client waits for its answer after the last byte of an upload. */
import { randomBytes, randomFillSync } from 'node:crypto'
import http from 'node:http'
import {
  AUTO_CHUNKING,
  ComposedTreeBuilder,
  chunkSizeAt,
  digestOf,
  sha256,
} from '../src/content/index.js'
import { decodeRecord, encodeRecord } from '../src/drive/uploads/record.js'
import { silentLog } from '../src/observability/index.js'
import { DataDir, Disks, type NewChunk, openMeta } from '../src/store/index.js'
import { destroy, startCluster } from './cluster.js'
import { type BenchNode, MIB, median, note, ROUNDS, report, startNode } from './harness.js'

const SIZE = Number(process.env.BENCH_UPLOAD_BYTES ?? 400 * MIB)
const LARGE = 100e9
/** The large file consists of these chunks in a random order. */
const LARGE_CHUNKS = 16

/** Begins an upload. Returns its address. */
async function begin({ api }: BenchNode, name: string, sizeBytes: number): Promise<URL> {
  const metadata = `path ${Buffer.from(`/${name}`).toString('base64')}`
  const created = await fetch(`${api.url}/v1/uploads`, {
    method: 'POST',
    headers: {
      authorization: `Bearer ${api.token}`,
      'upload-length': String(sizeBytes),
      'upload-metadata': metadata,
    },
  })
  return new URL(created.headers.get('location')!, api.url)
}

/** Sends random bytes up to the end of the upload. Returns the seconds from the last byte to the answer. */
async function send({ api }: BenchNode, url: URL, from: number, to: number): Promise<number> {
  const request = http.request(url, {
    method: 'PATCH',
    headers: {
      authorization: `Bearer ${api.token}`,
      'content-type': 'application/offset+octet-stream',
      'content-length': to - from,
      'upload-offset': from,
    },
  })
  const answer = new Promise<number>((resolve, reject) => {
    request.on('error', reject)
    request.on('response', (response) => resolve(response.resume().statusCode!))
  })
  for (let left = to - from; left > 0; left -= MIB) {
    const bytes = randomFillSync(Buffer.allocUnsafe(Math.min(left, MIB)))
    await new Promise((resolve) => request.write(bytes, resolve))
  }
  const sentAt = performance.now()
  request.end()
  const status = await answer
  if (status !== 204) throw new Error(`the node answered ${status}`)
  return (performance.now() - sentAt) / 1000
}

/** Makes a stopped node believe that these bytes of its only upload have arrived. */
async function pretend({ dataDir }: BenchNode, storedBytes: number): Promise<void> {
  const dir = await DataDir.open(dataDir, { create: false })
  const init = { paths: dir.paths, capacityBytes: 0, reserveBytes: 0, repair: false }
  const disks = new Disks({ log: silentLog }, init)
  await disks.start()
  const chunks = Array.from({ length: LARGE_CHUNKS }, (): NewChunk => {
    const bytes = randomBytes(chunkSizeAt(AUTO_CHUNKING, storedBytes))
    return { digest: sha256(bytes), kind: 'chunk', bytes }
  })
  await disks.chunks.put(chunks)
  const load = async (cid: Parameters<typeof digestOf>[0]) =>
    (await disks.chunks.get(digestOf(cid)))!.bytes
  const tree = new ComposedTreeBuilder(load, async (block) => {
    await disks.chunks.put([{ ...block, kind: 'manifest' }])
  })
  while (tree.sizeBytes < storedBytes) {
    const { digest, bytes } = chunks[Math.floor(Math.random() * LARGE_CHUNKS)]!
    await tree.add({ digest, sizeBytes: bytes.length, level: -1, chunks: 1 })
  }
  const { cid: stored } = await tree.finish()
  await disks.chunks.barrier()
  await disks.stop()
  const meta = await openMeta(dir.paths.meta)
  const encoding = { keyEncoding: 'utf8', valueEncoding: 'view' }
  const table = meta.sublevel<string, Uint8Array>('uploads', encoding)
  for await (const [id, record] of table.iterator()) {
    await table.put(id, encodeRecord({ ...decodeRecord(record), stored, storedBytes }))
  }
  await meta.close()
  await dir.close()
}

/** The last megabyte of a file of 100 GB. */
async function large(): Promise<number> {
  const before = await startNode()
  const chunkBytes = chunkSizeAt(AUTO_CHUNKING, LARGE)
  const storedBytes = Math.ceil(LARGE / chunkBytes) * chunkBytes
  const { pathname } = await begin(before, 'large', storedBytes + MIB)
  await before.stop()
  await pretend(before, storedBytes)
  const node = await startNode({ dataDir: before.dataDir })
  const url = new URL(pathname, node.api.url)
  // As every client that continues: the node checks then what it has of the file.
  await fetch(url, { method: 'HEAD', headers: { authorization: `Bearer ${node.api.token}` } })
  const seconds = await send(node, url, storedBytes, storedBytes + MIB)
  await node.destroy()
  return seconds
}

async function repeated(bench: string, unit: string, once: () => Promise<number>): Promise<void> {
  const seconds: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    seconds.push(await once())
    note(`${bench}: ${seconds.at(-1)} s`)
  }
  const value = median(seconds)
  report({ bench, unit, value, target: '<= 1', reached: value <= 1 })
}

export async function run(): Promise<void> {
  await repeated('upload-end-100-gb', 's after the last byte, simulated manifest', large)
  const nodes = await startCluster(3)
  let files = 0
  await repeated('upload-end', `s after the last of ${SIZE} bytes, three nodes`, async () => {
    const url = await begin(nodes[0]!, `file-${files++}`, SIZE)
    return send(nodes[0]!, url, 0, SIZE)
  })
  await destroy(nodes)
}
