/** Shared by all benches: real nodes, files of random bytes, medians, and reports in one format. */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { randomFillSync } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { ApiClient } from '../src/client/client.js'

export const MIB = 1024 * 1024
export const GIB = 1024 * MIB
export const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 5)
export const ROOT = path.resolve(import.meta.dirname, '../..')
export const BIN = path.join(ROOT, 'bin/dps-node.cjs')

/**
 * Returns the command line that runs a build. If `BENCH_EXECUTABLE` is set, that executable is
 * measured instead of this clone's package.
 *
 * @param bin the path of the build's `bin/dps-node.cjs`
 */
export function commandOf(bin: string, args: readonly string[] = []): [string, string[]] {
  const executable = bin === BIN ? process.env.BENCH_EXECUTABLE : undefined
  return executable ? [executable, [...args]] : [process.execPath, [bin, ...args]]
}

const temp = fs.mkdtempSync(path.join(process.env.BENCH_DIR ?? os.tmpdir(), 'dps-bench-'))
const children = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
  fs.rmSync(temp, { recursive: true, force: true })
})
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => process.exit(130))

/** Kills the process when the bench ends. */
export function track<T extends ChildProcess>(child: T): T {
  children.add(child)
  return child
}

let named = 0
export function tempPath(name: string): string {
  return path.join(temp, `${named++}-${name}`)
}

export interface Measure {
  bench: string
  unit: string
  /** Medians over the rounds. */
  value: number
  baseline?: number
  /** The name of the baseline. */
  against?: string
  ratio?: number
  target: string
  reached: boolean
  [further: string]: unknown
}

export function report(measure: Measure): void {
  // A figure never looks better than it was.
  const round = measure.target.startsWith('<') ? Math.ceil : Math.floor
  const rounded = Object.fromEntries(
    Object.entries(measure).map(([key, value]) => [
      key,
      typeof value === 'number' ? round(value * 1000) / 1000 : value,
    ]),
  )
  process.stdout.write(`${JSON.stringify(rounded)}\n`)
}

export function sum(values: Iterable<number>): number {
  return [...values].reduce((total, value) => total + value, 0)
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b)
  const middle = sorted.length >> 1
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2
}

export function percentile(values: readonly number[], p: number): number {
  const sorted = [...values].sort((a, b) => a - b)
  return sorted[Math.min(sorted.length - 1, Math.floor((sorted.length * p) / 100))]!
}

/** Megabytes (10^6) a second. */
export async function rate(bytes: number, work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now()
  await work()
  return bytes / 1e6 / ((performance.now() - startedAt) / 1000)
}

/** Runs a command to its end, and returns its output. */
export async function execute(
  command: string,
  args: string[],
  env = {},
  input = '',
): Promise<string> {
  const running = promisify(execFile)(command, args, {
    env: { ...process.env, ...env },
    maxBuffer: 64 * MIB,
  })
  track(running.child)
    .stdin!.on('error', () => {})
    .end(input)
  return (await running).stdout
}

/** Flushes earlier writes first, so that the work doesn't wait for them. */
export async function seconds(work: () => Promise<unknown>): Promise<number> {
  await execute('sync', [])
  const startedMs = performance.now()
  await work()
  return (performance.now() - startedMs) / 1000
}

/** A file of bytes that neither compress nor repeat. */
export function randomFile(bytes: number): string {
  const file = tempPath('random')
  const fd = fs.openSync(file, 'w')
  const block = Buffer.allocUnsafe(4 * MIB)
  for (let left = bytes; left > 0; left -= block.length) {
    randomFillSync(block)
    fs.writeSync(fd, block, 0, Math.min(left, block.length))
  }
  fs.fdatasyncSync(fd)
  fs.closeSync(fd)
  return file
}

/** A folder with files of 4 KiB of random bytes. */
export function smallFiles(count: number): string {
  const folder = tempPath('small')
  fs.mkdirSync(folder)
  for (let n = 0; n < count; n++)
    fs.writeFileSync(path.join(folder, `${n}`), randomFillSync(Buffer.alloc(4096)))
  return folder
}

/** Replaces a folder with one that has a file of random bytes for each size, and returns its path. */
export function randomFolder(
  root: string,
  sizesBytes: readonly number[],
  perFolder = sizesBytes.length,
): string {
  fs.rmSync(root, { recursive: true, force: true })
  for (const [n, size] of sizesBytes.entries()) {
    const below = perFolder < sizesBytes.length ? `${Math.floor(n / perFolder)}` : ''
    fs.mkdirSync(path.join(root, below), { recursive: true })
    fs.writeFileSync(path.join(root, below, `${n}`), randomFillSync(Buffer.allocUnsafe(size)))
  }
  return root
}

export interface BenchNode {
  dataDir: string
  peerId: string
  addrs: string[]
  client: ApiClient
  /** Where and with what other processes ask it. */
  api: { url: string; token: string }
  pid: number
  readyMs: number
  stop(): Promise<void>
  /** `kill -9`; the data stay, for another start. */
  kill(): Promise<void>
  /** Stops and removes everything. */
  destroy(): Promise<void>
}

