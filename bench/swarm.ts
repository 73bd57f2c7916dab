/**
 * Publishing and fetching as people do it: a classroom that fetches at once, temporary peers beside
 * Kubo, and folders between nodes. Each command is a process of its own and is timed to its end.
 * The classroom needs root, and the comparisons need `ipfs`. BENCH_SWARM selects parts:
 * `classroom`, `large`, `folder`, `ticket` or `latency`. The folders and the latencies are also
 * measured with the baseline.
 */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatTicket, parseTicket } from '../src/cli/api/ticket-codec.js'
import { canMakeLan, Lan } from '../test/support/lan.js'
import { cleanUpFile } from '../test/support/temp.js'
import { BASELINE, buildBaseline } from './builds.js'
import { COST_RATIO_MAX, Figures, OWN, type Rounds } from './comparison.js'
import {
  BIN,
  commandOf,
  execute,
  MIB,
  median,
  note,
  randomFile,
  report,
  seconds,
  smallFiles,
  startNode,
  tempPath,
  track,
} from './harness.js'
import { kuboVersion, startKubo } from './kubo.js'
import { SlowLine } from './slow-line.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const KUBO = 'Kubo'
const NODE_START = "a node's start"
const LOOPBACK = ['--listen', '/ip4/127.0.0.1/tcp/0', '--no-mdns']

/**
 * The limits of each measure. They apply to its ratio if it has a baseline, and otherwise to the
 * figure itself.
 */
const TARGETS = {
  'classroom-6-sent': { unit: 'copies', must: 2, aim: 1.3 },
  'classroom-6-received': { unit: 'copies', must: 1.15, aim: 1.05 },
  'classroom-20-sent': { unit: 'copies', must: 3, aim: 1.5 },
  'publish-512MiB': { unit: 's', must: 0.9, aim: 0.6, against: KUBO },
  'fetch-512MiB': { unit: 's', must: 1, aim: 0.7, against: KUBO },
  'fetch-5000x4KiB': { unit: 's', must: COST_RATIO_MAX, against: BASELINE },
  'fetch-5000x4KiB-again': { unit: 's', must: 0.8, aim: 0.3, against: KUBO },
  'small-ticket': { unit: 's', must: 1.5, aim: 1, against: NODE_START },
  'fetch-128MiB-0ms': { unit: 's', must: COST_RATIO_MAX, against: BASELINE },
  'fetch-128MiB-40ms': { unit: 's', must: COST_RATIO_MAX, against: BASELINE },
  'fetch-2000x4KiB-0ms': { unit: 's', must: COST_RATIO_MAX, against: BASELINE },
  'fetch-2000x4KiB-40ms': { unit: 's', must: COST_RATIO_MAX, against: BASELINE },
}
const figures = new Figures<keyof typeof TARGETS>()

function reportMeasure(bench: keyof typeof TARGETS, rounds: Rounds): void {
  const { unit, must, aim, against } = { aim: undefined, against: undefined, ...TARGETS[bench] }
  const values = rounds.get(OWN)!
  const baselines = against === undefined ? undefined : rounds.get(against)
  if (against !== undefined && baselines === undefined) {
    note(`${bench}: ${median(values)} ${unit}, without a baseline`)
    return
  }
  const judged = values.map((value, round) => value / (baselines?.[round] ?? 1))
  const compared = baselines && { baseline: median(baselines), against, ratio: median(judged) }
  for (const [kind, limit] of Object.entries({ must, aim })) {
    if (limit === undefined) continue
    report({
      bench,
      unit,
      value: median(values),
      ...compared,
      kind,
      target: `<= ${limit}`,
      reached: median(judged) <= limit,
      rounds: judged.map((each) => each.toFixed(2)).join(' '),
    })
  }
}

/** The words that run a command on a machine without a data directory. */
function temporary(prefix: readonly string[], args: string[], bin = BIN): [string, string[]] {
  const [command, ...rest] = [...prefix, ...commandOf(bin, args).flat()]
  return [command!, [...rest, '--data-dir', tempPath('none')]]
}

/** Starts a temporary publisher, and resolves when it has printed the ticket. */
async function publishTemporarily(
  file: string,
  prefix: readonly string[],
  flags: string[] = [],
  bin = BIN,
) {
  const [command, args] = temporary(prefix, ['publish', '--json', file, ...flags], bin)
  const child = track(spawn(command, args, { stdio: ['ignore', 'pipe', 'ignore'] }))
  for await (const line of createInterface(child.stdout)) {
    const { ticket } = JSON.parse(line) as { ticket?: string }
    if (ticket === undefined) continue
    child.stdout.resume()
    return { ticket, stop: () => Promise.all([once(child, 'exit'), child.kill('SIGINT')]) }
  }
  throw new Error('publish has ended without a ticket')
}

