/**
 * One S3 load against clusters of three, in turns: ours, that of an earlier commit, and SeaweedFS, MinIO and Garage
 * where their commands are installed. Figures are medians of three rounds, and ratios the medians of the rounds' ratios.
 *
 * `BENCH_RIVALS=seaweedfs,minio` selects the others, and `BENCH_ROUNDS` sets the rounds. A round takes about four minutes.
 */
import { COPIES, startCluster } from './cluster.js'
import { until } from './cluster-meter.js'
import { buildEarlier, EARLIER_COMMIT } from './earlier-build.js'
import { median, note, report } from './harness.js'
import { type LoadResult, load, PHASES, type PhaseName, type PhaseResult } from './s3-load.js'
import { garage, minio, type S3Server, seaweedfs, serverOf, using } from './s3-servers.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const ALL_PHASES = Object.keys(PHASES) as PhaseName[]
const OWN = 'dps-node'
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

interface Row {
  phase: PhaseName
  unit: keyof typeof UNITS
  /** For the ratio of `own` to `against`. */
  target: `${'<=' | '>='} ${number}`
  bench?: string
  own?: string
  against?: string
}

const ROWS: Row[] = [
  { phase: 'put-4k-1', unit: 'ms', target: '<= 2' },
  { phase: 'put-4k-64', unit: 'requests/s', target: '>= 1.1' },
  { phase: 'put-1m-16', unit: 'MB/s', target: '>= 0.6' },
  { phase: 'put-64m-2', unit: 'MB/s', target: '>= 0.35', own: CODED, against: 'minio' },
  { phase: 'get-4k-1', unit: 'ms', target: '<= 1.5' },
  { phase: 'get-4k-64', unit: 'requests/s', target: '>= 0.8' },
  { phase: 'get-1m-16', unit: 'MB/s', target: '>= 0.7' },
  { phase: 'get-64m-2', unit: 'MB', target: '<= 0.5', bench: 'memory', against: EARLIER_COMMIT },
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
    const apply = () => nodes[0]!.client.durability.applyPolicy({ path: '/', policy: '2+1' })
    await until('all nodes have reported their space', () => apply().then(Boolean, () => false))
    return serverOf(nodes)
  }
  const copied = (bin?: string) => () => startCluster(COPIES, { bin }).then(serverOf)
  const earlier = buildEarlier()
  return [
    { name: OWN, start: copied() },
    { name: CODED, start: coded, phases: ['warm-up', 'put-1m-16', 'put-64m-2'] },
    ...(earlier === undefined ? [] : [{ name: EARLIER_COMMIT, start: copied(earlier) }]),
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
  const { phase, unit, target, bench = phase, own = OWN, against = 'seaweedfs' } = row
  const roundsOf = (name: string, figure: (result: PhaseResult) => number) =>
    (results.get(name) ?? []).flatMap((round) => round[phase] ?? []).map(figure)
  const ofAll = (figure: (result: PhaseResult) => number) =>
    Object.fromEntries(
      [...results.keys()]
        .map((name) => [name, roundsOf(name, figure)] as const)
        .filter(([, rounds]) => rounds.length > 0)
        .map(([name, rounds]) => [name, Math.floor(100 * median(rounds)) / 100]),
    )
  const [values, baselines] = [roundsOf(own, UNITS[unit]), roundsOf(against, UNITS[unit])]
  const ratios = baselines.map((baseline, round) => values[round]! / baseline)
  const [ratio, limit] = [median(ratios), Number(target.slice(3))]
  report({
    bench: `rivals-${bench}`,
    unit,
    value: median(values),
    ...(ratios.length > 0 && { baseline: median(baselines), against, ratio }),
    target,
    reached: target.startsWith('<') ? ratio <= limit : ratio >= limit,
    rounds: ratios.map((each) => each.toFixed(2)).join(' '),
    all: ofAll(UNITS[unit]),
    ...(unit !== 'MB' && { processorMsEach: ofAll(({ processorMs }) => processorMs) }),
  })
}
