/**
 * An abstraction over the process's streams, environment and signals, so that tests can supply
 * their own.
 */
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
  /** The command that the user typed to start this program, for example `npx dps-node`. */
  program: string
  /** Registers `listener` for termination signals. Returns a function that unregisters it. */
  onSignal(listener: (signal: NodeJS.Signals) => void): () => void
  /** Exits the process immediately. Called when a second signal arrives. */
  exit(code: number): void
  /**
   * Restarts the process with memory options; see {@link applyRuntimeOptions}. Absent if the
   * command shares its process with other code.
   */
  applyRuntimeOptions?(options: RuntimeOptions, signal: AbortSignal): Promise<boolean>
  /** Checks whether this machine is a laptop. */
  hasBattery(): Promise<boolean>
}

/**
 * The signals that ask the process to stop. Windows has no SIGTERM; it sends SIGHUP when the
 * console window is closed, and SIGBREAK for Ctrl+Break.
 */
const STOP_SIGNALS =
  process.platform === 'win32' ? ['SIGINT', 'SIGHUP', 'SIGBREAK'] : ['SIGINT', 'SIGTERM']

/** Returns the {@link Io} of the real process. */
export function processIo(): Io {
  const launchEnv = { ...process.env }
  // Node.js resets the SIGHUP handling set by `nohup`. Ignore the signal if no output goes to a
  // terminal, which is the case under `nohup`.
  if (process.platform !== 'win32' && !process.stdout.isTTY && !process.stderr.isTTY)
    process.on('SIGHUP', () => {})
  return {
    // Create stdin lazily, because that is slow and most commands read no input.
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
      const listener = isStartedByNpm(process.env) ? withoutDuplicateSignals(given) : given
      for (const signal of STOP_SIGNALS) process.on(signal, listener)
      return () => {
        for (const signal of STOP_SIGNALS) process.off(signal, listener)
      }
    },
    exit: exitProcess,
  }
}

/**
 * Time window, in milliseconds, in which a second signal is assumed to be a duplicate forwarded by
 * npm.
 */
const ECHO_MS = 1000

/**
 * Wraps a signal listener so that it ignores duplicates. Ctrl-C reaches both this process and npm,
 * which forwards it, and a second signal would force an unclean shutdown.
 */
export function withoutDuplicateSignals(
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

/** The error codes that mean the reading end of a pipe has been closed. */
const READER_GONE_CODES = ['EPIPE', 'ECONNRESET', 'EOF', 'ERR_STREAM_DESTROYED']

/**
 * An output stream that may close early. After an error, `closed` is true and further output is
 * discarded. A reader that has exited (`dps-node ls | head`) is not a failure. Any other error,
 * such as a full disk with `> file`, is stored in {@link failure}.
 */
export class Output {
  closed = false
  failure: DpsError | undefined
  /**
   * Whether a write error fails the command. If false, the output is discarded and the command
   * continues, unless the reader has closed the pipe.
   */
  isEssential = true
  readonly #stream: OutStream
  #wake: (() => void) | undefined

  /**
   * Wraps a stream and watches it for errors.
   *
   * @param onClosed called once after an error. It receives the failure, or nothing if the reader
   *   closed the pipe
   */
  constructor(stream: OutStream, onClosed: (failure?: DpsError) => void = () => {}) {
    this.#stream = stream
    // This listener is never removed, because an unhandled stream error would crash the process
    // with a stack trace.
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (this.closed) return
      this.closed = true
      if (!READER_GONE_CODES.includes(error.code ?? '')) {
        if (!this.isEssential) return this.#wake?.()
        const { code, message } = toDpsError(error)
        const what = `cannot write the output: ${message}`
        this.failure = new DpsError(code, what, { cause: error, exitCode: 1 })
      }
      onClosed(this.failure)
      this.#wake?.()
    })
  }

  /** Whether the stream is a terminal. */
  get isTTY(): boolean {
    return this.#stream.isTTY === true
  }

  /** The terminal's width in characters, or 80 if it is unknown. */
  get columns(): number {
    // Some terminals report a width of 0.
    return this.#stream.columns || 80
  }

  /**
   * Writes without waiting for the stream to drain. Use it only for small amounts, which the stream
   * buffers.
   */
  write(data: string | Uint8Array): void {
    if (!this.closed) this.#stream.write(data)
  }

  /** Writes text followed by a newline, without waiting for the stream to drain. */
  line(text: string): void {
    this.write(`${text}\n`)
  }

  /**
   * Writes with backpressure: if the stream's buffer is full, waits until it drains or the stream
   * closes.
   */
  async writeWithBackpressure(data: string | Uint8Array): Promise<void> {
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

  /** Waits until all buffered output has been written, or the stream has closed. */
  async flush(): Promise<void> {
    if (this.closed) return
    await new Promise<void>((resolve) => {
      this.#wake = resolve
      this.#stream.write('', () => resolve())
    })
    this.#wake = undefined
  }
}
