/**
 * What idle nodes cost: CPU time, and bytes read from and written to disks. A single node and a
 * cluster of three hold some files, and no client is connected. The same nodes of the baseline
 * run at the same time. Needs Linux.
 *
 * `BENCH_IDLE_SECONDS` is the measured time, ten minutes by default.
 */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BASELINE, buildBaseline } from './builds.js'
import { destroy, put, startCluster } from './cluster.js'
import { COST_RATIO_MAX } from './comparison.js'
import { type BenchNode, note, report, tempPath } from './harness.js'

const SECONDS = Number(process.env.BENCH_IDLE_SECONDS ?? 600)
/** Until then, the nodes still work on their start and on the puts. */
const SETTLE_MS = 75_000
const FILES = 100

interface Counters {
  cpuMs: number
  wakeUps: number
  readBytes: number
  writtenBytes: number
  /** The size and time of each file in the data directory. */
  files: Map<string, string>
}

interface Usage extends Omit<Counters, 'files'> {
  changedFiles: string[]
}

export async function run(): Promise<void> {
  const earlierBin = buildBaseline()
  const folder = someFiles()
  const own = await startNodes(folder)
  const earlier = earlierBin === undefined ? [] : await startNodes(folder, earlierBin)
  const nodes = [...own, ...earlier]
  note(`the nodes settle for ${SETTLE_MS / 1000} s, and are measured for ${SECONDS} s`)
  await sleep(SETTLE_MS)
  const before = nodes.map(countersOf)
  await sleep(SECONDS * 1000)
  const usages = nodes.map((node, at) => usageBetween(before[at]!, countersOf(node)))
  for (const [at, name] of ['single node', 'leader', 'follower 1', 'follower 2'].entries()) {
    reportNode(name, usages[at]!, usages[own.length + at])
  }
  await destroy(nodes)
}

function someFiles(): string {
  const folder = tempPath('files')
  fs.mkdirSync(folder)
  for (let at = 1; at <= FILES; at++) {
    fs.writeFileSync(path.join(folder, String(at)), randomBytes(at * 4096))
  }
  return folder
}

/** A single node, then the founder of a cluster, which leads it, and two other members. */
async function startNodes(folder: string, bin?: string): Promise<BenchNode[]> {
  const nodes: BenchNode[] = []
  for (const count of [1, 3]) {
    const cluster = await startCluster(count, { bin })
    await put(cluster[0]!, folder, true)
    nodes.push(...cluster)
  }
  return nodes
}

function countersOf({ pid, dataDir }: BenchNode): Counters {
  const io = fs.readFileSync(`/proc/${pid}/io`, 'utf8')
  const bytesOf = (name: string) => Number(new RegExp(`^${name}: (\\d+)$`, 'm').exec(io)![1])
  // User and system time, in hundredths of a second. They include threads that have ended.
  const [user, system] = fs
    .readFileSync(`/proc/${pid}/stat`, 'utf8')
    .split(') ')[1]!
    .split(' ')
    .slice(11)
  const counters = {
    cpuMs: (Number(user) + Number(system)) * 10,
    wakeUps: 0,
    readBytes: bytesOf('read_bytes'),
    writtenBytes: bytesOf('write_bytes'),
    files: new Map<string, string>(),
  }
  for (const thread of fs.readdirSync(`/proc/${pid}/task`)) {
    const fields = fs.readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ')
    counters.wakeUps += Number(fields[2])
  }
  for (const name of fs.readdirSync(dataDir, { recursive: true, encoding: 'utf8' })) {
    const stats = fs.lstatSync(path.join(dataDir, name), { throwIfNoEntry: false })
    counters.files.set(name, `${stats?.size} ${stats?.mtimeMs}`)
  }
  return counters
}

function usageBetween(before: Counters, after: Counters): Usage {
  return {
    cpuMs: after.cpuMs - before.cpuMs,
    wakeUps: after.wakeUps - before.wakeUps,
    readBytes: after.readBytes - before.readBytes,
    writtenBytes: after.writtenBytes - before.writtenBytes,
    changedFiles: [...after.files.keys()].filter(
      (name) => after.files.get(name) !== before.files.get(name),
    ),
  }
}

function reportNode(name: string, own: Usage, earlier: Usage | undefined): void {
  const against = BASELINE
  const ratio = earlier && own.cpuMs / earlier.cpuMs
  report({
    bench: `idle ${name}: CPU time`,
    unit: `ms in ${SECONDS} s`,
    value: own.cpuMs,
    wakeUps: own.wakeUps,
    ...(earlier &&
      ratio && { baseline: earlier.cpuMs, against, ratio, baselineWakeUps: earlier.wakeUps }),
    target: `<= ${COST_RATIO_MAX} of the baseline`,
    reached: ratio !== undefined && ratio <= COST_RATIO_MAX,
  })
  report({
    bench: `idle ${name}: written`,
    unit: `bytes in ${SECONDS} s`,
    value: own.writtenBytes,
    changedFiles: own.changedFiles,
    readBytes: own.readBytes,
    ...(earlier && { baseline: earlier.writtenBytes, against }),
    target: '<= 0',
    reached: own.writtenBytes === 0 && own.changedFiles.length === 0,
  })
}
