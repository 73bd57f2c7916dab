/**
 * Erasure coded files in a cluster of eight on loopback: a put at 4+2 against one with three
 * copies, and gets with all shards and with one of each stripe missing, against a get of a file
 * with one copy.
 */
import fs from 'node:fs'
import { basename } from 'node:path'
import { destroy, put, SLICES, startCluster, untilCoded, WARM_UP_BYTES } from './cluster.js'
import {
  type BenchNode,
  fetchTo,
  GIB,
  median,
  note,
  ROUNDS,
  randomFile,
  rate,
  report,
} from './harness.js'

const SIZE = Number(process.env.BENCH_CODED_BYTES ?? GIB)
/** The two last nodes read. They get no files, so that they have nothing of their own. */
const NODES = SLICES + 2

export async function run(): Promise<void> {
  const files = Array.from({ length: 4 }, () => randomFile(SIZE))
  const [copied, healthy, damaged, single] = files as [string, string, string, string]
  const warmUp = randomFile(WARM_UP_BYTES)
  const puts: number[] = []
  const gets: Record<'healthy' | 'missing', number[]> = { healthy: [], missing: [] }
  for (let round = 0; round < ROUNDS; round++) {
    const cluster = await startCluster(NODES)
    const [first, ...others] = cluster as [BenchNode, ...BenchNode[]]
    const readers = others.slice(-2) as [BenchNode, BenchNode]
    for (const { peerId: node } of readers) {
      await first.client.durability.setNode({ node, kind: 'witness' })
    }
    await put(first, warmUp, false)
    const copies = await rate(SIZE, () => put(first, copied, false))
    const coded = await rate(SIZE, () => put(first, healthy, false, '4+2'))
    puts.push(coded / copies)
    await put(first, damaged, false, '4+2')
    await put(first, single, false, '1-copies')
    for (const file of [healthy, damaged]) await untilCoded(first, file)
    const get = async (reader: BenchNode, file: string) => {
      const cid = await cidOf(first, file)
      return rate(SIZE, () => fetchTo(reader, cid))
    }
    for (const reader of readers) await fetchTo(reader, await cidOf(first, warmUp))
    const one = await get(readers[0], single)
    gets.healthy.push((await get(readers[0], healthy)) / one)
    await others[0]!.kill()
    gets.missing.push((await get(readers[1], damaged)) / one)
    await destroy(cluster.filter((node) => node !== others[0]))
    note(
      `put 4+2 ${coded}, 3 copies ${copies}; get ${one}, ratios ${gets.healthy.at(-1)} ${gets.missing.at(-1)}`,
    )
  }
  for (const file of [...files, warmUp]) fs.rmSync(file)
  const against = 'get of a file with one copy'
  measure('put-4+2', median(puts), 'put with three copies', 1.1)
  measure('get-4+2', median(gets.healthy), against, 0.9)
  measure('get-4+2-missing-shard', median(gets.missing), against, 0.6)
}

function measure(bench: string, ratio: number, against: string, target: number): void {
  const unit = 'ratio of the speeds'
  report({ bench, unit, value: ratio, against, target: `>= ${target}`, reached: ratio >= target })
}

async function cidOf({ client }: BenchNode, file: string): Promise<string> {
  return (await client.namespace.statPath({ path: `/${basename(file)}` })).entry!.cid
}
