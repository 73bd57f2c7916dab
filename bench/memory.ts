/**
 * The memory of the executable with default settings, beside that of the baseline in the same run:
 * after small S3 objects on three nodes, after a fetch, and after a minute of rest. See
 * `small-container.ts` for a limit of 256 MB. Memory is `RssAnon` of all processes of a node, and
 * each figure is the median of three rounds. SeaweedFS runs too if it is installed. Needs Linux.
 *
 * `BENCH_JOBS=fetch` or `s3` selects one job, and `BENCH_ROUNDS` sets the rounds. A round takes
 * about five minutes.
 */
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BASELINE, buildBaseline, buildExecutable } from './builds.js'
import { COPIES, startCluster } from './cluster.js'
import { Figures, OWN, reportComparison, SAME_COST, SAME_RATE, type Targets } from './comparison.js'
import {
  type BenchNode,
  BIN,
  execute,
  MIB,
  note,
  randomFile,
  rssAnon,
  seconds,
  smallFiles,
  startNode,
  tempPath,
} from './harness.js'
import { load } from './s3-load.js'
import { type S3Server, seaweedfs, serverOf, using } from './s3-servers.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const JOBS = (process.env.BENCH_JOBS ?? 's3,fetch').split(',')
const LARGE_BYTES = 512 * MIB
const SMALL_FILES = 5000
const SETTLE_MS = 3000
const REST_MS = 60_000

const TARGETS = {
  's3-memory': { unit: 'MB', must: SAME_COST, aim: '<= 0.6' },
  's3-put-rate': { unit: 'requests/s', must: SAME_RATE },
  's3-get-rate': { unit: 'requests/s', must: SAME_RATE },
  'fetcher-memory': { unit: 'MB', must: SAME_COST },
  'publisher-memory': { unit: 'MB', must: SAME_COST },
  'fetcher-at-rest': { unit: 'of its size after the start', atMost: 1.3 },
  'publisher-at-rest': { unit: 'of its size after the start', atMost: 1.3 },
  'fetch-large-rate': { unit: 'MB/s', must: SAME_RATE },
  'fetch-small-rate': { unit: 'files/s', must: SAME_RATE },
} satisfies Record<string, Targets>

type Results = Partial<Record<keyof typeof TARGETS, number>>

/** An executable, and the program in the clone that it was built from. */
interface Build {
  program: [string]
  bin: string
}

interface Files {
  large: string
  small: string
}

export async function run(): Promise<void> {
  const builds = new Map<string, Build>()
  builds.set(OWN, { bin: BIN, program: [buildExecutable()] })
  const earlier = buildBaseline()
  if (earlier) builds.set(BASELINE, { bin: earlier, program: [buildExecutable(earlier)] })
  // The executables unpack themselves there.
  process.env.XDG_DATA_HOME = tempPath('programs')

  const jobs: [program: string, job: () => Promise<Results>][] = []
  if (JOBS.includes('s3')) {
    for (const [name, build] of builds)
      jobs.push([name, () => smallObjects(startCluster(COPIES, build).then(serverOf))])
    if (seaweedfs.version()) jobs.push(['seaweedfs', () => smallObjects(seaweedfs.start())])
  }
  if (JOBS.includes('fetch')) {
    const files = { large: randomFile(LARGE_BYTES), small: smallFiles(SMALL_FILES) }
    for (const [name, build] of builds) jobs.push([name, () => fetchFiles(build, files)])
  }

  const figures = new Figures<keyof Results>()
  for (let round = 1; round <= ROUNDS; round++) {
    for (const [program, job] of jobs) {
      const results = Object.entries(await job()) as [keyof Results, number][]
      for (const [name, value] of results) figures.add(name, program, value)
      const texts = results.map(([name, value]) => `${name} ${value.toFixed(2)}`)
      note(`round ${round}, ${program}: ${texts.join(', ')}`)
    }
  }
  for (const [name, rounds] of figures)
    reportComparison(name, rounds, { ...TARGETS[name], peer: 'seaweedfs' })
  process.exit(0)
}

/** Memory is measured a second after the last request. */
function smallObjects(starting: Promise<S3Server>): Promise<Results> {
  return using(starting, async (server) => {
    const phases = await load(server, ['warm-up', 'put-4k-1', 'get-4k-1', 'put-4k-64', 'get-4k-64'])
    return {
      's3-memory': phases['get-4k-64']!.anonymousBytes / 1e6,
      's3-put-rate': phases['put-4k-64']!.perSecond,
      's3-get-rate': phases['get-4k-64']!.perSecond,
    }
  })
}

/**
 * Runs `publish` on one node and `get` on another. Memory is measured as soon as the last `get` has
 * ended.
 */
async function fetchFiles(build: Build, files: Files): Promise<Results> {
  const publisher = await startNode(build)
  const fetcher = await startNode({ ...build, bootstrap: [publisher.addrs[0]!] })
  const command = ({ dataDir }: BenchNode, ...words: string[]) =>
    execute(build.program[0], [...words, '--data-dir', dataDir])
  const sizes = () => [fetcher, publisher].map(({ pid }) => rssAnon(pid) / 1e6) as [number, number]
  const output = tempPath('fetched')
  fs.mkdirSync(output)
  const fetchSeconds = async (source: string) => {
    const cid = (await command(publisher, 'publish', '-r', '-Q', source)).trim()
    return seconds(() => command(fetcher, 'get', cid, '-o', path.join(output, cid)))
  }

  await sleep(SETTLE_MS)
  const atStart = sizes()
  const largeSeconds = await fetchSeconds(files.large)
  const smallSeconds = await fetchSeconds(files.small)
  const afterJob = sizes()
  await sleep(REST_MS)
  const atRest = sizes()
  note(`  MB after the start: ${atStart.map(Math.ceil)}; at rest: ${atRest.map(Math.ceil)}`)
  for (const node of [fetcher, publisher]) await node.destroy()
  fs.rmSync(output, { recursive: true })
  return {
    'fetcher-memory': afterJob[0],
    'publisher-memory': afterJob[1],
    'fetcher-at-rest': atRest[0] / atStart[0],
    'publisher-at-rest': atRest[1] / atStart[1],
    'fetch-large-rate': LARGE_BYTES / 1e6 / largeSeconds,
    'fetch-small-rate': SMALL_FILES / smallSeconds,
  }
}
