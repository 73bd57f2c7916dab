/**
 * The latency of an S3 PUT of 4 KiB from a single client, on one node and on three, beside the
 * baseline. Both builds run at the same time and take turns every few puts, because a shared
 * machine's speed varies more from minute to minute than the builds do.
 */
import { randomBytes } from 'node:crypto'
import { BASELINE, buildBaseline } from './builds.js'
import { startCluster } from './cluster.js'
import { Figures, OWN, reportComparison, SAME_COST } from './comparison.js'
import { median, note, ROUNDS } from './harness.js'
import { LightClient } from './s3-client.js'
import { load } from './s3-load.js'
import { type S3Server, serverOf, using } from './s3-servers.js'

const TURNS = 20
const PUTS_PER_TURN = 30

/** Returns the median latency of each server, in milliseconds. */
async function inTurns(servers: readonly S3Server[]): Promise<number[]> {
  for (const server of servers) await load(server, ['warm-up'])
  const sides = servers.map(({ access }) => ({ s3: new LightClient(access), ms: [] as number[] }))
  for (let turn = 0; turn < TURNS; turn++) {
    for (const { s3, ms } of sides) {
      for (let puts = 0; puts < PUTS_PER_TURN; puts++) {
        const body = randomBytes(4096)
        const sentAtMs = performance.now()
        await s3.send('PUT', `/bench/single/${ms.length}`, { body, discard: true })
        ms.push(performance.now() - sentAtMs)
      }
    }
  }
  for (const { s3 } of sides) s3.close()
  return sides.map(({ ms }) => median(ms))
}

export async function run(): Promise<void> {
  const bin = buildBaseline()
  if (bin === undefined) return
  const figures = new Figures<string>()
  for (let round = 1; round <= ROUNDS; round++) {
    for (const nodes of [1, 3]) {
      const [ownMs, earlierMs] = await using(startCluster(nodes).then(serverOf), (own) =>
        using(startCluster(nodes, { bin }).then(serverOf), (earlier) => inTurns([own, earlier])),
      )
      note(`round ${round}, ${nodes} nodes: ${ownMs!.toFixed(2)} and ${earlierMs!.toFixed(2)} ms`)
      figures.add(`lone-put-${nodes}`, OWN, ownMs!)
      figures.add(`lone-put-${nodes}`, BASELINE, earlierMs!)
    }
  }
  for (const [bench, rounds] of figures)
    reportComparison(bench, rounds, { unit: 'ms', must: SAME_COST })
  process.exit(0)
}
