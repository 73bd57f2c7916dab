/**
 * One node with very many files: its memory, the size of its state, and the time to start, to list
 * a folder, to show the status and to add a second node.
 *
 * - `BENCH_FILES`: the numbers of files at which to measure, for example `100000,1000000,10000000`.
 *   The CPU time of a join is compared with that at the number before
 * - `BENCH_CONTENTS`: how many of the 1,000 files of each folder have a content of their own
 * - `BENCH_KEEP`: a folder that keeps the node's data. The next run continues with them
 */
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { toDpsError } from '../src/base/index.js'
import { until } from './cluster-meter.js'
import {
  type BenchNode,
  MIB,
  median,
  note,
  peakRssAnon,
  processorSeconds,
  report,
  startNode,
  sum,
  tempPath,
} from './harness.js'

const SIZES = (process.env.BENCH_FILES ?? '20000').split(',').map(Number)
const CONTENTS = Number(process.env.BENCH_CONTENTS ?? 10)
const FOLDER_FILES = 1000
/** Folders that are filled at the same time. */
const WRITERS = 2
const REST_MS = 15_000
const LONG_CALL = { timeoutMs: 3_600_000 }
const JOIN_MS = 4 * 3_600_000
const START_ROUNDS = 3
/** Of the time that an empty node takes. */
const START_RATIO_MAX = 3
/** Of the CPU time for each file at the size before. */
const JOIN_RATIO_MAX = 1.3
const TOP = '/many'
const TEMPLATE = '/template'

function folderPath(folder: number): string {
  return `${TOP}/${String(folder).padStart(6, '0')}`
}

async function entriesIn({ client }: BenchNode, path: string): Promise<number> {
  let count = 0
  for await (const { entries } of client.namespace.listPath({ path })) count += entries.length
  return count
}

function filesOf(folder: string, prefix: string, count: number, contents = count) {
  return Array.from({ length: count }, (_, file) => ({
    path: `${folder}/${prefix}-${String(file).padStart(4, '0')}.jpg`,
    data: Buffer.from(`file ${file % contents} of ${folder}`),
  }))
}

/** Most files are copies of those in the template. A copy takes a fraction of the time of a put. */
async function fillFolder({ client }: BenchNode, folder: number): Promise<void> {
  const path = folderPath(folder)
  await client.namespace.copy({ from: TEMPLATE, to: path })
  await client.edit.saveFiles({ client: 'bench', saved: filesOf(path, 'own', CONTENTS) })
}

/** @returns the number of files that it has written */
async function fill(node: BenchNode, files: number): Promise<number> {
  const { namespace, edit } = node.client
  for (const path of [TOP, TEMPLATE]) await namespace.mkdir({ path, parents: true })
  const shared = filesOf(TEMPLATE, 'photo', FOLDER_FILES - CONTENTS, 10)
  if ((await entriesIn(node, TEMPLATE)) < shared.length) {
    await edit.saveFiles({ client: 'bench', saved: shared })
  }
  const folders = files / FOLDER_FILES
  const existing = await entriesIn(node, TOP)
  if (existing > folders) throw new Error(`the node has more than ${files} files already`)
  let next = Math.max(0, existing - WRITERS)
  // An interrupted run may have left its last folders incomplete.
  while (next < existing && (await entriesIn(node, folderPath(next))) === FOLDER_FILES) next++
  for (let folder = next; folder < existing; folder++) {
    await namespace.removePath({ path: folderPath(folder), recursive: true })
  }
  const first = next
  const write = async () => {
    while (next < folders) {
      const folder = next++
      await fillFolder(node, folder)
      if (folder % 100 === 99) note(`${(folder + 1) * FOLDER_FILES} files`)
    }
  }
  await Promise.all(Array.from({ length: WRITERS }, write))
  return (folders - first) * FOLDER_FILES
}

