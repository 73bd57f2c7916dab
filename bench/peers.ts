/**
 * dps-node beside Kubo, the IPFS program that most people use. Each command runs to its end as a
 * user would run it, taking turns. Everything is on loopback, and each round has new daemons.
 * BENCH_PEERS_BYTES and BENCH_FILES take other sizes; `npm run bench -- peers` needs `ipfs`.
 */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import { bareStream } from './bare-stream.js'
import { freshFetch, twoPeers } from './fetching.js'
import {
  type BenchNode,
  BIN,
  GIB,
  median,
  note,
  processorSeconds,
  ROUNDS,
  randomFile,
  report,
  startNode,
  tempPath,
} from './harness.js'
import { type Kubo, kuboVersion, startKubo } from './kubo.js'
import { makeFolder, SMALL_FILES } from './small-files.js'

export { sink } from './bare-stream.js'

const SIZE = Number(process.env.BENCH_PEERS_BYTES ?? GIB)

/** Seconds of a command, and processor time of the daemon that worked for it. */
interface Cost {
  seconds: number
  processorSeconds: number
}

function timed(pid: number, work: () => void): Cost {
  const before = processorSeconds(pid)
  const startedAt = performance.now()
  work()
  const seconds = (performance.now() - startedAt) / 1000
  return { seconds, processorSeconds: processorSeconds(pid) - before }
}

interface Costs {
  publish: Cost
  get: Cost
}

function command(node: BenchNode, ...args: string[]): string {
  const all = [BIN, ...args, '--no-progress', '--data-dir', node.dataDir]
  return execFileSync(process.execPath, all, { encoding: 'utf8' }).trim()
}

async function withNodes(source: string): Promise<Costs> {
  const from = await startNode()
  const to = await startNode({ bootstrap: [from.addrs[0]!] })
  await to.client.node.swarmConnect({ addr: from.addrs[0]! })
  const out = tempPath('out')
  let cid = ''
  const publish = timed(from.pid, () => {
    cid = command(from, 'publish', '-r', '-Q', source)
  })
  const get = timed(to.pid, () => command(to, 'get', cid, '-o', out))
  await to.destroy()
  await from.destroy()
  fs.rmSync(out, { recursive: true })
  return { publish, get }
}

async function withKubo(source: string): Promise<Costs> {
  const from = await startKubo()
  const to: Kubo = await startKubo()
  to.run('swarm', 'connect', from.addr)
  const out = tempPath('out')
  let cid = ''
  const publish = timed(from.pid, () => {
    cid = from.run('add', '-r', '-Q', '--progress=false', source)
  })
  const get = timed(to.pid, () => to.run('get', '--progress=false', '-o', out, cid))
  await to.destroy()
  await from.destroy()
  fs.rmSync(out, { recursive: true })
  return { publish, get }
}

async function besideKubo(
  what: string,
  source: string,
  targets: { publish: number; get: number },
): Promise<void> {
  const ours: Costs[] = []
  const theirs: Costs[] = []
  for (let round = 0; round < ROUNDS; round++) {
    // Whoever comes second finds the disk busy with what the first has written.
    const turns = [async () => ours.push(await withNodes(source))]
    turns.splice(round % 2, 0, async () => theirs.push(await withKubo(source)))
    for (const turn of turns) await turn()
    note(`${what}: ${JSON.stringify({ 'dps-node': ours.at(-1), kubo: theirs.at(-1) })}`)
  }
  for (const step of ['publish', 'get'] as const) {
    const ratio = median(ours.map((costs, i) => costs[step].seconds / theirs[i]![step].seconds))
    report({
      bench: `${step}-${what}`,
      unit: 's',
      value: median(ours.map((costs) => costs[step].seconds)),
      baseline: median(theirs.map((costs) => costs[step].seconds)),
      against: `${kuboVersion}, ${step === 'publish' ? 'add (not durable)' : 'get'}`,
      ratio,
      processorSeconds: median(ours.map((costs) => costs[step].processorSeconds)),
      processorSecondsOfKubo: median(theirs.map((costs) => costs[step].processorSeconds)),
      target: `<= ${targets[step]}`,
      reached: ratio <= targets[step],
    })
  }
}

async function intoTheStore(file: string): Promise<void> {
  const source = await startNode()
  const cid = command(source, 'publish', '-Q', file)
  const got: number[] = []
  const bare: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    bare.push(await bareStream(SIZE))
    got.push(await freshFetch([source], cid, SIZE))
    note(`into the store: ${got.at(-1)} MB/s, bare stream ${bare.at(-1)} MB/s`)
  }
  await source.destroy()
  const ratio = median(got.map((value, i) => value / bare[i]!))
  report({
    bench: 'get-into-the-store',
    unit: 'MB/s',
    value: median(got),
    baseline: median(bare),
    against: 'one bare noise+yamux stream of 1 MiB messages',
    ratio,
    target: '>= 0.55',
    reached: ratio >= 0.55,
  })
}

export async function run(): Promise<void> {
  note(`${os.availableParallelism()} cores, ${os.cpus()[0]?.model}, Node ${process.version}`)
  const file = randomFile(SIZE)
  if (kuboVersion === undefined) note('no measure beside Kubo: there is no command `ipfs`')
  else {
    await besideKubo('file', file, { publish: 1.2, get: 0.55 })
    await besideKubo(`folder-${SMALL_FILES}x4KiB`, makeFolder(), { publish: 0.7, get: 0.1 })
  }
  await intoTheStore(file)
  fs.rmSync(file)
  await twoPeers(SIZE, undefined, 1.3)
}