/**
 * @returns the copies that the publisher has sent, and the most that a fetcher has received,
 *   including packet headers
 */
async function classroom(fetchers: number, sizeBytes: number) {
  const file = randomFile(sizeBytes)
  const lan = new Lan()
  const teacher = lan.machine()
  const pupils = Array.from({ length: fetchers }, () => ({
    on: lan.machine(),
    out: tempPath('out'),
  }))
  teacher.limit('40mbit')
  const { ticket, stop } = await publishTemporarily(file, teacher.prefix)
  const took = await seconds(() =>
    Promise.all(
      pupils.map(({ on, out }) => execute(...temporary(on.prefix, ['get', ticket, '-o', out]))),
    ),
  )
  const sent = teacher.sentBytes() / sizeBytes
  const received = Math.max(...pupils.map(({ on }) => on.receivedBytes())) / sizeBytes
  note(`${fetchers} fetchers: ${JSON.stringify({ seconds: took, sent, received })}`)
  await stop()
  for (const { out } of pupils) await expectSame(file, out)
  fs.rmSync(file)
  await cleanUpFile()
  return { sent, received }
}

async function classrooms(): Promise<void> {
  if (!canMakeLan()) return
  for (let round = 0; round < ROUNDS; round++) {
    const six = await classroom(6, 60e6)
    figures.add('classroom-6-sent', OWN, six.sent)
    figures.add('classroom-6-received', OWN, six.received)
    figures.add('classroom-20-sent', OWN, (await classroom(20, 20e6)).sent)
  }
}

/** Compares a copy with its source, and removes it. */
async function expectSame(source: string, copy: string): Promise<void> {
  await execute('diff', ['-rq', source, copy])
  fs.rmSync(copy, { recursive: true })
}

async function timed(bench: keyof typeof TARGETS, program: string, work: () => Promise<unknown>) {
  const took = await seconds(work)
  note(`${bench}, ${program}: ${took.toFixed(2)} s`)
  figures.add(bench, program, took)
}

/** A publisher and a fetcher that are connected, and whose start is not measured. */
interface Pair {
  publish(source: string): Promise<string>
  fetch(cid: string, out: string): Promise<unknown>
  destroy(): Promise<unknown>
}

async function kuboPair(): Promise<Pair> {
  const [from, to] = [await startKubo(), await startKubo()]
  to.run('swarm', 'connect', from.addr)
  return {
    publish: async (source) => from.run('add', '-r', '-Q', '--cid-version', '1', source),
    fetch: async (cid, out) => to.run('get', '--progress=false', '-o', out, cid),
    destroy: () => Promise.all([from.destroy(), to.destroy()]),
  }
}

async function nodePair(bin: string): Promise<Pair> {
  const from = await startNode({ bin })
  const to = await startNode({ bin })
  await to.client.node.swarmConnect({ addr: from.addrs[0]! })
  const command = ({ dataDir }: { dataDir: string }, ...args: string[]) =>
    execute(...commandOf(bin, [...args, '--data-dir', dataDir]))
  return {
    publish: async (source) => (await command(from, 'publish', '-r', '-Q', source)).trim(),
    fetch: (cid, out) => command(to, 'get', cid, '-o', out, '--force'),
    destroy: () => Promise.all([from.destroy(), to.destroy()]),
  }
}

/** Unlike for daemons, the times of temporary peers include their start. */
async function temporaryPair(): Promise<Pair> {
  let publisher: Awaited<ReturnType<typeof publishTemporarily>> | undefined
  return {
    async publish(source) {
      publisher = await publishTemporarily(source, [], LOOPBACK)
      return publisher.ticket
    },
    fetch: (ticket, out) => execute(...temporary([], ['get', ticket, '-o', out, ...LOOPBACK])),
    destroy: async () => publisher?.stop(),
  }
}

/**
 * Runs each program once in each round. They take turns in being the first, which finds the disk
 * idle.
 */
async function inRounds(
  programs: Record<string, (() => Promise<Pair>) | undefined>,
  measure: (program: string, pair: Pair) => Promise<void>,
): Promise<void> {
  const turns = Object.entries(programs)
  for (let round = 0; round < ROUNDS; round++) {
    for (const [program, start] of turns) {
      const pair = await start?.()
      if (pair !== undefined) await measure(program, pair).finally(pair.destroy)
    }
    turns.push(turns.shift()!)
  }
}

