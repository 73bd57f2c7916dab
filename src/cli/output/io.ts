/** The streams, environment and signals of the process. Tests pass their own. */
import type { Readable, Writable } from 'node:stream'
import { DpsError, isSingleExecutable, toDpsError } from '../../base/index.js'
import { calledAs, isStartedByNpm } from './called-as.js'
import { exitProcess } from './exit.js'
import { applyRuntimeOptions, type RuntimeOptions } from './runtime-options.js'

export type OutStream = Writable & { isTTY?: boolean; columns?: number }

export interface Io {
  stdin: Readable & { isTTY?: boolean }
  stdout: OutStream
  stderr: OutStream
  env: Readonly<Record<string, string | undefined>>
  cwd: string
  /** The words with which the user has called this program, for example `npx dps-node`. */
  program: string
  /** Calls `listener` on each signal that asks the process to end. The returned function removes it. */
  onSignal(listener: (signal: NodeJS.Signals) => void): () => void
  /** Ends the process at once, after the second signal. */
  exit(code: number): void
  /** See {@link applyRuntimeOptions}. Absent if the command doesn't have the process to itself. */
  applyRuntimeOptions?(options: RuntimeOptions, signal: AbortSignal): Promise<boolean>
  /** Whether this machine is a laptop. */
  hasBattery(): Promise<boolean>
}

/** Windows has no SIGTERM. It sends SIGHUP when the console window is closed, and SIGBREAK for Ctrl+Break. */
const STOP_SIGNALS =
  process.platform === 'win32' ? ['SIGINT', 'SIGHUP', 'SIGBREAK'] : ['SIGINT', 'SIGTERM']

export function processIo(): Io {
  const launchEnv = { ...process.env }
  // Node.js undoes `nohup`, which also directs all output away from the terminal.
  if (process.platform !== 'win32' && !process.stdout.isTTY && !process.stderr.isTTY)
    process.on('SIGHUP', () => {})
  return {
    // Most commands read no input, and the stream takes a while to create.
    get stdin() {
      return process.stdin
    },
    stdout: process.stdout,
    stderr: process.stderr,
    env: process.env,
    cwd: process.cwd(),
    program: calledAs({
      script: process.argv[1]!,
      typed: isSingleExecutable() ? process.argv0 : undefined,
      cwd: process.cwd(),
      env: process.env,
    }),
    applyRuntimeOptions: (options, signal) => applyRuntimeOptions(launchEnv, options, signal),
    hasBattery: async () => (await import('./battery.js')).hasBattery(),
    onSignal(given) {
      const listener = isStartedByNpm(process.env) ? withoutEchoes(given) : given
      for (const signal of STOP_SIGNALS) process.on(signal, listener)
      return () => {
        for (const signal of STOP_SIGNALS) process.off(signal, listener)
      }
    },
    exit: exitProcess,
  }
}

/** A signal that follows another one within this time is taken for npm's copy of it. */
const ECHO_MS = 1000

/** Ctrl-C reaches both this process and npm, which passes it on. A second signal would end the node uncleanly. */
export function withoutEchoes(
  listener: (signal: NodeJS.Signals) => void,
  nowMs = () => performance.now(),
): (signal: NodeJS.Signals) => void {
  let lastMs = Number.NEGATIVE_INFINITY
  return (signal) => {
    if (nowMs() - lastMs < ECHO_MS) return
    lastMs = nowMs()
    listener(signal)
  }
}

/** Error codes of a pipe that nobody reads any more. */
const READER_GONE_CODES = ['EPIPE', 'ECONNRESET', 'EOF', 'ERR_STREAM_DESTROYED']

/**
 * An output stream that can end early. After an error, `closed` is true and further output is dropped.
 * If the reader has ended (`dps-node ls | head`), that is no failure. Any other error, for example a full disk
 * behind `> file`, is in {@link failure}.
 */
export class Output {
  closed = false
  failure: DpsError | undefined
  /** If false, an error other than the end of the reader only drops the output, and the command goes on. */
  isEssential = true
  readonly #stream: OutStream
  #wake: (() => void) | undefined

  /** @param onClosed called once after an error, with the failure unless the reader has ended */
  constructor(stream: OutStream, onClosed: (failure?: DpsError) => void = () => {}) {
    this.#stream = stream
    // Never removed, because an error without a listener would end the process with a stack trace.
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (this.closed) return
      this.closed = true
      if (!READER_GONE_CODES.includes(error.code ?? '')) {
        if (!this.isEssential) return this.#wake?.()
        const { code, message } = toDpsError(error)
        const what = `the output cannot be written: ${message}`
        this.failure = new DpsError(code, what, { cause: error, exitCode: 1 })
      }
      onClosed(this.failure)
      this.#wake?.()
    })
  }

  get isTTY(): boolean {
    return this.#stream.isTTY === true
  }

  get columns(): number {
    // Some terminals report a width of 0.
    return this.#stream.columns || 80
  }

  /** Doesn't wait. For small amounts, which the stream buffers. */
  write(data: string | Uint8Array): void {
    if (!this.closed) this.#stream.write(data)
  }

  line(text: string): void {
    this.write(`${text}\n`)
  }

  /** Writes, then waits until the stream accepts more. */
  async writeSlowly(data: string | Uint8Array): Promise<void> {
    if (this.closed || this.#stream.write(data)) return
    await new Promise<void>((resolve) => {
      const done = () => {
        this.#stream.off('drain', done)
        this.#wake = undefined
        resolve()
      }
      this.#wake = done
      this.#stream.once('drain', done)
    })
  }

  /** Resolves when all output is written, or the stream is closed. */
  async flush(): Promise<void> {
    if (this.closed) return
    await new Promise<void>((resolve) => {
      this.#wake = resolve
      this.#stream.write('', () => resolve())
    })
    this.#wake = undefined
  }
}
