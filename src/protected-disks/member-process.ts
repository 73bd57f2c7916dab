/** Supervises the process of one disk member. */
import type { ChildProcess } from 'node:child_process'
import { DpsError, type ErrorCode, toDpsError } from '../base/index.js'
import { ApiClient } from '../client/index.js'
import type { Log } from '../observability/index.js'

/**
 * IPC message from a member's process to its host, which reports that the member is ready or busy,
 * or why it is exiting.
 */
export type MemberMessage =
  | {
      ready: {
        peerId: string
        addrs: string[]
        api: { url: string; token: string }
        drives: string[]
      }
    }
  /** The member is still starting, and has read or written its disk since the last message. */
  | { isBusy: true }
  | { failure: { code: ErrorCode; message: string; hint?: string | undefined } }

export interface RunningMember {
  peerId: string
  /** The member's multiaddrs, including its peer id. */
  addrs: readonly string[]
  /** The physical drives that back the member's folder. Empty if they are unknown. */
  drives: readonly string[]
  client: ApiClient
}

export interface MemberProcessComponents {
  /**
   * Starts the process with an IPC channel and sends it its settings. The process stops when the
   * channel closes.
   */
  spawn(): ChildProcess
  /** Called when the member has become ready or has exited. */
  onChange(): void
  log: Log
}

const RETRY_MS_MIN = 1_000
/**
 * Maximum delay between restarts, in milliseconds. It limits how often a process is spawned for a
 * disk that remains missing.
 */
const RETRY_MS_MAX = 30_000
/**
 * Grace period, in milliseconds, after which a stopping process is killed. A process that is
 * blocked on disk I/O may not exit even then.
 */
const STOP_MS = 20_000

/**
 * Runs the process of one disk member, and restarts it with exponential backoff whenever it exits.
 */
export class MemberProcess {
  /** Connection details of the member while it is running, otherwise undefined. */
  running: RunningMember | undefined
  /**
   * Reason why the last process exited. Undefined during the first start and while the member is
   * running.
   */
  failure: DpsError | undefined
  /** Monotonic time at which the last process was started. */
  startedMs = 0
  /** Monotonic time at which the process was started, or last showed progress in starting. */
  activeMs = 0
  readonly #components: MemberProcessComponents
  readonly #restarts: boolean
  #child: ChildProcess | undefined
  #timer: NodeJS.Timeout | undefined
  #retryMs = RETRY_MS_MIN
  #isStopped = false

  constructor(components: MemberProcessComponents, { restarts = true } = {}) {
    this.#components = components
    this.#restarts = restarts
  }

  /**
   * Starts the process unless one already exists. Unless `restarts` is off, it is restarted
   * whenever it exits, until {@link stop} is called.
   */
  start(): void {
    if (this.#child !== undefined || this.#isStopped) return
    clearTimeout(this.#timer)
    const { spawn, onChange, log } = this.#components
    const child = spawn()
    const startedMs = performance.now()
    this.#child = child
    this.startedMs = startedMs
    this.activeMs = startedMs
    let reported: DpsError | undefined
    child.on('message', (message: MemberMessage) => {
      this.activeMs = performance.now()
      if ('isBusy' in message) return
      if ('failure' in message) {
        const { code, message: text, hint } = message.failure
        reported = new DpsError(code, text, { ...(hint !== undefined && { hint }) })
        return
      }
      const { api, ...member } = message.ready
      this.running = { ...member, client: new ApiClient(api) }
      this.failure = undefined
      onChange()
    })
    const ended = (failure: DpsError) => {
      if (this.#child !== child) return
      this.#child = undefined
      this.running?.client.close()
      this.running = undefined
      if (this.#isStopped) return
      if (failure.message !== this.failure?.message)
        log.error({ err: failure }, 'a disk has stopped working')
      this.failure = failure
      if (performance.now() - startedMs > RETRY_MS_MAX) this.#retryMs = RETRY_MS_MIN
      if (this.#restarts) this.#timer = setTimeout(() => this.start(), this.#retryMs)
      this.#retryMs = Math.min(RETRY_MS_MAX, 2 * this.#retryMs)
      onChange()
    }
    child.on('error', (error) => child.pid === undefined && ended(toDpsError(error)))
    child.on('exit', (code, signal) =>
      ended(reported ?? new DpsError('UNAVAILABLE', `its process exited with ${signal ?? code}`)),
    )
  }

  /** True from the start of a process until it is ready or has exited. */
  get isStarting(): boolean {
    return this.#child !== undefined && this.running === undefined
  }

  /** Skips the delay before the next restart, if one is pending. */
  retryNow(): void {
    if (this.#restarts) this.start()
  }

  /** Stops the process permanently, and reports `failure` as the reason. */
  reject(failure: DpsError): Promise<void> {
    this.failure = failure
    return this.stop()
  }

  /** Stops the process. Resolves when it has exited, or has been killed after `timeoutMs`. */
  async stop(timeoutMs = STOP_MS): Promise<void> {
    this.#isStopped = true
    clearTimeout(this.#timer)
    const child = this.#child
    if (child === undefined) return
    await new Promise<void>((resolve) => {
      const timer = setTimeout(() => {
        child.kill('SIGKILL')
        resolve()
      }, timeoutMs)
      child.once('exit', () => {
        clearTimeout(timer)
        resolve()
      })
      if (child.connected) child.disconnect()
    })
  }
}