const startKuboPair = kuboVersion === undefined ? undefined : kuboPair

async function largeFile(): Promise<void> {
  const file = randomFile(512 * MIB)
  await inRounds({ [OWN]: temporaryPair, [KUBO]: startKuboPair }, async (program, pair) => {
    const out = tempPath('out')
    let cid = ''
    await timed('publish-512MiB', program, async () => (cid = await pair.publish(file)))
    await timed('fetch-512MiB', program, () => pair.fetch(cid, out))
    await expectSame(file, out)
  })
  fs.rmSync(file)
}

async function folder(): Promise<void> {
  const source = tempPath('folder')
  const writeFile = (at: number) => fs.writeFileSync(path.join(source, `f${at}`), randomBytes(4096))
  fs.mkdirSync(source)
  for (let at = 0; at < 5000; at++) writeFile(at)
  const earlier = buildBaseline()
  const programs = {
    [OWN]: () => nodePair(BIN),
    [BASELINE]: earlier === undefined ? undefined : () => nodePair(earlier),
    [KUBO]: startKuboPair,
  }
  await inRounds(programs, async (program, pair) => {
    const out = tempPath('out')
    for (const bench of ['fetch-5000x4KiB', 'fetch-5000x4KiB-again'] as const) {
      writeFile(0)
      const cid = await pair.publish(source)
      // What the publisher still does in the background is no part of the fetch.
      await sleep(2_000)
      await timed(bench, program, () => pair.fetch(cid, out))
    }
    await expectSame(source, out)
  })
}

/** The node restarts on an existing data directory, which is faster than its first start. */
async function smallTicket(): Promise<void> {
  const file = randomFile(100_000)
  const { dataDir, stop } = await startNode()
  await stop()
  await inRounds({ [OWN]: temporaryPair }, async (program, pair) => {
    const [ticket, out] = [await pair.publish(file), tempPath('out')]
    await timed('small-ticket', program, () => pair.fetch(ticket, out))
    await expectSame(file, out)
    const node = await startNode({ dataDir })
    figures.add('small-ticket', NODE_START, node.readyMs / 1000)
    await node.stop()
  })
}

/** Temporary peers of one version, whose connection goes through a line with this round trip. */
async function distantPair(bin: string, roundTripMs: number): Promise<Pair> {
  const stops: (() => unknown)[] = []
  return {
    async publish(source) {
      const { ticket, stop } = await publishTemporarily(source, [], ['-r', ...LOOPBACK], bin)
      stops.push(stop)
      if (roundTripMs === 0) return ticket
      const { publisher, ...named } = parseTicket(ticket)
      const line = await SlowLine.to(`http://127.0.0.1:${publisher.addrs[0]!.split('/')[4]}`)
      line.shape = { roundTripMs, bitsPerSecond: Number.POSITIVE_INFINITY }
      const addrs = [`/ip4/127.0.0.1/tcp/${new URL(line.url).port}`]
      return formatTicket({ ...named, publisher: { ...publisher, addrs } })
    },
    fetch: (ticket, out) => execute(...temporary([], ['get', ticket, '-o', out, ...LOOPBACK], bin)),
    destroy: () => Promise.all(stops.map((stop) => stop())),
  }
}

async function latency(): Promise<void> {
  const previous = buildBaseline()
  const sources = { '128MiB': randomFile(128 * MIB), '2000x4KiB': smallFiles(2000) }
  for (const roundTripMs of [0, 40] as const) {
    const programs = {
      [OWN]: () => distantPair(BIN, roundTripMs),
      [BASELINE]: previous === undefined ? undefined : () => distantPair(previous, roundTripMs),
    }
    await inRounds(programs, async (program, pair) => {
      for (const size of ['128MiB', '2000x4KiB'] as const) {
        const [ticket, out] = [await pair.publish(sources[size]), tempPath('out')]
        await timed(`fetch-${size}-${roundTripMs}ms`, program, () => pair.fetch(ticket, out))
        await expectSame(sources[size], out)
      }
    })
  }
}

export async function run(): Promise<void> {
  const parts = { classroom: classrooms, large: largeFile, folder, ticket: smallTicket, latency }
  const wanted = process.env.BENCH_SWARM?.split(',') ?? Object.keys(parts)
  note(kuboVersion ?? 'no measure beside Kubo: there is no command `ipfs`')
  try {
    for (const [name, part] of Object.entries(parts)) if (wanted.includes(name)) await part()
  } finally {
    await cleanUpFile()
  }
  for (const [bench, rounds] of figures) reportMeasure(bench, rounds)
  process.exit(0)
}
