/**
 * The same jobs on a large store and on a nearly empty one. Their costs should not differ much.
 *
 * The large store has the counts of a real one: 16 chunks for each file, about 100 in a table, and
 * 128 volumes or more. It is filled by puts, in a copy of the program whose chunks, tables and
 * volumes are smaller. The jobs run with the real sizes. As in a household, most files are small,
 * and most chunks belong to large ones.
 *
 * - `BENCH_CHUNKS`: the number of chunks, each of 512 bytes. 4 TB have 16000000
 * - `BENCH_REAL_GB`: instead, so many gigabytes in real chunks and tables, of which every second
 *   file is then deleted
 * - `BENCH_KEEP`: a folder that keeps both stores. The next run with the same size continues with
 *   them
 */
import { spawnSync } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { toDpsError } from '../src/base/index.js'
import { buildChanged, type SourceChange } from '../test/support/changed-program.js'
import {
  type BenchNode,
  MIB,
  median,
  note,
  peakRssAnon,
  processorSeconds,
  ROUNDS,
  report,
  startNode,
  tempPath,
} from './harness.js'

const REAL_BYTES = Number(process.env.BENCH_REAL_GB ?? 0) * 1e9
const IS_REAL = REAL_BYTES > 0
const CHUNK_BYTES = IS_REAL ? 256 * 1024 : 512
const CHUNKS = IS_REAL ? REAL_BYTES / CHUNK_BYTES : Number(process.env.BENCH_CHUNKS ?? 400_000)
/** The mean. */
const FILE_CHUNKS = 16
const FOLDER_FILES = IS_REAL ? 100 : 1000
const FOLDERS = Math.ceil(CHUNKS / FILE_CHUNKS / FOLDER_FILES)
/** Deleting leaves every second file. */
const STEP = IS_REAL ? 2 : 1
const VOLUMES = 128
const SMALL_FILES = 60
const PUT_BYTES = 200 * MIB
const READS = 1000
const LONG_CALL = { timeoutMs: 3_600_000 }

/** The targets for large / nearly empty. Others are only shown. */
const MUSTS: Record<string, number> = {
  status: 2,
  start: 3,
  'start-after-kill': 3,
  'put-cpu': 1.3,
  'free-cpu': 3,
  'read-cpu': 2,
  memory: 1.5,
}

interface Store {
  dataDir: string
  folders: number
  folderFiles: number
}

const programWith = (changes: SourceChange[]) => buildChanged(tempPath('program'), changes)

/** Without them, the program neither makes nor reads files of tiny chunks. */
const TINY_CHUNKS: SourceChange[] = [
  ['src/content/chunking.ts', 'MIN_CHUNK_BYTES = 64 * KIB', 'MIN_CHUNK_BYTES = 512'],
  ['src/ingest/file-limit.ts', 'SMALL_FILE_BYTES = 32 * 1024', 'SMALL_FILE_BYTES = 512'],
]

const CHUNK_LOG = 'src/store/chunks/chunk-log.ts'
/** LevelDB's smallest write buffer. A larger write would make a larger table. */
const TINY_TABLES: SourceChange[] = [
  [CHUNK_LOG, "tableBytes = memoryFor('chunkWrites')", 'tableBytes = 65536'],
  [CHUNK_LOG, 'GROUP_BYTES_MAX = 1024 * 1024', 'GROUP_BYTES_MAX = 16384'],
  [CHUNK_LOG, 'WRITES_IN_FLIGHT_MAX = 2', 'WRITES_IN_FLIGHT_MAX = 1'],
]

const BUDGET = 'src/base/memory-budget.ts'
/** Tiny chunks arrive so fast that LevelDB would do little else than rewrite these databases. */
const FEW_FLUSHES: SourceChange[] = [
  [BUDGET, 'indexWrites: [4, 16]', 'indexWrites: [256, 256]'],
  [BUDGET, 'referenceWrites: [4, 8]', 'referenceWrites: [128, 128]'],
  [BUDGET, 'metadataWrites: [2, 8]', 'metadataWrites: [64, 64]'],
]

