/** Fetches into a node's own store, verified and durable, from one peer and from two. */
import fs from 'node:fs'
import {
  type BenchNode,
  fetchTo,
  median,
  note,
  publish,
  ROUNDS,
  randomFile,
  rate,
  report,
  startNode,
} from './harness.js'

/** Fetches on a node of its own, so that nothing is there before. */
export async function freshFetch(
  sources: BenchNode[],
  cid: string,
  bytes: number,
): Promise<number> {
  const node = await startNode({ bootstrap: sources.map(({ addrs }) => addrs[0]!) })
  try {
    for (const { addrs } of sources) await node.client.node.swarmConnect({ addr: addrs[0]! })
    return await rate(bytes, () => fetchTo(node, cid))
  } finally {
    await node.destroy()
  }
}

export async function twoPeers(
  bytes: number,
  cap: string | undefined,
  target: number,
): Promise<void> {
  const env: Record<string, string> = cap === undefined ? {} : { DPS_EXCHANGE_UPLOAD_LIMIT: cap }
  const file = randomFile(bytes)
  // The one peer is a swarm of its own: nobody there knows of the two.
  const lone = await startNode({ env })
  const a = await startNode({ env })
  const b = await startNode({ env, bootstrap: [a.addrs[0]!] })
  const cid = await publish(lone, file)
  await publish(a, file)
  await publish(b, file)
  const one: number[] = []
  const two: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    one.push(await freshFetch([lone], cid, bytes))
    two.push(await freshFetch([a, b], cid, bytes))
    note(`two peers ${cap ?? 'uncapped'}: one ${one.at(-1)} two ${two.at(-1)}`)
  }
  for (const node of [lone, a, b]) await node.destroy()
  fs.rmSync(file)
  const ratio = median(two.map((value, i) => value / one[i]!))
  report({
    bench: cap === undefined ? 'get-two-peers' : 'get-two-peers-capped',
    unit: 'MB/s',
    value: median(two),
    baseline: median(one),
    against: `get from one${cap === undefined ? '' : `, each capped at ${cap}/s`}`,
    ratio,
    target: `>= ${target}`,
    reached: ratio >= target,
  })
}
