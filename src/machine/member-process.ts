/** Keeps the process of one disk member running. */
import type { ChildProcess } from 'node:child_process'
import { DpsError, type ErrorCode, toDpsError } from '../base/index.js'
import { ApiClient } from '../client/index.js'
import type { Log } from '../observability/index.js'

/** What a member's process sends to its host: either that it has started, or why it ends. */
export type MemberMessage =
  | {
      ready: {
        peerId: string
        addrs: string[]
        api: { url: string; token: string }
        drives: string[]
      }
    }
  | { failure: { code: ErrorCode; message: string; hint?: string | undefined } }

export interface RunningMember {
  peerId: string
  /** Multiaddrs with the peer id. */
  addrs: readonly string[]
  /** The physical drives below its folder. Empty if they are not known. */
  drives: readonly string[]
  client: ApiClient
}

export interface MemberProcessComponents {
  /** Starts the process with an IPC channel, and sends it its settings. It stops when the channel is closed. */
  spawn(): ChildProcess
  /** Called when the member has started, or has ended. */
  onChange(): void
  log: Log
}

const RETRY_MS_MIN = 1_000
/** Each attempt starts a process, so a disk that stays away is not tried more often. */
const RETRY_MS_MAX = 30_000
/** A process that takes longer to stop is killed. One that hangs on its disk may not end even then. */
const STOP_MS = 20_000

export class MemberProcess {
  /** Set while the member runs. */
  running: RunningMember | undefined
  /** Why the last process has ended. Undefined while the first one starts, and while one runs. */
  failure: DpsError | undefined
  readonly #components: MemberProcessComponents
  #child: ChildProcess | undefined
  #timer: NodeJS.Timeout | undefined
  #retryMs = RETRY_MS_MIN
  #isStopped = false

  constructor(components: MemberProcessComponents) {
    this.#components = components
  }

  /** Starts a process now, unless one exists. A process that ends is started again until {@link stop}. */
  start(): void {
    if (this.#child !== undefined || this.#isStopped) return
    clearTimeout(this.#timer)
    const { spawn, onChange, log } = this.#components
    const child = spawn()
    const startedMs = performance.now()
    this.#child = child
    let reported: DpsError | undefined
    child.on('message', (message: MemberMessage) => {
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
        log.error({ err: failure }, 'a disk has stopped')
      this.failure = failure
      if (performance.now() - startedMs > RETRY_MS_MAX) this.#retryMs = RETRY_MS_MIN
      this.#timer = setTimeout(() => this.start(), this.#retryMs)
      this.#retryMs = Math.min(RETRY_MS_MAX, 2 * this.#retryMs)
      onChange()
    }
    child.on('error', (error) => child.pid === undefined && ended(toDpsError(error)))
    child.on('exit', (code, signal) =>
      ended(
        reported ?? new DpsError('UNAVAILABLE', `its process has ended with ${signal ?? code}`),
      ),
    )
  }

  /** Resolves when the process has ended, or was killed. */
  async stop(): Promise<void> {
    this.#isStopped = true
    clearTimeout(this.#timer)
    const child = this.#child
    if (child === undefined) return
    await new Promise<void>((resolve) => {
      const timer = setTimeout(() => {
        child.kill('SIGKILL')
        resolve()
      }, STOP_MS)
      child.once('exit', () => {
        clearTimeout(timer)
        resolve()
      })
      if (child.connected) child.disconnect()
    })
  }
}
