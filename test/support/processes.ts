/**
 * Real nodes in real processes, for integration tests: the built executable, free ports, its own
 * data directory. Whatever a test starts is killed and removed when that test (or file) ends.
 * Commands that poll or set up run in the process of the test: see {@link TestNode.run}.
 *
 * @example
 * const a = await spawnNode()
 * const b = await spawnNode({ bootstrap: a.addrs })
 * const { stdout } = await a.run(['publish', '-Q', path])
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { fileURLToPath } from 'node:url'
import type { Io } from '../../src/cli/output/io.js'
import { cleanUp, endsWithTest, eventually, isPolling, tempDir } from './temp.js'

export const ROOT = fileURLToPath(new URL('../..', import.meta.url))
export const BIN = join(ROOT, 'bin', 'dps-node.cjs')

/** Longest wait for a node's ready line, and for its end after a signal. */
const READY_TIMEOUT_MS = 90_000
const EXIT_TIMEOUT_MS = 60_000
/** Kept of a node's log, for the message of a failed test. */
const LOG_BYTES_MAX = 256 * 1024
const PRINTED_LOG_BYTES = 8_000
const COMMAND_TIMEOUT_MS = 120_000

/** These commands start, end or describe processes, or open a data directory themselves. */
const NEEDS_PROCESS = /^(start|stop|reset|salvage|mount|umount|sync|service|bench|demo)$/

/** These commands only read or change the replicated state. */
const SETS_UP = /^(mkdir|mv|cp|rm|ls|token|user|s3|quota)$/

/**
 * `NODE_EXTRA_CA_CERTS` makes Node.js parse all its certificates at the start, which takes as long
 * as a command.
 */
const NOT_INHERITED = /^(DPS_|VITEST|NODE_OPTIONS$|NODE_EXTRA_CA_CERTS$)/

export interface RunOptions {
  /** Written to the command's stdin, which is then closed. */
  input?: string | Uint8Array
  /** The command is killed after so long, and the run rejects. @default 120000 */
  timeoutMs?: number
  env?: Record<string, string>
  cwd?: string
  /** A command that becomes the program, see {@link SpawnOptions}. */
  prefix?: readonly string[]
  /** The program. @default that of this clone */
  bin?: string
  /** Starts the built program also for a command that could run in this process. */
  ownProcess?: boolean
}

export interface RunResult {
  /** Exit code; -1 when a signal ended it. */
  code: number
  signal: NodeJS.Signals | null
  stdout: string
  /** The same as `stdout`, as bytes (file contents). */
  bytes: Buffer
  stderr: string
}

export interface SpawnOptions {
  /** Multiaddrs given as `--bootstrap`. */
  bootstrap?: readonly string[]
  /** Further flags of `start`; a flag given here comes after the helper's own. */
  flags?: readonly string[]
  env?: Record<string, string>
  /** An existing data directory, which is then not removed. */
  dataDir?: string
  /** Multiaddr to listen on. @default a free port on 127.0.0.1 */
  listen?: string
  /**
   * Passes neither `--no-mdns` nor a default `--listen`. Only for a node in a network namespace:
   * see `lan.ts`.
   */
  usesDefaultNetwork?: boolean
  /** Flags for node itself, before the script: `--expose-gc`. */
  nodeFlags?: readonly string[]
  /** A command that becomes the node, and the commands for it: `nsenter --net=FILE`. */
  prefix?: readonly string[]
  /** The program. @default that of this clone */
  bin?: string
  /** Starts the built program for each command. For tests whose subject is the command line. */
  spawnsCommands?: boolean
}

let built = false

/** Builds `dist/` once per test process, if a source changed since the last build. */
export function ensureBuilt(): void {
  if (built) return
  const build = spawnSync(process.execPath, [join(ROOT, 'scripts', 'build.mjs'), '--if-stale'], {
    encoding: 'utf8',
    // Without git, the build wouldn't know its commit, and would replace a current one.
    env: { ...process.env, PATH: process.env.DPS_TEST_BUILD_PATH ?? process.env.PATH },
  })
  if (build.status !== 0) throw new Error(`the build failed:\n${build.stdout}${build.stderr}`)
  built = true
}

