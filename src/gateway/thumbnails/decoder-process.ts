/**
 * Manages the child process in which libraries parse images and videos. The process is started for
 * the first job, has time and memory limits, and is terminated when idle. A worker thread is not an
 * option, because the node would retain about 90 MB after the thread had exited.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { type AbortOptions, asNodeFlags, Deadline, DpsError, raceSignal } from '../../base/index.js'
import { preferForOomKill, watchMemory } from './decoder-memory.js'
import type { DecoderJob, DecoderRequest, DecoderResponse } from './decoder-protocol.js'
import { type MediaFile, readRange } from './media-file.js'

/** Idle time after which the process is terminated. Restarting it takes about a second. */
const IDLE_MS = 10_000
/**
 * Maximum resident memory, in bytes, at which a decoder process is still reused for another job.
 * WebAssembly never releases memory, so a larger process is replaced.
 */
export const KEPT_BYTES_MAX = 280 * 2 ** 20

export interface DecoderRunOptions extends AbortOptions {
  /** Memory limit, in bytes. The process is killed if it exceeds the limit. */
  memoryBytes: number
  /** The file from which the job may request byte ranges. */
  file?: MediaFile
}

/** Runs decoder jobs one at a time in a child process, which it starts on demand and reuses. */
export class DecoderProcess {
  readonly #script: string
  readonly #timeoutMs: number
  #child: ChildProcess | undefined
  #idle: NodeJS.Timeout | undefined

  /**
   * Configures the process without starting it.
   * @param script the path of the script built from `decoder/main.ts`
   * @param timeoutMs the time limit for each job
   */
  constructor(script: string, timeoutMs: number) {
    this.#script = script
    this.#timeoutMs = timeoutMs
  }

  /** Whether the process is running, so that the next job would reuse it. */
  get isRunning(): boolean {
    return this.#child?.connected === true
  }

  /**
   * Runs one job. Calls must not overlap.
   *
   * @returns the result, which is empty if the file is corrupt, or undefined if the job exceeded a
   *   limit or crashed
   * @throws UNAVAILABLE if the process can't be started, or the file can't be read in time
   */
  async run(job: DecoderJob, options: DecoderRunOptions): Promise<Uint8Array | undefined> {
    clearTimeout(this.#idle)
    const child = this.isRunning ? this.#child! : await this.#start()
    const errorOf = () => new DpsError('UNAVAILABLE', 'the file cannot be read right now')
    const running = new Deadline(this.#timeoutMs, { signal: options.signal, errorOf })
    const giveUp = () => running.expire()
    const stopWatching = watchMemory(child.pid!, options.memoryBytes, giveUp)
    child.once('disconnect', giveUp)
    let isReusable = false
    try {
      const result = await this.#converse(child, job, options.file, running.signal)
      options.signal?.throwIfAborted()
      isReusable =
        result !== undefined &&
        result.residentBytes <= Math.min(KEPT_BYTES_MAX, options.memoryBytes)
      return result?.bytes
    } finally {
      running.clear()
      stopWatching()
      child.off('disconnect', giveUp)
      if (isReusable) this.#idle = setTimeout(() => void this.kill(), IDLE_MS).unref()
      else await this.kill()
    }
  }

  /**
   * Kills the process and waits until it has exited and released its memory. The next job starts a
   * new process.
   */
  async kill(): Promise<void> {
    clearTimeout(this.#idle)
    const child = this.#child
    this.#child = undefined
    if (child?.kill('SIGKILL')) await new Promise((resolve) => child.once('exit', resolve))
  }

  /**
   * Sends a job to the process and serves its read requests. Returns undefined if the signal aborts
   * while the decoder is working.
   */
  async #converse(
    child: ChildProcess,
    job: DecoderJob,
    file: MediaFile | undefined,
    signal: AbortSignal,
  ) {
    const send = (request: DecoderRequest) => child.send(request)
    send({ type: 'job', job, timeoutMs: this.#timeoutMs })
    for (;;) {
      const received = await once(child, 'message', { signal }).catch(() => undefined)
      const response: DecoderResponse | undefined = received?.[0]
      if (response?.type !== 'read') return response
      if (file === undefined) return undefined
      const bytes = await raceSignal(readRange(file, { ...response.range, signal }), signal)
      send({ type: 'range', bytes })
    }
  }

  async #start(): Promise<ChildProcess> {
    await this.kill()
    const child = spawn(process.execPath, [...asNodeFlags(), this.#script], {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      serialization: 'advanced',
      // The node's own environment is not inherited, because it may contain secrets.
      env: {
        NODE_OPTIONS: '--max-old-space-size=96',
        LD_LIBRARY_PATH: process.env.LD_LIBRARY_PATH,
      },
      windowsHide: true,
    })
    // Sending a message to a process that has exited emits an error, which would crash the node if
    // there were no listener.
    child.on('error', () => {})
    await once(child, 'spawn').catch((cause) => {
      throw new DpsError('UNAVAILABLE', 'cannot start the image decoder', { cause })
    })
    preferForOomKill(child.pid!)
    this.#child = child
    return child
  }
}
