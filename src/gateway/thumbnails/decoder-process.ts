/**
 * The child process in which libraries parse pictures and videos. It starts with the first job, has limits on time and
 * memory, and exits when it is idle. A thread would not do: the node would keep about 90 MB after it had ended.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  type AbortOptions,
  asNodeFlags,
  childController,
  DpsError,
  raceSignal,
} from '../../base/index.js'
import { preferForOomKill, watchMemory } from './decoder-memory.js'
import type { DecoderJob, DecoderRequest, DecoderResponse } from './decoder-protocol.js'
import { type MediaFile, readRange } from './media-file.js'

/** The process ends after this time without work. Starting it again takes about a second. */
const IDLE_MS = 10_000
/** WebAssembly never returns memory, so a process that has grown beyond this is replaced after its job. */
export const KEPT_BYTES_MAX = 280 * 2 ** 20

export interface DecoderRunOptions extends AbortOptions {
  /** The process is killed if it uses more memory than this. */
  memoryBytes: number
  /** The file from which the job may request ranges. */
  file?: MediaFile
}

export class DecoderProcess {
  readonly #script: string
  readonly #timeoutMs: number
  #child: ChildProcess | undefined
  #idle: NodeJS.Timeout | undefined

  /**
   * @param script the built file of `decoder/main.ts`
   * @param timeoutMs the time limit of one job
   */
  constructor(script: string, timeoutMs: number) {
    this.#script = script
    this.#timeoutMs = timeoutMs
  }

  /** Whether the next job would reuse a process. */
  get isRunning(): boolean {
    return this.#child?.connected === true
  }

  /**
   * Runs one job. Calls must not overlap.
   *
   * @returns the result, which is empty if the file is damaged; undefined if the job exceeded a limit or crashed
   * @throws UNAVAILABLE if the process can't be started, or the file can't be read in time
   */
  async run(job: DecoderJob, options: DecoderRunOptions): Promise<Uint8Array | undefined> {
    clearTimeout(this.#idle)
    const child = this.isRunning ? this.#child! : await this.#start()
    const running = childController(options.signal)
    const giveUp = () => running.abort(new DpsError('UNAVAILABLE', 'the file cannot be read now'))
    const timeout = setTimeout(giveUp, this.#timeoutMs)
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
      clearTimeout(timeout)
      stopWatching()
      child.off('disconnect', giveUp)
      running.dispose()
      if (isReusable) this.#idle = setTimeout(() => void this.end(), IDLE_MS).unref()
      else await this.end()
    }
  }

  /** Kills the process, and resolves when its memory is free. The next job starts a new one. */
  async end(): Promise<void> {
    clearTimeout(this.#idle)
    const child = this.#child
    this.#child = undefined
    if (child?.kill('SIGKILL')) await new Promise((resolve) => child.once('exit', resolve))
  }

  /** Sends the job and serves its reads. Returns undefined if the signal aborts while the decoder is working. */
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
    await this.end()
    const child = spawn(process.execPath, [...asNodeFlags(), this.#script], {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      serialization: 'advanced',
      // The node's own environment may contain keys.
      env: {
        NODE_OPTIONS: '--max-old-space-size=96',
        LD_LIBRARY_PATH: process.env.LD_LIBRARY_PATH,
      },
      windowsHide: true,
    })
    // A message to a process that has exited causes an error, which would end the node if nobody listened.
    child.on('error', () => {})
    await once(child, 'spawn').catch((cause) => {
      throw new DpsError('UNAVAILABLE', 'the decoder for pictures cannot be started', { cause })
    })
    preferForOomKill(child.pid!)
    this.#child = child
    return child
  }
}