/** The environment of a child: this one without anything that would configure a node. */
function childEnv(extra: Record<string, string> = {}): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !NOT_INHERITED.test(name))
  // `npm run coverage` counts the lines that the children run.
  const { DPS_TEST_COVERAGE: coverage } = process.env
  return {
    ...Object.fromEntries(inherited),
    NO_COLOR: '1',
    DPS_COMMAND: 'dps-node',
    // A device that reaches no node would ask the network of this machine.
    DPS_NETWORK_MDNS: 'false',
    ...(coverage && { NODE_V8_COVERAGE: coverage }),
    ...extra,
  }
}

const children = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
})

function track(child: ChildProcess): void {
  children.add(child)
  child.once('exit', () => children.delete(child))
}

/** Starts `dps-node` with these arguments and returns the process, killed when the test ends. */
export function spawnCli(
  args: readonly string[],
  {
    env,
    cwd,
    nodeFlags = [],
    prefix = [],
    bin = BIN,
  }: Pick<RunOptions, 'env' | 'cwd' | 'prefix'> & Pick<SpawnOptions, 'nodeFlags' | 'bin'> = {},
): ChildProcess {
  ensureBuilt()
  const [command, ...before] = [...prefix, process.execPath]
  const child = spawn(command!, [...before, ...nodeFlags, bin, ...args], {
    env: { ...childEnv(env), ...endsWithTest() },
    cwd: cwd ?? ROOT,
    stdio: ['pipe', 'pipe', 'pipe'],
  })
  track(child)
  cleanUp(() => end(child))
  return child
}

/** Runs `dps-node` with these arguments to its end. Never rejects for an exit code. */
export async function runCli(
  args: readonly string[],
  options: RunOptions = {},
): Promise<RunResult> {
  const { input, timeoutMs = COMMAND_TIMEOUT_MS } = options
  const child = spawnCli(args, options)
  const stdout: Buffer[] = []
  const stderr: Buffer[] = []
  child.stdout?.on('data', (bytes: Buffer) => stdout.push(bytes))
  child.stderr?.on('data', (bytes: Buffer) => stderr.push(bytes))
  // A command may end without reading its input.
  child.stdin?.on('error', () => {})
  child.stdin?.end(input)
  let late = false
  const timer = setTimeout(() => {
    late = true
    child.kill('SIGKILL')
  }, timeoutMs)
  const [code, signal] = (await once(child, 'close')) as [number | null, NodeJS.Signals | null]
  clearTimeout(timer)
  // The end of stdout tells a hang in the work from one while exiting.
  if (late) throw lateError(args, timeoutMs, [...stderr, Buffer.concat(stdout).subarray(-500)])
  return resultOf(code ?? -1, signal, stdout, stderr)
}

/**
 * As {@link runCli}, but runs the built command in this process, which takes a tenth of the CPU
 * time.
 */
async function runHere(args: readonly string[], options: RunOptions): Promise<RunResult> {
  const { input, timeoutMs = COMMAND_TIMEOUT_MS } = options
  const commands = createRequire(import.meta.url)(join(ROOT, 'dist', 'cli.cjs')).commands()
  const run: (argv: readonly string[], io: Io) => Promise<number> = commands.run
  const stdout: Buffer[] = []
  const stderr: Buffer[] = []
  let interrupt: ((signal: NodeJS.Signals) => void) | undefined
  const running = run(args, {
    stdin: new PassThrough().end(input),
    // Copies the bytes, because a command may use its buffer again.
    stdout: new PassThrough().on('data', (bytes) => stdout.push(Buffer.from(bytes))),
    stderr: new PassThrough().on('data', (bytes) => stderr.push(Buffer.from(bytes))),
    env: childEnv(),
    cwd: ROOT,
    program: 'dps-node',
    hasBattery: async () => false,
    onSignal(listener) {
      interrupt = listener
      return () => (interrupt = undefined)
    },
    exit: () => {},
  })
  cleanUp(() => interrupt?.('SIGTERM'))
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      reject(lateError(args, timeoutMs, stderr))
      interrupt?.('SIGTERM')
    }, timeoutMs)
  })
  const code = await Promise.race([running, late]).finally(() => clearTimeout(timer))
  return resultOf(code, null, stdout, stderr)
}

