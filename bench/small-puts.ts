/** The processor time that a single node needs for a small S3 PUT, beside the baseline. */

import { BASELINE, buildBaseline } from './builds.js'
import { startCluster } from './cluster.js'
import { Figures, OWN, reportComparison, SAME_COST } from './comparison.js'
import { note, ROUNDS } from './harness.js'
import { load } from './s3-load.js'
import { serverOf, using } from './s3-servers.js'

const MEASURED = ['put-4k-1', 'put-4k-64'] as const

export async function run(): Promise<void> {
  const earlier = buildBaseline()
  const programs: [string, string | undefined][] = [[OWN, undefined]]
  if (earlier !== undefined) programs.push([BASELINE, earlier])
  const figures = new Figures<string>()
  for (let round = 1; round <= ROUNDS; round++) {
    for (const [name, bin] of programs) {
      note(`round ${round}: ${name}`)
      const server = startCluster(1, { bin }).then(serverOf)
      const result = await using(server, (each) => load(each, ['warm-up', ...MEASURED]))
      for (const phase of MEASURED) figures.add(phase, name, result[phase]!.processorMs)
    }
  }
  for (const [phase, rounds] of figures)
    reportComparison(`${phase}-cpu`, rounds, { unit: 'ms', must: SAME_COST })
  process.exit(0)
}
