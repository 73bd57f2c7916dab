/**
 * Fail-over: `kill -9` of the leader of three nodes under load, until the next write is
 * acknowledged.
 */
import { type BenchNode, note, percentile, report, startNode } from './harness.js'
import { folderName } from './members.js'
import { prepare, startCluster } from './raft.js'

const KILLS = Number(process.env.BENCH_KILLS ?? 40)
const WRITERS_PER_NODE = 10
const P99_MS = 3000
const WHOLE_TIMEOUT_MS = 30_000
/** Under load before each kill. */
const LOAD_MS = 1000

/** Writes through the nodes it is given, without end; failures are tried again, as clients do. */
export class Writers {
  #stopped = false
  #count = 0
  #acknowledged = 0
  #killedAt = Number.POSITIVE_INFINITY
  #onAcknowledged: (atMs: number) => void = () => {}
  readonly #running: Promise<unknown>

  constructor(nodes: readonly BenchNode[]) {
    this.#running = Promise.all(
      nodes.flatMap((node) => Array.from({ length: WRITERS_PER_NODE }, () => this.#write(node))),
    )
  }

  get acknowledged(): number {
    return this.#acknowledged
  }

  async #write({ client }: BenchNode): Promise<void> {
    while (!this.#stopped) {
      const begunAt = performance.now()
      const count = this.#count++
      try {
        const path = `/${folderName(count)}`
        await client.namespace.setAttributes({ path, mtimeNs: BigInt(count) })
      } catch {
        // As long as nobody leads.
        await new Promise((resolve) => setTimeout(resolve, 10))
        continue
      }
      this.#acknowledged++
      // Ignores changes that began before the old leader was killed, because it may have committed
      // them itself.
      if (begunAt >= this.#killedAt) this.#onAcknowledged(performance.now())
    }
  }

  /** Resolves to the time of the first acknowledgement of a write that began after `killedAt`. */
  firstAfter(killedAt: number): Promise<number> {
    this.#killedAt = killedAt
    return new Promise((resolve) => {
      this.#onAcknowledged = resolve
    })
  }

  async stop(): Promise<void> {
    this.#stopped = true
    await this.#running
  }
}

/** Waits until all know one leader, vote and have what it has. */
export async function whole(nodes: readonly BenchNode[]): Promise<BenchNode> {
  const deadline = performance.now() + WHOLE_TIMEOUT_MS
  for (;;) {
    const states = await Promise.all(
      nodes.map(({ client }) => client.cluster.clusterStatus({}).catch(() => undefined)),
    )
    const leader = nodes.find(({ peerId }) => states.every((state) => state?.leader === peerId))
    const applied = states.map((state) => state?.appliedIndex ?? 0n)
    if (leader !== undefined && applied.every((index) => index === applied[0])) return leader
    if (performance.now() > deadline) throw new Error('the cluster does not become whole again')
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

async function failOver(nodes: BenchNode[]): Promise<number> {
  const leader = await whole(nodes)
  const others = nodes.filter((node) => node !== leader)
  const writers = new Writers(others)
  await new Promise((resolve) => setTimeout(resolve, LOAD_MS))
  if (writers.acknowledged === 0) throw new Error('nothing was written before the kill')
  const killedAt = performance.now()
  const first = writers.firstAfter(killedAt)
  const killed = leader.kill()
  const tookMs = (await first) - killedAt
  await killed
  await writers.stop()
  nodes[nodes.indexOf(leader)] = await startNode({ dataDir: leader.dataDir })
  return tookMs
}

export async function run(): Promise<void> {
  const { leader, followers } = await startCluster()
  const nodes = [leader, ...followers]
  await prepare(leader.api)
  const took: number[] = []
  for (let kill = 0; kill < KILLS; kill++) {
    took.push(await failOver(nodes))
    note(`kill ${kill}: ${took.at(-1)!.toFixed()} ms`)
  }
  const p99Ms = percentile(took, 99)
  report({
    bench: 'raft-failover',
    unit: 'ms',
    value: percentile(took, 50),
    p99Ms,
    minMs: Math.min(...took),
    maxMs: Math.max(...took),
    kills: KILLS,
    target: `p99 < ${P99_MS} ms`,
    reached: p99Ms < P99_MS,
  })
  for (const node of nodes) await node.destroy()
  process.exit(0)
}
