/**
 * Put with three copies in a cluster of four on loopback: one file of 1 GiB, against publishing it and
 * letting two nodes get it into their stores.
 */
import fs from 'node:fs'
import { COPIES, destroy, put, startCluster, WARM_UP_BYTES } from './cluster.js'
import {
  type BenchNode,
  fetchTo,
  GIB,
  median,
  note,
  publish,
  ROUNDS,
  randomFile,
  rate,
  report,
} from './harness.js'

const SIZE = Number(process.env.BENCH_PUT_BYTES ?? GIB)

/** A put may return before the slowest holder has everything. */
async function allCopies({ client }: BenchNode): Promise<void> {
  while ((await client.durability.repairStatus({})).underReplicated > 0) {
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}

export async function run(): Promise<void> {
  const files = {
    put: randomFile(SIZE),
    published: randomFile(SIZE),
    firstPut: randomFile(WARM_UP_BYTES),
    firstPublished: randomFile(WARM_UP_BYTES),
  }
  const puts: number[] = []
  const gets: number[] = []
  const copies: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const cluster = await startCluster()
    const [first, ...others] = cluster as [BenchNode, ...BenchNode[]]
    const putAll = async (file = files.put) => {
      copies.push(await put(first, file, false))
      await allCopies(first)
    }
    const getAll = async (file = files.published) => {
      const cid = await publish(first, file)
      await Promise.all(others.slice(0, COPIES - 1).map((node) => fetchTo(node, cid)))
    }
    await putAll(files.firstPut)
    await getAll(files.firstPublished)
    // The second measurement finds the disk busy, so the order alternates.
    const works = [
      async () => puts.push(await rate(SIZE, putAll)),
      async () => gets.push(await rate(SIZE, getAll)),
    ]
    for (const work of round % 2 === 0 ? works : works.reverse()) await work()
    await destroy(cluster)
    note(`put ${puts.at(-1)} (${copies.at(-1)} copies), publish and get ${gets.at(-1)}`)
  }
  for (const file of Object.values(files)) fs.rmSync(file)
  const ratio = median(puts.map((value, i) => value / gets[i]!))
  report({
    bench: 'put-3-copies',
    unit: 'MB/s',
    value: median(puts),
    baseline: median(gets),
    against: 'publish, then two nodes get it into their stores at the same time',
    ratio,
    copiesWhenPutReturned: Math.min(...copies),
    target: '>= 1.0',
    reached: ratio >= 1,
  })
}