function lateError(args: readonly string[], timeoutMs: number, stderr: Buffer[]): Error {
  return new Error(
    `dps-node ${args.join(' ')}: not done in ${timeoutMs} ms\n${Buffer.concat(stderr)}`,
  )
}

/** Empties `stdout`: a cleaner may hold it until the test ends. */
function resultOf(
  code: number,
  signal: NodeJS.Signals | null,
  stdout: Buffer[],
  stderr: Buffer[],
): RunResult {
  const bytes = Buffer.concat(stdout.splice(0))
  return {
    code,
    signal,
    bytes,
    // Decoding a large binary file takes seconds.
    get stdout() {
      return bytes.toString()
    },
    stderr: Buffer.concat(stderr).toString(),
  }
}

/** Each line of a `--json` stream as a value. */
export function jsonLines<T = Record<string, unknown>>(text: string): T[] {
  return text
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => JSON.parse(line) as T)
}

/** A node in its own process. After `restart()` its fields describe the new process. */
export class TestNode {
  readonly dataDir: string
  peerId = ''
  /** Listening addresses, each with `/p2p/<peer id>`. */
  addrs: string[] = []
  /** `http://127.0.0.1:<port>` */
  api = ''
  token = ''
  /** The program that the next start runs. */
  bin: string
  readonly #options: SpawnOptions
  #child: ChildProcess | undefined
  #log = ''

  constructor(options: SpawnOptions, dataDir: string) {
    this.#options = options
    this.dataDir = dataDir
    this.bin = options.bin ?? BIN
  }

  get pid(): number {
    return this.#process().pid!
  }

  /** The end of what the node wrote to stderr, over all its processes. */
  get log(): string {
    return this.#log
  }

  get running(): boolean {
    const child = this.#child
    return child !== undefined && child.exitCode === null && child.signalCode === null
  }

  async start(): Promise<void> {
    const { bootstrap = [], flags = [], env, nodeFlags, prefix, listen } = this.#options
    const { usesDefaultNetwork = false } = this.#options
    const args = ['start', '--json', '--data-dir', this.dataDir, '--api', '127.0.0.1:0']
    if (!usesDefaultNetwork) args.push('--no-mdns')
    if (!usesDefaultNetwork || listen) args.push('--listen', listen ?? '/ip4/127.0.0.1/tcp/0')
    for (const addr of bootstrap) args.push('--bootstrap', addr)
    args.push(...flags)
    const child = spawnCli(args, {
      bin: this.bin,
      ...(env && { env }),
      ...(nodeFlags && { nodeFlags }),
      ...(prefix && { prefix }),
    })
    this.#child = child
    child.stderr?.on('data', (bytes: Buffer) => {
      this.#log = (this.#log + bytes.toString()).slice(-LOG_BYTES_MAX)
    })
    const ready = await this.#ready(child)
    this.peerId = ready.peerId
    this.addrs = ready.addrs
    this.api = ready.api
    this.token = JSON.parse(readFileSync(join(this.dataDir, 'api.json'), 'utf8')).token
  }

