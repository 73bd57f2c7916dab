/**
 * Reads of an open file in this process, in processor time of all threads, so that other work on
 * the machine counts little: 4 KiB reads from memory against a handle for each read, and random
 * 128 KiB reads against streaming.
 */
import path from 'node:path'
import { HashPool, parseCid } from '../src/content/index.js'
import { KnownFiles } from '../src/ingest/index.js'
import { type ContentHandle, offlineNetwork } from '../src/read/index.js'
import { FilesService } from '../src/sharing/index.js'
import { LevelChunkStore, openMeta, References } from '../src/store/index.js'
import { MIB, median, ROUNDS, randomFile, report, tempPath } from './harness.js'

const KIB = 1024
const FILE_BYTES = 256 * MIB
/** A part of the file that stays in the memory of a handle. */
const HOT_BYTES = 16 * MIB
const SMALL_READS = 20_000
const OPENED_READS = 500
const READS_AT_ONCE = 8

export async function run(): Promise<void> {
  const folder = tempPath('store')
  const store = new LevelChunkStore({}, { path: path.join(folder, 'disk') })
  await store.start()
  const meta = await openMeta(path.join(folder, 'meta'))
  const references = new References({ meta, store })
  await references.start()
  const hashes = new HashPool()
  const known = new KnownFiles({ meta, store })
  const network = offlineNetwork(folder)
  const files = new FilesService({ store, references, known, hashes, network, peerId: 'me' })
  const source = { path: randomFile(FILE_BYTES), dev: '', ino: '' }
  let root = ''
  for await (const event of files.publishPaths([source], {})) {
    if (event.type === 'summary') root = event.root
  }
  const cid = parseCid(root)
  const handle = await files.open(cid)

  const [small, opened, random, hot, streamed]: number[][] = [[], [], [], [], []]
  for (let round = 0; round < ROUNDS; round++) {
    await readAt(handle, HOT_BYTES / MIB, MIB, (i) => i * MIB)
    small!.push(
      await cpuMicros(SMALL_READS, () =>
        readAt(handle, SMALL_READS, 4 * KIB, () => anywhere(HOT_BYTES, 4 * KIB)),
      ),
    )
    opened!.push(
      await cpuMicros(OPENED_READS, async () => {
        for (let i = 0; i < OPENED_READS; i++) {
          const other = await files.open(cid)
          await other.read(anywhere(HOT_BYTES, 4 * KIB), 4 * KIB)
          other.close()
        }
      }),
    )
    const reads = FILE_BYTES / (128 * KIB)
    random!.push(
      await cpuMicros(reads, () =>
        readAt(handle, reads, 128 * KIB, () => anywhere(FILE_BYTES, 128 * KIB)),
      ),
    )
    await readAt(handle, HOT_BYTES / MIB, MIB, (i) => i * MIB)
    hot!.push(
      await cpuMicros(reads, () =>
        readAt(handle, reads, 128 * KIB, () => anywhere(HOT_BYTES, 128 * KIB)),
      ),
    )
    streamed!.push(
      await cpuMicros(reads, async () => {
        for await (const _ of handle.stream()) {
          // Only the processor time counts.
        }
      }),
    )
  }
  handle.close()
  await files.stop()
  await references.stop()
  await hashes.close()
  await meta.close()
  await store.stop()

  report({
    bench: 'read-4k',
    unit: 'µs of processor time for each read of 4 KiB in memory',
    value: median(small!),
    baseline: median(opened!),
    against: 'a handle opened for each read',
    ratio: median(small!) / median(opened!),
    target: '<= 50 µs',
    reached: median(small!) <= 50,
  })
  report({
    bench: 'read-128k',
    unit: 'µs of processor time for each random read of 128 KiB',
    value: median(random!),
    inMemory: median(hot!),
    baseline: median(streamed!),
    against: 'streaming 128 KiB',
    ratio: median(streamed!) / median(random!),
    target: '>= 0.7 of the speed of streaming',
    reached: median(streamed!) / median(random!) >= 0.7,
  })
}

/** Keeps several reads running, as a kernel does. */
async function readAt(
  handle: ContentHandle,
  times: number,
  length: number,
  offset: (i: number) => number,
): Promise<void> {
  let next = 0
  const readSome = async () => {
    while (next < times) await handle.read(offset(next++), length)
  }
  await Promise.all(Array.from({ length: READS_AT_ONCE }, readSome))
}

/** A random offset, aligned as the requests of a kernel are. */
function anywhere(within: number, length: number): number {
  return Math.floor((Math.random() * within) / length) * length
}

async function cpuMicros(times: number, work: () => Promise<void>): Promise<number> {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / times
}
