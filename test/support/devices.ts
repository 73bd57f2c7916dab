/**
 * Real devices in real processes.
 *
 * @example
 * const laptop = await pairDevice(node, { name: 'laptop' })
 * await laptop.ok(['ls'])
 * await laptop.start()
 */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import {
  BIN,
  type RunOptions,
  type RunResult,
  runCli,
  spawnCli,
  type TestNode,
} from './processes.js'
import { eventually, tempDir } from './temp.js'

export interface PairOptions extends Pick<RunOptions, 'prefix' | 'env' | 'bin'> {
  /** @default laptop */
  name?: string
  /** Further flags of `device invite`. */
  invite?: readonly string[]
  /** @default a new one */
  dataDir?: string
}

export class TestDevice {
  readonly dataDir: string
  /** What its processes have written to stderr. */
  log = ''
  readonly #options: Pick<RunOptions, 'prefix' | 'env' | 'bin'>
  #child: ChildProcess | undefined

  constructor(dataDir: string, options: Pick<RunOptions, 'prefix' | 'env' | 'bin'> = {}) {
    this.dataDir = dataDir
    this.#options = options
  }

  get pid(): number {
    return this.#child!.pid!
  }

  get running(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null
  }

  /** Runs `dps-node start`, and resolves when it is ready. */
  async start(flags: readonly string[] = []): Promise<void> {
    const child = spawnCli(['start', '--json', '--data-dir', this.dataDir, ...flags], this.#options)
    this.#child = child
    let printed = ''
    child.stdout!.on('data', (bytes) => {
      printed += bytes
    })
    child.stderr!.on('data', (bytes) => {
      this.log += bytes
    })
    await eventually('the device is ready', () => printed.includes('"ready"') || !this.running)
    if (!this.running) throw new Error(`the device has ended:\n${this.log}`)
  }

  /** Sends the signal and resolves with the exit code (-1: ended by the signal). */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<number> {
    const child = this.#child!
    if (this.running) await Promise.all([once(child, 'exit'), child.kill(signal)])
    return child.exitCode ?? -1
  }

  run(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    return runCli([...args, '--data-dir', this.dataDir], { ...this.#options, ...options })
  }

  /** As `run`, but a non-zero exit is a failure of the test. */
  async ok(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    const result = await this.run(args, options)
    if (result.code === 0) return result
    const logs = `${result.stderr}\n${this.log.slice(-4_000)}`
    throw new Error(`dps-node ${args.join(' ')}: exit ${result.code}\n${logs}`)
  }
}

/** Returns a code for a device. */
export async function inviteDevice(node: TestNode, flags: readonly string[] = []): Promise<string> {
  // This program refuses to create credentials on the node of an earlier release.
  const installed = node.bin === BIN ? {} : { bin: node.bin, ownProcess: true }
  return JSON.parse((await node.ok(['device', 'invite', '--json', ...flags], installed)).stdout)
    .code
}

/**
 * Returns a device that has joined, and doesn't run yet. If the node restarts, it needs a fixed
 * port to be found again: see `freePort`.
 */
export async function pairDevice(node: TestNode, options: PairOptions = {}): Promise<TestDevice> {
  const { name = 'laptop', invite = [], dataDir = tempDir('dps-device-'), ...rest } = options
  const device = new TestDevice(dataDir, rest)
  await device.ok(['device', 'join', await inviteDevice(node, ['--name', name, ...invite])])
  return device
}