/**
 * Files that are deleted in turn are equal, so that each part of the log loses half of its bytes.
 */
function chunksOf(file: number): number {
  if (IS_REAL) return FILE_CHUNKS
  return file % 20 === 0 ? 20 * FILE_CHUNKS - 19 : 1
}

const filePath = (folder: number, file: number) => `/files/${folder}/${file}`

async function drain(events: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of events);
}

async function putFolder({ client }: BenchNode, folder: number, files: number): Promise<void> {
  const source = path.join(tempPath('source'), String(folder))
  fs.mkdirSync(source, { recursive: true })
  for (let file = 0; file < files; file++) {
    fs.writeFileSync(path.join(source, String(file)), randomBytes(chunksOf(file) * CHUNK_BYTES))
  }
  const { dev, ino } = fs.lstatSync(source, { bigint: true })
  const request = {
    source: { path: source, dev: String(dev), ino: String(ino) },
    path: '/files/',
    recursive: true,
    chunkSizeBytes: CHUNK_BYTES,
  }
  await drain(client.namespace.putPath(request, LONG_CALL))
  fs.rmSync(path.dirname(source), { recursive: true })
}

async function free({ client }: BenchNode, paths: readonly string[]): Promise<void> {
  for (const path of paths) await client.namespace.removePath({ path })
  await client.versions.emptyTrash({ all: true, force: true }, LONG_CALL)
  await drain(client.content.collect({}, LONG_CALL))
}

/** The node answers within five minutes, and continues its work if that wasn't enough. */
async function seal(node: BenchNode): Promise<void> {
  await node.client.history.seal({}, LONG_CALL).catch((error) => {
    if (toDpsError(error).code !== 'DEADLINE_EXCEEDED') throw error
    return seal(node)
  })
}

/**
 * Waits until the node has used at most a twentieth of a core for two seconds, or for two minutes.
 */
async function rest({ pid }: BenchNode): Promise<void> {
  for (let waits = 0; waits < 60; waits++) {
    const before = processorSeconds(pid)
    await sleep(2000)
    if (processorSeconds(pid) - before <= 0.1) return
  }
  note('the node does not come to rest')
}

async function fill({ dataDir, folders, folderFiles }: Store, bin: string): Promise<void> {
  const progress = `${dataDir}.folders`
  const done = fs.existsSync(progress) ? Number(fs.readFileSync(progress, 'utf8')) : 0
  if (done > folders) return
  const node = await startNode({ dataDir, bin })
  await node.client.namespace.mkdir({ path: '/files', parents: true })
  for (let folder = done; folder < folders; folder++) {
    await putFolder(node, folder, folderFiles)
    fs.writeFileSync(progress, String(folder + 1))
    if (folder % 25 === 24) note(`${folder + 1} of ${folders} folders`)
  }
  const all = Array.from({ length: IS_REAL ? folders * folderFiles : 0 }, (_, n) => n)
  const odd = all.filter((n) => n % 2 === 1)
  await free(
    node,
    odd.map((n) => filePath(Math.floor(n / folderFiles), n % folderFiles)),
  )
  await seal(node)
  await rest(node)
  await node.stop()
  fs.writeFileSync(progress, String(folders + 1))
}

async function timedMs(work: () => unknown): Promise<number> {
  const startedAt = performance.now()
  await work()
  return performance.now() - startedAt
}

/** With the background work that follows it. */
async function cpuMs(node: BenchNode, work: () => Promise<unknown>): Promise<number> {
  const before = processorSeconds(node.pid)
  await work()
  await rest(node)
  return 1000 * (processorSeconds(node.pid) - before)
}