/** Time and CPU time in seconds, and the peak of anonymous memory, for each of the nodes. */
async function cost(nodes: readonly BenchNode[], work: () => Promise<unknown>) {
  const pids = nodes.map(({ pid }) => pid)
  const before = pids.map(processorSeconds)
  const startedAt = performance.now()
  const peaks = await peakRssAnon(pids, work)
  return {
    seconds: Math.ceil((performance.now() - startedAt) / 100) / 10,
    cpu: pids.map((pid, i) => Math.ceil((processorSeconds(pid) - before[i]!) * 10) / 10),
    peakMib: peaks.map((bytes) => Math.ceil(bytes / MIB)),
  }
}

async function medianMs(work: (round: number) => Promise<unknown>): Promise<number> {
  const times: number[] = []
  for (let round = 0; round < 9; round++) {
    const startedAt = performance.now()
    await work(round)
    times.push(performance.now() - startedAt)
  }
  return median(times)
}

function folderMib(folder: string): number {
  const names = fs.readdirSync(folder, { recursive: true, encoding: 'utf8' })
  const sizes = names.map((name) => fs.statSync(path.join(folder, name)).size)
  return Math.ceil(sizes.reduce((sum, bytes) => sum + bytes, 0) / MIB)
}

/** The node answers within five minutes, and continues its work if that wasn't enough. */
async function seal(node: BenchNode): Promise<void> {
  await node.client.history.seal({}, LONG_CALL).catch((error) => {
    if (toDpsError(error).code !== 'DEADLINE_EXCEEDED') throw error
    return seal(node)
  })
}

/**
 * Ends the node with `kill -9` in the middle of a write, after others whose changes no seal has
 * yet.
 */
async function killWhileWriting(node: BenchNode, path: string): Promise<void> {
  const { namespace, edit } = node.client
  await namespace.mkdir({ path, parents: true })
  const save = (prefix: string) =>
    edit.saveFiles({ client: 'bench', saved: filesOf(path, prefix, FOLDER_FILES, CONTENTS) })
  await save('first')
  const startedAt = performance.now()
  await save('second')
  const cutOff = save('third').catch(() => {})
  await sleep((performance.now() - startedAt) / 2)
  await node.kill()
  await cutOff
}

/**
 * Milliseconds from a start to the answer of the first read: the first time, after a stop and after
 * `kill -9`.
 */
async function startMs(dataDir: string): Promise<Record<'first' | 'stopped' | 'killed', number>> {
  const times = { first: [] as number[], stopped: [] as number[], killed: [] as number[] }
  const start = async (after: keyof typeof times) => {
    const startedAt = performance.now()
    const node = await startNode({ dataDir })
    await node.client.namespace.statPath({ path: '/' })
    times[after].push(performance.now() - startedAt)
    return node
  }
  await (await start('first')).stop()
  // Before the writes, so that an empty node is still empty.
  for (let round = 0; round < START_ROUNDS; round++) await (await start('stopped')).stop()
  for (let round = 0; round < START_ROUNDS; round++) {
    await killWhileWriting(await startNode({ dataDir }), `/start-${round}`)
    await (await start('killed')).stop()
  }
  return { first: times.first[0]!, stopped: median(times.stopped), killed: median(times.killed) }
}

/**
 * The steps of a join. They overlap, and each ends when the second node has all of its part.
 * Without the last one, the result would contain as much of the work on the history as happens to
 * be done meanwhile.
 */
function joinSteps(first: BenchNode, second: BenchNode): Record<string, () => Promise<unknown>> {
  const path = `${folderPath(0)}/photo-0000.jpg`
  const holders = async () => (await second.client.namespace.statPath({ path })).holders.length
  // Reads time out until the snapshot has arrived.
  const isLate = (error: unknown) =>
    toDpsError(error).code === 'DEADLINE_EXCEEDED' ? 0 : Promise.reject(error)
  // Asks for the path last. Healing yields to requests on paths when they are slow.
  const hasContents = async () =>
    (await first.client.durability.repairStatus({})).underReplicated === 0 &&
    (await holders()) === 2
  const hasHistory = async () => {
    const { workers } = await second.client.node.listWorkers({})
    return workers.some(({ name, state }) => name === 'sealed-states' && state === 'idle')
  }
  return {
    async state() {
      const { token } = await first.client.cluster.invite({ uses: 1 })
      await second.client.cluster.join({ token }, LONG_CALL)
      await until('the state has arrived', async () => (await holders().catch(isLate)) > 0, JOIN_MS)
    },
    contents: () => until('the contents have arrived', hasContents, JOIN_MS),
    history: () => until('the history has arrived', hasHistory, JOIN_MS),
  }
}

