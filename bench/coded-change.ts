/**
 * The bytes that six nodes write to their disks when 4 KiB change in a file of 10 GiB at 4+2. They
 * are counted until the nodes rest. It needs 27 GB in `BENCH_DIR`.
 */
import { randomBytes, randomInt } from 'node:crypto'
import fs from 'node:fs'
import { basename } from 'node:path'
import { destroy, put, SLICES, startCluster, untilCoded } from './cluster.js'
import { storedBytes, untilQuiet, writtenBytes } from './cluster-meter.js'
import { type BenchNode, GIB, MIB, note, randomFile, report } from './harness.js'

const SIZE = Number(process.env.BENCH_CHANGED_FILE_BYTES ?? 10 * GIB)
const CHANGED_BYTES = 4096
/**
 * LevelDB writes each byte a second time when its log is full. Only an average of many changes
 * includes that.
 */
const CHANGES = Number(process.env.BENCH_CHANGES ?? 100)

export async function run(): Promise<void> {
  const { first, average } = await writtenMib()
  const measure = (bench: string, value: number) => {
    const unit = `MiB written for ${CHANGED_BYTES} of ${SIZE} bytes`
    report({ bench, unit, value, target: '<= 8', reached: value <= 8 })
  }
  measure('change-4+2', first)
  measure(`change-4+2-average-of-${CHANGES}`, average)
}

async function writtenMib(): Promise<{ first: number; average: number }> {
  const nodes = await startCluster(SLICES)
  const node = nodes[0]!
  const file = randomFile(SIZE)
  await put(node, file, false, '4+2')
  fs.rmSync(file)
  await untilCoded(node, file)
  await untilQuiet(nodes)
  if (writtenBytes(nodes) < SIZE) throw new Error('BENCH_DIR must be on a disk, not in memory')
  const eachOf = async (changes: number) => {
    const [written, stored] = [writtenBytes(nodes), await storedBytes(nodes)]
    for (let n = 0; n < changes; n++) await change(node, `/${basename(file)}`)
    await untilQuiet(nodes)
    note(`new chunks for each change: ${((await storedBytes(nodes)) - stored) / changes / MIB} MiB`)
    return (writtenBytes(nodes) - written) / changes / MIB
  }
  const found = { first: await eachOf(1), average: await eachOf(CHANGES) }
  await destroy(nodes)
  return found
}

/**
 * Opens, writes and closes, as a mount does. The change is in the second half, which has the
 * largest chunks.
 */
async function change({ client }: BenchNode, path: string): Promise<void> {
  const blocks = Math.floor(SIZE / CHANGED_BYTES)
  const offset = randomInt(Math.floor(blocks / 2), blocks) * CHANGED_BYTES
  const { handle } = await client.edit.openWrite({ client: 'bench', path })
  await client.edit.closeFile({ handle, ranges: [{ offset, data: randomBytes(CHANGED_BYTES) }] })
}