  #ready(child: ChildProcess): Promise<{ peerId: string; addrs: string[]; api: string }> {
    return new Promise((resolve, reject) => {
      let text = ''
      const fail = (what: string) => {
        clearTimeout(timer)
        child.kill('SIGKILL')
        reject(new Error(`node: ${what}\n${text}${this.#log.slice(-4_000)}`))
      }
      const timer = setTimeout(() => fail(`not ready in ${READY_TIMEOUT_MS} ms`), READY_TIMEOUT_MS)
      const onExit = (code: number | null, signal: string | null) =>
        fail(`ended with ${code ?? signal} before it was ready`)
      child.once('exit', onExit)
      child.stdout?.on('data', (bytes: Buffer) => {
        text += bytes.toString()
        const line = text.split('\n').find((candidate) => candidate.includes('"event":"ready"'))
        if (line === undefined || !text.includes(`${line}\n`)) return
        clearTimeout(timer)
        child.off('exit', onExit)
        resolve(JSON.parse(line))
      })
    })
  }

  #process(): ChildProcess {
    if (this.#child === undefined) throw new Error('the node was never started')
    return this.#child
  }

  /**
   * Runs a command on the host of this node (when it is down, on its data directory). A command
   * that polls or sets up runs in this process, unless it has an environment, a folder or a host of
   * its own.
   */
  run(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    const { prefix = this.#options.prefix ?? [], env, cwd } = options
    const isCheap = SETS_UP.test(args[0]!) || (isPolling() && !NEEDS_PROCESS.test(args[0]!))
    // The coverage of the built program is counted only in processes of its own.
    const spawns = this.#options.spawnsCommands || process.env.DPS_TEST_COVERAGE !== undefined
    const { ownProcess = spawns || !isCheap } = options
    const argv = [...args, '--data-dir', this.dataDir]
    const isHere = this.running && !ownProcess && prefix.length === 0 && !env && !cwd
    return isHere ? runHere(argv, options) : runCli(argv, { ...options, prefix })
  }

  /** As `run`, but a non-zero exit is a failure of the test that shows both sides' stderr. */
  async ok(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    const result = await this.run(args, options)
    if (result.code !== 0) {
      throw new Error(
        `dps-node ${args.join(' ')}: exit ${result.code}\n${result.stdout.slice(-2_000)}${result.stderr}\n${this.#log.slice(-4_000)}`,
      )
    }
    return result
  }

  /** Sends the signal and resolves with the exit code (-1: ended by the signal). */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<number> {
    const child = this.#process()
    if (!this.running) return child.exitCode ?? -1
    const ended = once(child, 'exit')
    child.kill(signal)
    const timer = setTimeout(() => child.kill('SIGKILL'), EXIT_TIMEOUT_MS)
    await ended
    clearTimeout(timer)
    return child.exitCode ?? -1
  }

  /** A clean stop. @throws when the node does not end by itself with exit code 0. */
  async stop(): Promise<void> {
    const code = await this.kill('SIGTERM')
    if (code !== 0) throw new Error(`the node ended with ${code}\n${this.#log.slice(-4_000)}`)
  }

  /** Starts again on the same data directory; stops first when it runs. */
  async restart(): Promise<void> {
    if (this.running) await this.stop()
    await this.start()
  }

  /** See {@link rssAnon}. */
  rss(): number {
    return rssAnon(this.pid)
  }

  /** Resolves when the node is connected to every one of these peers. */
  async connectedTo(...others: TestNode[]): Promise<void> {
    await eventually(`${this.peerId} connected to ${others.length} peers`, async () => {
      const { stdout } = await this.ok(['swarm', 'peers'], { ownProcess: false })
      return others.every((other) => stdout.includes(other.peerId))
    })
  }
}

/** Anonymous resident memory of a process in bytes (`RssAnon`); Linux only, else 0. */
export function rssAnon(pid: number): number {
  if (process.platform !== 'linux') return 0
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) * 1024
}

/** A started node on free ports; see {@link SpawnOptions}. */
export async function spawnNode(options: SpawnOptions = {}): Promise<TestNode> {
  const node = new TestNode(options, options.dataDir ?? tempDir('dps-node-'))
  nodes.add(node)
  cleanUp(() => void nodes.delete(node))
  await node.start()
  return node
}

/** The nodes of the current test and of its file. */
const nodes = new Set<TestNode>()

/** The ends of the logs of all nodes, to find out why a test has failed. */
export function nodeLogs(): string[] {
  return [...nodes].map(({ peerId, log }) => `log of ${peerId}:\n${log.slice(-PRINTED_LOG_BYTES)}`)
}

/**
 * Kills a process. While coverage is measured, it may end by itself, because a killed process
 * writes no report.
 */
async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const ended = once(child, 'exit')
  child.kill(process.env.DPS_TEST_COVERAGE ? 'SIGTERM' : 'SIGKILL')
  const timer = setTimeout(() => child.kill('SIGKILL'), EXIT_TIMEOUT_MS)
  await ended
  clearTimeout(timer)
}
