/**
 * Calculated, without nodes: how much space small files need with the erasure code 10+4, and how evenly the data of a
 * dead node is spread over the others, and how large the metadata of files is.
 */
import { randomBytes } from 'node:crypto'
import { AUTO_CHUNKING, FileTreeBuilder, sha256 } from '../src/content/index.js'
import { layoutOf, place } from '../src/placement/index.js'
import { encodeSlices } from '../test/content/slices-support.js'
import { metadataBytes } from '../test/metadata/state-size.js'
import { GIB, MIB, report } from './harness.js'

const FILES = 10_000
/** As many as one extent can have. */
const FILES_PER_EXTENT = 1024
const FILE_BYTES = 4096
const CODE = { data: 10, parity: 4 }

export async function run(): Promise<void> {
  await smallFiles()
  deadNode()
  metadata()
}

async function smallFiles(): Promise<void> {
  let storedBytes = 0
  for (let left = FILES, extent = 1; left > 0; left -= FILES_PER_EXTENT, extent++) {
    storedBytes += await extentBytes(extent, Math.min(left, FILES_PER_EXTENT))
  }
  const ratio = storedBytes / (FILES * FILE_BYTES)
  report({
    bench: 'space of 10,000 x 4 KiB at 10+4',
    unit: 'bytes stored for each byte',
    value: ratio,
    target: '<= 1.8',
    reached: ratio <= 1.8,
  })
}

/** What all holders together store of an extent. */
async function extentBytes(extent: number, files: number): Promise<number> {
  const chunks: Uint8Array[] = []
  const manifests: Uint8Array[] = []
  for (let i = 0; i < files; i++) {
    const content = randomBytes(FILE_BYTES)
    const digest = sha256(content)
    chunks.push(content)
    const builder = new FileTreeBuilder(AUTO_CHUNKING, (block) => void manifests.push(block.bytes))
    await builder.add(digest, FILE_BYTES)
    await builder.finish(digest)
  }
  const { blocks } = await encodeSlices({ id: extent, code: CODE, chunks, manifests })
  return blocks.flat().reduce((sum, { bytes }) => sum + bytes.length, 0)
}

const NODES = 10
const EXTENTS = 10_000
const COPIES = 3

/** Each extent of the dead node is read from its other holders in equal parts. */
function deadNode(): void {
  const disks = Array.from({ length: NODES }, (_, i) => {
    return { id: `${i}`, node: `${i}`, zone: '', freeBytes: 1e12, capacityBytes: 1e12 }
  })
  const layout = layoutOf(disks, { shards: COPIES, needed: 1 })!
  const reads = new Map<string, number>()
  for (let extent = 1; extent <= EXTENTS; extent++) {
    const holders = place(layout, extent).map(({ node }) => node)
    if (!holders.includes('0')) continue
    for (const node of holders) reads.set(node, (reads.get(node) ?? 0) + 1)
  }
  reads.delete('0')
  const counts = [...reads.values()]
  const average = counts.reduce((sum, each) => sum + each, 0) / (NODES - 1)
  const ratio = Math.max(...counts) / average
  report({
    bench: "reads of a dead node's data",
    unit: 'busiest other node / average',
    value: ratio,
    target: '<= 1.5',
    reached: ratio <= 1.5,
  })
}

/** Keys and values in the replicated state, for files with three copies. */
function metadata(): void {
  const perTib = ((metadataBytes(8, GIB) / 8) * 1024) / MIB
  report({
    bench: 'metadata of 1 GiB files',
    unit: 'MiB for each TiB',
    value: perTib,
    target: '<= 16',
    reached: perTib <= 16,
  })
  const perFile = metadataBytes(1000, FILE_BYTES) / 1000
  report({
    bench: 'metadata of small files',
    unit: 'bytes for each file',
    value: perFile,
    target: '<= 400',
    reached: perFile <= 400,
  })
}
