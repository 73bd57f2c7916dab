/**
 * One S3 load against clusters of three, in turns: ours, that of the baseline, and SeaweedFS,
 * MinIO and Garage where their commands are installed. Figures are medians of three rounds, and
 * ratios the medians of the rounds' ratios.
 *
 * `BENCH_RIVALS=seaweedfs,minio` selects the others, and `BENCH_ROUNDS` sets the rounds. A round
 * takes about four minutes.
 */

import { BASELINE, buildBaseline } from './builds.js'
import { COPIES, startCluster } from './cluster.js'
import { until } from './cluster-meter.js'
import { OWN, reportComparison, SAME_COST, SAME_RATE, type Targets } from './comparison.js'
import { median, note } from './harness.js'
import { type LoadResult, load, PHASES, type PhaseName, type PhaseResult } from './s3-load.js'
import { garage, minio, type S3Server, seaweedfs, serverOf, using } from './s3-servers.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const ALL_PHASES = Object.keys(PHASES) as PhaseName[]
const CODED = 'dps-node at 2+1'

interface Server {
  name: string
  start(): Promise<S3Server>
  phases?: PhaseName[]
}

const UNITS = {
  ms: (result: PhaseResult) => result.p50Ms,
  'requests/s': (result: PhaseResult) => result.perSecond,
  'MB/s': (result: PhaseResult) => result.megabytesPerSecond,
  MB: (result: PhaseResult) => result.anonymousBytes / 1e6,
}

interface Row extends Targets {
  phase: PhaseName
  unit: keyof typeof UNITS
  bench?: string
  own?: string
  peer?: string
}

const ROWS: Row[] = [
  { phase: 'put-4k-1', unit: 'ms', must: SAME_COST, aim: '<= 1.5' },
  { phase: 'put-4k-64', unit: 'requests/s', must: SAME_RATE, aim: '>= 1.3' },
  { phase: 'put-1m-16', unit: 'MB/s', must: SAME_RATE, aim: '>= 0.5' },
  { phase: 'put-64m-2', unit: 'MB/s', aim: '>= 0.35', own: CODED, peer: 'minio' },
  { phase: 'get-4k-1', unit: 'ms', aim: '<= 1.5' },
  { phase: 'get-4k-64', unit: 'requests/s', must: SAME_RATE, aim: '>= 2.5' },
  { phase: 'get-1m-16', unit: 'MB/s', must: SAME_RATE, aim: '>= 0.85' },
  { phase: 'get-4k-64', unit: 'MB', must: SAME_COST, aim: '<= 0.7', bench: 'memory' },
]

export async function run(): Promise<void> {
  const servers = [...ownServers(), ...installedRivals()]
  const results = new Map(servers.map(({ name }) => [name, [] as LoadResult[]]))
  for (let round = 1; round <= ROUNDS; round++) {
    for (const { name, start, phases = ALL_PHASES } of servers) {
      note(`round ${round}: ${name}`)
      results.get(name)!.push(await using(start(), (server) => load(server, phases)))
    }
  }
  for (const row of ROWS) reportRow(row, results)
  process.exit(0)
}

function ownServers(): Server[] {
  const coded = async () => {
    const nodes = await startCluster(COPIES)
    const apply = () =>
      nodes[0]!.client.durability.applyPolicy({ path: '/', policy: '2+1', force: true })
    await until('all nodes have reported their space', () => apply().then(Boolean, () => false))
    return serverOf(nodes)
  }
  const copied = (bin?: string) => () => startCluster(COPIES, { bin }).then(serverOf)
  const earlier = buildBaseline()
  return [
    { name: OWN, start: copied() },
    { name: CODED, start: coded, phases: ['warm-up', 'put-1m-16', 'put-64m-2'] },
    ...(earlier === undefined ? [] : [{ name: BASELINE, start: copied(earlier) }]),
  ]
}

function installedRivals(): Server[] {
  return Object.entries({ seaweedfs, minio, garage }).flatMap(([name, rival]) => {
    if (process.env.BENCH_RIVALS?.split(',').includes(name) === false) return []
    const version = rival.version()
    note(`${name}: ${version ?? 'skipped, because it is not installed'}`)
    return version === undefined ? [] : [{ name, start: rival.start }]
  })
}

function reportRow(row: Row, results: Map<string, LoadResult[]>): void {
  const { phase, bench = phase, peer = 'seaweedfs', ...targets } = row
  const roundsOf = (figure: (result: PhaseResult) => number) =>
    [...results]
      .map(
        ([name, rounds]) =>
          [name, rounds.flatMap((each) => each[phase] ?? []).map(figure)] as const,
      )
      .filter(([, rounds]) => rounds.length > 0)
  const medians = (figure: (result: PhaseResult) => number) =>
    Object.fromEntries(
      roundsOf(figure).map(([name, rounds]) => [name, Math.floor(100 * median(rounds)) / 100]),
    )
  const more = {
    all: medians(UNITS[row.unit]),
    ...(row.unit !== 'MB' && { processorMsEach: medians(({ processorMs }) => processorMs) }),
  }
  reportComparison(`rivals-${bench}`, new Map(roundsOf(UNITS[row.unit])), {
    ...targets,
    peer,
    ...more,
  })
}
