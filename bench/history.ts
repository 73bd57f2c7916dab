/** The stored history of 1,000,000 files: one more block, a folder of the past, a comparison, and 1,000 headers. */
import fs from 'node:fs'
import { checkChain, cutRule, TreeBuilder, type TreeRow, updateTree } from '../src/chain/index.js'
import { diffStates } from '../src/metadata/history/diff.js'
import { listEntries, PastView } from '../src/metadata/index.js'
import { bytesOfKey } from '../src/metadata/machine/keys.js'
import { DIRECTORIES, ENTRIES } from '../src/metadata/namespace/codec.js'
import { directoryKey, entryKey } from '../src/metadata/namespace/keys.js'
import { PageStore } from '../src/metadata/replica/page-store.js'
import { chainOf, SECRET } from '../test/chain/support.js'
import { median, ROUNDS, report, tempPath } from './harness.js'

const FILES = Number(process.env.BENCH_ENTRIES ?? 1_000_000)
const FOLDER_FILES = 1000
const FOLDERS = FILES / FOLDER_FILES
const HEADERS = 1000
/** Enough that LevelDB also writes its tables again, which it doesn't do for each block. */
const SEALS = 32
const cut = cutRule(SECRET)

const attributes = { mode: 0o644, uid: 1000, gid: 1000, mtimeNs: 1_800_000_000_000_000_000n }
const times = { ctimeNs: attributes.mtimeNs }

function folderRow(id: number): TreeRow {
  const name = `folder-${id}`
  const record = {
    parentId: 0,
    name,
    entries: FOLDER_FILES,
    attributes,
    ...times,
    version: 1,
    treeVersion: 1,
  }
  return [bytesOfKey(directoryKey(id)), DIRECTORIES.encode(record)]
}

/** @param version other versions of a file have other contents */
function fileRow(file: number, version: number): TreeRow {
  const fileId = new Uint8Array(36).fill(version)
  new DataView(fileId.buffer).setUint32(4, file * 2654435761)
  const folder = Math.floor(file / FOLDER_FILES) + 1
  const name = `photo-${String(file % FOLDER_FILES).padStart(4, '0')}.jpg`
  const entry = { kind: 'file', sizeBytes: 4096, fileId, policy: 'default' } as const
  return [
    bytesOfKey(entryKey(folder, name)),
    ENTRIES.encode({ ...entry, id: FOLDERS + 1 + file, attributes, ...times, version }),
  ]
}

function* allRows(): Generator<TreeRow> {
  for (let id = 1; id <= FOLDERS; id++) yield folderRow(id)
  for (let id = 1; id <= FOLDERS; id++) {
    const entry = { kind: 'directory', directoryId: id } as const
    const name = `folder-${String(id).padStart(6, '0')}`
    yield [bytesOfKey(entryKey(0, name)), ENTRIES.encode(entry)]
  }
  for (let file = 0; file < FILES; file++) yield fileRow(file, 1)
}

/** Bytes that this process has passed to the system so far. */
function writtenBytes(): number {
  return Number(/^wchar: (\d+)$/m.exec(fs.readFileSync('/proc/self/io', 'utf8'))?.[1])
}

/** Changes files all over the tree, and stores the next version. */
async function seal(store: PageStore, index: number, changes: number): Promise<void> {
  const step = Math.floor(FILES / changes)
  const rows = Array.from({ length: changes }, (_, n) => fileRow(n * step, index))
  const steps = updateTree(store, cut, store.versions.at(-1)!.root, rows)
  let next = steps.next()
  while (!next.done) next = steps.next()
  await store.add(index, next.value)
}

interface Timed {
  seconds: number
  /** Processor time. It hardly depends on what else the machine does. */
  cpu: number
}

async function timed(work: () => Promise<unknown>): Promise<Timed> {
  const before = process.cpuUsage()
  const startedAt = performance.now()
  await work()
  const seconds = (performance.now() - startedAt) / 1000
  const { user, system } = process.cpuUsage(before)
  return { seconds, cpu: (user + system) / 1e6 }
}

/** The medians, in seconds. */
function medians(rounds: readonly Timed[]): { value: number; cpu: number } {
  return {
    value: median(rounds.map(({ seconds }) => seconds)),
    cpu: median(rounds.map(({ cpu }) => cpu)),
  }
}

export async function run(): Promise<void> {
  const store = await PageStore.open(tempPath('history'))
  const builder = new TreeBuilder(cut, (page) => pages.push(page))
  const pages: Parameters<ConstructorParameters<typeof TreeBuilder>[1]>[0][] = []
  for (const row of allRows()) {
    builder.add(row)
    if (pages.length >= 512) await store.addPages(1, pages.splice(0))
  }
  const root = builder.finish()
  await store.addPages(1, pages)
  await store.add(1, { root, added: new Map(), removed: new Set() })

  let index = 1
  const seals: Timed[] = []
  const written: number[] = []
  for (let round = 0; round < SEALS; round++) {
    const before = writtenBytes()
    seals.push(await timed(() => seal(store, ++index, 1000)))
    written.push(writtenBytes() - before)
  }
  const megabytes = written.reduce((sum, bytes) => sum + bytes, 0) / SEALS / 1e6
  report({
    bench: 'history-seal',
    unit: 's',
    ...medians(seals),
    megabytes,
    megabytesMedian: median(written) / 1e6,
    target: '<= 2 s, <= 5 MB',
    reached: medians(seals).value <= 2 && megabytes <= 5,
  })

  const lists: Timed[] = []
  for (let id = 1; id <= FOLDERS; id += Math.ceil(FOLDERS / 100)) {
    const list = async () => {
      const past = new PastView(store, store.versions[0]!)
      for await (const _ of listEntries(past, id));
    }
    lists.push(await timed(list))
  }
  report({
    bench: 'history-ls-at',
    unit: 's',
    ...medians(lists),
    target: '<= 0.05 s',
    reached: medians(lists).value <= 0.05,
  })

  await seal(store, ++index, 10_000)
  const [before, after] = store.versions.slice(-2)
  const diffs: Timed[] = []
  let changes = 0
  for (let round = 0; round < ROUNDS; round++) {
    const compare = async () => {
      changes = [...diffStates(store, before!, after!)].filter(Boolean).length
    }
    diffs.push(await timed(compare))
  }
  report({
    bench: 'history-diff',
    unit: 's',
    ...medians(diffs),
    changes,
    target: '<= 1 s',
    reached: medians(diffs).value <= 1 && changes === 10_000,
  })
  await store.close()

  const notes = chainOf(HEADERS)
  const checks: Timed[] = []
  for (let round = 0; round < ROUNDS; round++) {
    checks.push(await timed(async () => [...checkChain(notes, () => undefined)]))
  }
  report({
    bench: 'history-verify',
    unit: 's',
    ...medians(checks),
    headers: HEADERS,
    target: '<= 1 s',
    reached: medians(checks).value <= 1,
  })
}