export interface NodeOptions {
  bootstrap?: string[]
  dataDir?: string
  env?: Record<string, string>
  /** Words before the command, for example to run it in a network namespace. */
  prefix?: readonly string[]
  listen?: string
  /** Host and port of the API. */
  api?: string
  /** The program, if it isn't that of this clone. */
  bin?: string | undefined
  /** The words that start this clone's program. @default see {@link commandOf} */
  program?: readonly string[]
}

export async function startNode(options: NodeOptions = {}): Promise<BenchNode> {
  const dataDir = options.dataDir ?? tempPath('node')
  const { prefix = [], listen = '/ip4/127.0.0.1/tcp/0', api = '127.0.0.1:0' } = options
  const { bin = BIN, program = commandOf(bin).flat() } = options
  const args = ['start', '--json', '--data-dir', dataDir, '--api', api, '--no-mdns']
  args.push('--listen', listen, '--log-level', process.env.BENCH_LOG ?? 'error')
  for (const addr of options.bootstrap ?? []) args.push('--bootstrap', addr)
  const startedAt = performance.now()
  const [command, ...rest] = [...prefix, ...program, ...args] as [string, ...string[]]
  const child = spawn(command, rest, {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, ...options.env },
  })
  children.add(child)
  let text = ''
  for await (const piece of child.stdout) {
    text += piece
    if (text.includes('\n')) break
  }
  const readyMs = performance.now() - startedAt
  child.stdout.destroy()
  const ready = JSON.parse(text) as { peerId: string; addrs: string[]; api: string }
  const { token } = JSON.parse(fs.readFileSync(path.join(dataDir, 'api.json'), 'utf8'))
  // The baseline may have other messages, which only its own client knows.
  const library = pathToFileURL(path.join(bin, '../../dist/index.js')).href
  const Client: typeof ApiClient = bin === BIN ? ApiClient : (await import(library)).ApiClient
  const end = async (signal: NodeJS.Signals) => {
    if (child.exitCode !== null || child.signalCode !== null) return
    const ended = once(child, 'exit')
    child.kill(signal)
    await ended
    children.delete(child)
  }
  const stop = () => end('SIGTERM')
  return {
    dataDir,
    peerId: ready.peerId,
    addrs: ready.addrs,
    client: new Client({ url: ready.api, token }),
    api: { url: ready.api, token },
    pid: child.pid!,
    readyMs,
    stop,
    kill: () => end('SIGKILL'),
    destroy: async () => {
      await stop()
      fs.rmSync(dataDir, { recursive: true, force: true })
    },
  }
}

/** Publishes a path as the command line does; resolves to the root's CID. */
export async function publish(node: BenchNode, file: string, recursive = false): Promise<string> {
  const { dev, ino } = fs.lstatSync(file, { bigint: true })
  const sources = [{ path: file, dev: String(dev), ino: String(ino) }]
  let root = ''
  for await (const { event } of node.client.content.publishPaths({ sources, recursive })) {
    if (event.case === 'summary') root = event.value.root
  }
  return root
}

/** Fetches into the node's own store. */
export async function fetchTo(node: BenchNode, cid: string, timeoutMs = 60_000): Promise<void> {
  for await (const _ of node.client.content.fetch({ cid, timeoutMs })) {
    // Its end is what counts.
  }
}

export async function unpinAndCollect(node: BenchNode, cid: string): Promise<void> {
  await node.client.content.pinRemove({ cid }).catch(() => {})
  for await (const _ of node.client.content.collect({ dryRun: false })) {
    // Its end is what counts.
  }
}

/** The anonymous memory of a process, in bytes. */
export function rssAnon(pid: number): number {
  return sumWithChildren(pid, ownRssAnon)
}

/** Each pair of sync has a process of its own. */
function sumWithChildren(pid: number, measure: (pid: number) => number): number {
  const children = fs.readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []
  return children.reduce((sum, child) => {
    try {
      return sum + measure(Number(child))
    } catch {
      // It has just ended.
      return sum
    }
  }, measure(pid))
}

function ownRssAnon(pid: number): number {
  const status = fs.readFileSync(`/proc/${pid}/status`, 'utf8')
  return 1024 * Number(/RssAnon:\s+(\d+)/.exec(status)?.[1] ?? 0)
}

/** Highest `RssAnon` in bytes, sampled every 100 ms while `work` runs. */
export async function peakRssAnon(
  pids: readonly number[],
  work: () => Promise<unknown>,
): Promise<number[]> {
  const peaks = pids.map(() => 0)
  const sample = () => {
    for (const [i, pid] of pids.entries()) peaks[i] = Math.max(peaks[i]!, rssAnon(pid))
  }
  const timer = setInterval(sample, 100)
  try {
    sample()
    await work()
  } finally {
    clearInterval(timer)
  }
  return peaks
}

export function note(text: string): void {
  process.stderr.write(`${text}\n`)
}

/**
 * Processor time that a process has used, in seconds. Other work on the machine hardly changes it.
 */
export function processorSeconds(pid: number): number {
  return sumWithChildren(pid, ownProcessorSeconds)
}

function ownProcessorSeconds(pid: number): number {
  const fields = fs.readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ')
  return (Number(fields[11]) + Number(fields[12])) / 100
}