async function jobs({ dataDir, folders, folderFiles }: Store, bin: string) {
  const costs: Record<string, number> = {}
  let node!: BenchNode
  const read = async () => {
    const file = STEP * randomInt(folderFiles / STEP)
    const range = { offset: randomInt(chunksOf(file)) * CHUNK_BYTES, length: CHUNK_BYTES }
    await drain((await node.client.downloadPath(filePath(randomInt(folders), file), range)).body)
  }
  const start = async () => {
    node = await startNode({ dataDir, bin })
    await read()
  }
  const put = (path: string, bytes: number) => {
    const pieces = Array.from({ length: bytes / MIB }, () => randomBytes(MIB))
    return node.client.put(Readable.from(pieces), path)
  }
  costs.start = await timedMs(start)
  const [peakBytes] = await peakRssAnon([node.pid], async () => {
    costs.status = await timedMs(() => {
      const { status, stderr } = spawnSync(process.execPath, [bin, 'status', '--data-dir', dataDir])
      if (status !== 0) throw new Error(`status ended with ${status}: ${stderr}`)
    })
    await rest(node)
    costs['start-cpu'] = 1000 * processorSeconds(node.pid)
    costs['read-cpu'] = await cpuMs(node, async () => {
      for (let n = 0; n < READS; n++) await read()
    })
    await put('/one', 4 * MIB)
    costs['put-cpu'] = await cpuMs(node, () => put('/large', PUT_BYTES))
    costs['free-cpu'] = await cpuMs(node, () => free(node, ['/one']))
  })
  costs.memory = peakBytes! / MIB
  await put('/last', 4 * MIB)
  await node.kill()
  costs['start-after-kill'] = await timedMs(start)
  await rest(node)
  costs['start-after-kill-cpu'] = 1000 * processorSeconds(node.pid)
  await free(node, ['/large', '/last'])
  await rest(node)
  await node.stop()
  return costs
}

function countsOf({ dataDir, folders, folderFiles }: Store) {
  const chunks = path.join(dataDir, 'disk', 'chunks')
  const volumes = fs.readdirSync(chunks).map((name) => fs.readdirSync(path.join(chunks, name)))
  const files = (folders * folderFiles) / STEP
  const tables = volumes.flat().filter((name) => name.endsWith('.ldb')).length
  return { files, chunks: files * FILE_CHUNKS, tables, volumes: volumes.length }
}

export async function run(): Promise<void> {
  const folder = process.env.BENCH_KEEP ?? tempPath('stores')
  fs.mkdirSync(folder, { recursive: true })
  const small = { dataDir: path.join(folder, 'small'), folders: 1, folderFiles: SMALL_FILES }
  const large = { dataDir: path.join(folder, 'large'), folders: FOLDERS, folderFiles: FOLDER_FILES }
  const bin = await programWith(IS_REAL ? [] : TINY_CHUNKS)
  const volumeBytes = Math.floor((CHUNKS * CHUNK_BYTES) / STEP / VOLUMES)
  const scaled = await programWith([
    [CHUNK_LOG, 'volumeBytes = VOLUME_BYTES', `volumeBytes = ${volumeBytes}`],
    ...(IS_REAL ? [] : [...TINY_CHUNKS, ...TINY_TABLES, ...FEW_FLUSHES]),
  ])
  await fill(small, bin)
  note(`filled in ${Math.ceil((await timedMs(() => fill(large, scaled))) / 1000)} s`)
  const counts = countsOf(large)
  const rounds: Record<'small' | 'large', Record<string, number>>[] = []
  for (let round = 0; round < Math.min(ROUNDS, 3); round++) {
    rounds.push({ small: await jobs(small, bin), large: await jobs(large, bin) })
  }
  for (const job of Object.keys(rounds[0]!.large)) {
    const value = median(rounds.map(({ large }) => large[job]!))
    const baseline = median(rounds.map(({ small }) => small[job]!))
    const must = MUSTS[job]
    report({
      bench: `growth-${job}`,
      unit: job === 'memory' ? 'MiB' : 'ms',
      value,
      baseline,
      against: 'a nearly empty store',
      ratio: value / baseline,
      ...counts,
      load: os.loadavg()[0],
      target: must === undefined ? '<= any: no target' : `<= ${must}`,
      reached: must === undefined || value <= must * baseline,
    })
  }
  process.exit(0)
}
