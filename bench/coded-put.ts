/**
 * What a put of 1 GiB at 4+2 costs on six nodes, beside the baseline: bytes between the nodes,
 * the peak of the stored bytes, and the time until any two nodes may fail. The bytes are counted
 * until the nodes rest.
 */
import { basename } from 'node:path'
import { BASELINE, buildBaseline } from './builds.js'
import { destroy, put, SLICES, startCluster, untilCoded } from './cluster.js'
import { storedBytes, type Usage, until, untilQuiet, usageDuring } from './cluster-meter.js'
import { COST_RATIO_MAX } from './comparison.js'
import { type BenchNode, GIB, median, note, ROUNDS, randomFile, report } from './harness.js'

const SIZE = Number(process.env.BENCH_CODED_BYTES ?? GIB)

interface Cost extends Usage {
  safeSeconds: number
}

export async function run(): Promise<void> {
  const earlier = buildBaseline()
  const file = randomFile(SIZE)
  const own: Cost[] = []
  const baselines: Cost[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const works = [
      async () => own.push(await costOf(file)),
      async () => earlier && baselines.push(await costOf(file, earlier)),
    ]
    // The second measurement finds the disk busy, so the order alternates.
    for (const work of round % 2 === 0 ? works : works.reverse()) await work()
    note(JSON.stringify({ own: own.at(-1), baseline: baselines.at(-1) }))
  }
  const medians = (of: (cost: Cost) => number) => ({
    value: median(own.map(of)),
    ...(earlier && { baseline: median(baselines.map(of)), against: BASELINE }),
  })
  for (const [bench, key] of [
    ['put-4+2-sent', 'sentBytes'],
    ['put-4+2-stored', 'peakStoredBytes'],
  ] as const) {
    const found = medians((cost) => cost[key] / SIZE)
    const unit = `times the size of ${SIZE} bytes`
    report({ bench, unit, ...found, target: '<= 1.6', reached: found.value <= 1.6 })
  }
  const seconds = medians(({ safeSeconds }) => safeSeconds)
  if (earlier === undefined) return note(`any two nodes may fail after ${seconds.value} s`)
  const ratio = median(own.map(({ safeSeconds }, i) => safeSeconds / baselines[i]!.safeSeconds))
  const unit = 's until any two nodes may fail'
  report({
    bench: 'put-4+2-safe',
    unit,
    ...seconds,
    ratio,
    target: `<= ${COST_RATIO_MAX}`,
    reached: ratio <= COST_RATIO_MAX,
  })
}

async function costOf(file: string, bin?: string): Promise<Cost> {
  const nodes = await startCluster(SLICES, { bin })
  const first = nodes[0]!
  await untilQuiet(nodes)
  let safeSeconds = 0
  const usage = await usageDuring(nodes, async () => {
    const startedAt = performance.now()
    const copies = await put(first, file, false, '4+2')
    note(
      `the put has returned after ${(performance.now() - startedAt) / 1000} s, as safe as ${copies} copies`,
    )
    if (copies < 3) await until('any two nodes may fail', () => survivesTwo(first, file))
    safeSeconds = (performance.now() - startedAt) / 1000
    await untilCoded(first, file)
    await untilQuiet(nodes)
  })
  note(`stored at the end: ${(await storedBytes(nodes)) / SIZE} times the size`)
  await destroy(nodes)
  return { ...usage, safeSeconds }
}

async function survivesTwo({ client }: BenchNode, file: string): Promise<boolean> {
  const { holders } = await client.namespace.statPath({ path: `/${basename(file)}` })
  // The margin alone may be from before the put.
  return holders.length >= 3 && (await client.durability.repairStatus({})).failuresTolerated >= 2
}
