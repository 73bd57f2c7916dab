/**
 * A node of a cluster of four is lost, and the others make new copies of its files: the speed in an
 * idle cluster, against that of a get into one node's store, and the latency of users' requests
 * while it happens.
 */
import fs from 'node:fs'
import { destroy, put, startCluster } from './cluster.js'
import {
  type BenchNode,
  fetchTo,
  GIB,
  median,
  note,
  percentile,
  publish,
  ROUNDS,
  randomFile,
  rate,
  report,
} from './harness.js'

/** The size of the file. The lost node has most of its extents. */
const SIZE = Number(process.env.BENCH_HEALING_BYTES ?? 2 * GIB)
const SMALL_BYTES = 4096
const USERS = 4
const QUIET_MS = 10_000
const WAIT_MS = 15 * 60_000

export async function run(): Promise<void> {
  const file = randomFile(SIZE)
  const speeds: number[] = []
  const ratios: number[] = []
  const delays: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const baseline = await getSpeed()
    const healing = await loseNode(file)
    await healing.end()
    const speed = healing.speed()
    speeds.push(speed)
    ratios.push(speed / baseline)
    await destroy(healing.left)
    note(`healed at ${speed} MB/s, get ${baseline}`)

    let quietMs = 0
    const busy = await loseNode(file, async (first) => {
      // The first requests are slow, because V8 compiles their code. They would make the comparison
      // too easy.
      for (const _ of ['warm up', 'measure']) {
        const endMs = performance.now() + QUIET_MS
        quietMs = await usersP99(first, () => performance.now() > endMs)
      }
    })
    let isOver = false
    const ended = busy.end().finally(() => {
      isOver = true
    })
    const busyMs = await usersP99(busy.left[0]!, () => isOver)
    await ended
    const busySpeed = busy.speed()
    delays.push(busyMs / quietMs)
    await destroy(busy.left)
    note(`p99 of users ${quietMs} ms, while it heals at ${busySpeed} MB/s ${busyMs} ms`)
  }
  fs.rmSync(file)
  const ratio = median(ratios)
  report({
    bench: 'healing',
    unit: 'MB/s',
    value: median(speeds),
    ratio,
    against: "get into one node's store",
    target: '>= 0.7',
    reached: ratio >= 0.7,
  })
  const delay = median(delays)
  report({
    bench: 'p99 while it heals',
    unit: 'times the p99 before',
    value: delay,
    target: '<= 2',
    reached: delay <= 2,
  })
}

/** Megabytes a second at which one node gets a file of the same size into its store. */
async function getSpeed(): Promise<number> {
  const nodes = await startCluster(2)
  const [from, to] = nodes as [BenchNode, BenchNode]
  const file = randomFile(SIZE)
  const cid = await publish(from, file)
  const speed = await rate(SIZE, () => fetchTo(to, cid))
  await destroy(nodes)
  fs.rmSync(file)
  return speed
}

/**
 * Puts the file on four nodes and kills one of them. Resolves when the others begin to make the new
 * copies. The time before, in which the cluster waits for the lost node, doesn't count.
 *
 * @param before runs before the node is killed, when all copies are complete
 */
async function loseNode(file: string, before?: (first: BenchNode) => Promise<void>) {
  const cluster = await startCluster(4, { env: { DPS_CLUSTER_REPAIR_AFTER: '1s' } })
  const first = cluster[0]!
  await put(first, file, false)
  await until(() => isHealed(first))
  await before?.(first)
  const lost = cluster[1]!
  const { nodes } = await first.client.durability.listNodes({})
  const { placedBytes } = nodes.find(({ peerId }) => peerId === lost.peerId)!
  await lost.kill()
  await until(async () => (await first.client.durability.balanceStatus({})).movingBytes > 0)
  const startedMs = performance.now()
  let endedMs = startedMs
  return {
    left: cluster.filter((node) => node !== lost),
    end: async () => {
      await until(() => isHealed(first))
      endedMs = performance.now()
    },
    /** Megabytes a second. */
    speed: () => placedBytes / 1e6 / ((endedMs - startedMs) / 1000),
  }
}

async function isHealed({ client }: BenchNode): Promise<boolean> {
  return (await client.durability.repairStatus({})).underReplicated === 0
}

async function until(test: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + WAIT_MS
  while (!(await test())) {
    if (performance.now() > endMs) throw new Error('the files were not copied in time')
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

/**
 * Some users put small files and read them again. Returns the p99 of all these requests, in
 * milliseconds.
 */
async function usersP99({ api }: BenchNode, isOver: () => boolean): Promise<number> {
  const latencies: number[] = []
  const headers = { authorization: `Bearer ${api.token}` }
  const request = async (path: string, init: RequestInit) => {
    const startedMs = performance.now()
    const response = await fetch(`${api.url}/v1/files/${path}`, { ...init, headers })
    await response.arrayBuffer()
    if (!response.ok) throw new Error(`${path}: status ${response.status}`)
    latencies.push(performance.now() - startedMs)
  }
  const user = async (_: unknown, at: number) => {
    for (let count = 0; count === 0 || !isOver(); count++) {
      const path = `user-${at}-${count % 100}`
      await request(path, { method: 'PUT', body: Buffer.alloc(SMALL_BYTES, `${at} ${count}`) })
      await request(path, {})
    }
  }
  await Promise.all(Array.from({ length: USERS }, user))
  return percentile(latencies, 99)
}