/** The CPU time of both nodes for a join, in seconds. */
interface Joined {
  files: number
  cpu: number
}

async function measure(dataDir: string, files: number, before?: Joined): Promise<Joined> {
  const show = (name: string, unit: string, value: number, further: object = {}) => {
    const load = os.loadavg()[0]
    const bench = `many-files-${name}`
    report({
      bench,
      unit,
      value,
      files,
      ...further,
      load,
      target: '<= any: no target',
      reached: true,
    })
  }
  const showCost = (name: string, { seconds, ...rest }: { seconds: number }, further = {}) =>
    show(name, 's', seconds, { ...rest, ...further })

  const showRatio = (
    name: string,
    value: number,
    baseline: number,
    max: number,
    against: string,
  ) => {
    const ratio = value / baseline
    const target = `<= ${max}`
    report({
      bench: `many-files-${name}`,
      unit: 's',
      value,
      files,
      baseline,
      against,
      ratio,
      target,
      reached: ratio <= max,
    })
  }

  const filled = await startNode({ dataDir })
  let written = 0
  const filling = await cost([filled], async () => {
    written = await fill(filled, files)
  })
  showCost('fill', filling, { written })
  showCost('seal', await cost([filled], () => seal(filled)))
  await filled.stop()
  const parts = fs
    .readdirSync(dataDir, { withFileTypes: true })
    .filter((each) => each.isDirectory())
  const sizes = parts.map(({ name }) => [name, folderMib(path.join(dataDir, name))])
  show('disk', 'MiB', folderMib(dataDir), Object.fromEntries(sizes))

  // A copy, so that the kept node stays alone in its cluster.
  const copy = tempPath('node')
  fs.cpSync(dataDir, copy, { recursive: true })
  const empty = await startMs(tempPath('node'))
  const large = await startMs(copy)
  for (const after of ['first', 'stopped', 'killed'] as const) {
    // The first start of an empty node creates it, which would flatter the large one.
    const baseline = empty[after === 'first' ? 'stopped' : after]
    showRatio(
      `start-${after}`,
      large[after] / 1000,
      baseline / 1000,
      START_RATIO_MAX,
      after === 'killed' ? 'a node with only the writes before the kills' : 'an empty node',
    )
  }
  let node = await startNode({ dataDir: copy })
  showCost('after-start', await cost([node], () => sleep(REST_MS)))
  show('rest', 'MiB', (await cost([node], async () => {})).peakMib[0]!)
  const folders = files / FOLDER_FILES
  const list = (round: number) => entriesIn(node, folderPath(Math.floor((round * folders) / 9)))
  show('list', 'ms', await medianMs(list))
  show('status', 'ms', await medianMs(() => node.client.node.status({})))
  await killWhileWriting(node, '/crash')
  node = await startNode({ dataDir: copy })
  showCost('seal-after-crash', await cost([node], () => seal(node)))

  const second = await startNode()
  let cpu = 0
  for (const [name, step] of Object.entries(joinSteps(node, second))) {
    const spent = await cost([node, second], step)
    showCost(`join-${name}`, spent)
    cpu += sum(spent.cpu)
  }
  if (before === undefined) show('join-cpu', 's', cpu)
  else {
    const max = (JOIN_RATIO_MAX * files) / before.files
    showRatio('join-cpu', cpu, before.cpu, max, `${before.files} files`)
  }
  await second.destroy()
  await node.destroy()
  return { files, cpu }
}

export async function run(): Promise<void> {
  const dataDir = process.env.BENCH_KEEP ?? tempPath('node')
  let joined: Joined | undefined
  for (const files of SIZES) joined = await measure(dataDir, files, joined)
  process.exit(0)
}
