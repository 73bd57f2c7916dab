/**
 * Runs the program under test. Unlike `support/processes.ts`, this works outside vitest, accepts
 * any executable, and treats a failed start as a result.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ApiClient } from '../../src/client/index.js'

const BIN = fileURLToPath(new URL('../../bin/dps-node.cjs', import.meta.url))
const PATH = resolve(process.env.DPS || BIN)
const PROGRAM = /\.[cm]?js$/.test(PATH) ? [process.execPath, PATH] : [PATH]

/** A start, a stop or a command that takes longer than this is considered to hang. */
const HANG_MS = 90_000

export interface Exit {
  /** The exit code, or the name of the signal. */
  status: number | string
  stdout: string
  stderr: string
}

export interface Health {
  ok: boolean
  problems: { serviceId: string; message: string; hint: string }[]
}

const children = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
})

/**
 * A node whose data directory is `<folder>/<name>`. Its stderr is appended to
 * `<folder>/<name>.log`.
 */
export class NodeProcess {
  readonly name: string
  readonly dataDir: string
  readonly port: number
  peerId = ''
  url = ''
  token = ''
  /** Set when the last process has ended. */
  exit: Exit | undefined
  readonly #folder: string
  #client: ApiClient | undefined
  #child: ChildProcess | undefined
  #ended: Promise<Exit> | undefined

  constructor(folder: string, name: string, port: number) {
    this.#folder = folder
    this.name = name
    this.dataDir = join(folder, name)
    this.port = port
  }

  get isRunning(): boolean {
    return this.#child !== undefined && this.exit === undefined
  }

  get client(): ApiClient {
    this.#client ??= new ApiClient({ url: this.url, token: this.token })
    return this.#client
  }

  /** Returns false if the process has ended before it was ready. {@link exit} then says why. */
  async start(flags: readonly string[] = [], env: NodeJS.ProcessEnv = {}): Promise<boolean> {
    const args = ['start', '--json', '--log-format', 'json', '--name', this.name, ...flags]
    const { child, ended } = this.#spawn([...PROGRAM, ...args], env)
    this.#child = child
    this.exit = undefined
    this.#ended = ended.then((exit) => {
      void this.#client?.close().catch(() => {})
      this.#client = undefined
      this.exit = exit
      return exit
    })
    const ready = new Promise<string>((found) => {
      let text = ''
      child.stdout!.on('data', (bytes) => {
        text += bytes
        const line = /^.*"event":"ready".*\n/m.exec(text)
        if (line) found(line[0])
      })
    })
    const line = await unlessHanging(child, Promise.race([ready, this.#ended]))
    if (typeof line !== 'string') return false
    const { api, peerId } = JSON.parse(line)
    this.url = api
    this.peerId = peerId
    try {
      this.token = JSON.parse(readFileSync(join(this.dataDir, 'api.json'), 'utf8')).token
    } catch {
      // A node removes this file when it stops, which it may do right after its start.
      await unlessHanging(child, this.#ended)
      return false
    }
    return true
  }

  /** Sends the signal and waits until the process has ended. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<Exit | undefined> {
    if (!this.isRunning) return this.exit
    this.#child!.kill(signal)
    return unlessHanging(this.#child!, this.#ended!)
  }

  /** Runs the program with these arguments on this node's data directory. */
  run(...args: string[]): Promise<Exit> {
    const { child, ended } = this.#spawn([...PROGRAM, ...args])
    return unlessHanging(child, ended)
  }

  /**
   * Runs a command line as if it were pasted into a shell in which `dps-node` is the program under
   * test.
   */
  paste(line: string): Promise<Exit> {
    const script = line.replace(/^dps-node\b/, 'exec "$@"')
    const { child, ended } = this.#spawn(['/bin/sh', '-c', script, 'sh', ...PROGRAM])
    return unlessHanging(child, ended)
  }

  /** Sends an HTTP request, by default as the owner of the node. */
  fetch(path: string, init: RequestInit = {}, token = this.token): Promise<Response> {
    const headers = { authorization: `Bearer ${token}` }
    return fetch(this.url + path, { headers, signal: AbortSignal.timeout(HANG_MS), ...init })
  }

  async health(): Promise<Health> {
    const { ok, problems = [] } = (await (await this.fetch('/health')).json()) as Health
    return { ok, problems }
  }

  #spawn([command, ...args]: string[], env: NodeJS.ProcessEnv = {}) {
    const child = spawn(command!, args, {
      // The location of the vault is relative to this folder: see `VAULT_LOCATION`.
      cwd: this.#folder,
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {
        PATH: process.env.PATH,
        TMPDIR: process.env.TMPDIR,
        HOME: process.env.HOME,
        NO_COLOR: '1',
        DPS_COMMAND: 'dps-node',
        DPS_PATH: this.dataDir,
        DPS_API_LISTEN: '127.0.0.1:0',
        DPS_NETWORK_LISTEN: `/ip4/127.0.0.1/tcp/${this.port}`,
        DPS_NETWORK_MDNS: 'false',
        // Otherwise a template that is reused an hour later would be sealed and backed up during
        // the trial.
        DPS_HISTORY_INTERVAL: 'never',
        ...env,
      },
    })
    children.add(child)
    const output = { stdout: '', stderr: '' }
    child.stdout.on('data', (bytes) => (output.stdout += bytes))
    child.stderr.on('data', (bytes) => (output.stderr += bytes))
    const ended = once(child, 'close').then(([code, signal]): Exit => {
      children.delete(child)
      const status = code ?? signal
      const entry = `$ ${args.join(' ')}\n${output.stderr}${output.stdout}(ended with ${status})\n`
      appendFileSync(`${this.dataDir}.log`, entry)
      return { status, ...output }
    })
    return { child, ended }
  }
}

/**
 * Waits for a promise that settles at the latest when the child ends, and kills the child if that
 * takes too long.
 */
async function unlessHanging<T>(child: ChildProcess, promise: Promise<T>): Promise<T> {
  let hangs = false
  const timer = setTimeout(() => {
    hangs = true
    child.kill('SIGKILL')
  }, HANG_MS)
  const result = await promise.finally(() => clearTimeout(timer))
  if (hangs) throw new Error(`the program hangs: ${child.spawnargs.slice(1).join(' ')}`)
  return result
}

/**
 * All copies of a template have the same peer ids, so a member must never reach a node of another
 * trial at an address that it remembers. Templates and trials therefore use separate ranges, below
 * those of the other tests, and a process takes the ports of a range in turn.
 */
const PORTS = { template: { from: 5_000, count: 1_000 }, trial: { from: 6_000, count: 6_000 } }
let portsTaken = randomInt(PORTS.trial.count)

/** Creates the nodes `n0`, `n1` and so on, without starting them. */
export async function nodesIn(
  folder: string,
  count: number,
  use: keyof typeof PORTS,
): Promise<NodeProcess[]> {
  const nodes: NodeProcess[] = []
  while (nodes.length < count) {
    const port = PORTS[use].from + (portsTaken++ % PORTS[use].count)
    const server = createServer().listen(port, '127.0.0.1')
    if (!(await once(server, 'listening').catch(() => undefined))) continue
    await once(server.close(), 'close')
    nodes.push(new NodeProcess(folder, `n${nodes.length}`, port))
  }
  return nodes
}

export async function toArray<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}
