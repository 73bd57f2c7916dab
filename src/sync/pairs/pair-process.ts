/**
 * Starts and supervises the process that syncs one pair. Each pair has its own process because a
 * file system call on a hung mount cannot be cancelled, and a process with such a blocked thread
 * cannot exit. See docs/decisions/0154-a-process-for-each-pair.md.
 */
import type { ChildProcess } from 'node:child_process'
import { MINUTE_MS, plural, systemClock, toDpsError, withDeadline } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { PairFiles, SyncPair } from './pair-files.js'
import { asUnverified, isIdle, type SyncStatus } from './status.js'
import { StatusWriter } from './status-writer.js'

/**
 * IPC command for a pair's process. `check` asks it to correct its status if necessary and reply
 * with `checked`. `wake` asks it to run a pass.
 */
export type PairOrder = 'check' | 'wake'
/**
 * IPC message from a pair's process. `busy` means that the local folder is responding, but the
 * process cannot handle commands right now.
 */
export type PairReply = 'checked' | 'busy' | SyncStatus

/**
 * Interval of the health check timer. Timeouts count its ticks instead of elapsed time, so that
 * time spent asleep does not count.
 */
const SECOND_MS = 1_000
/**
 * Time, in seconds, after which a pending health check means that the pair is no longer reported as
 * synced.
 */
const LATE_SECONDS = 3
/**
 * Seconds without a reply after which the local folder is reported as hung. This is longer than a
 * disk takes to spin up.
 */
const HUNG_SECONDS = 20
/**
 * Grace period after which a stopping process is killed. Sync is safe to interrupt at any point.
 */
const STOP_MS = 3_000
/**
 * Restart delays, indexed by the number of failures since the pair was last synced. The last value
 * applies to all further failures.
 */
const RESTART_MS = [0, 0, 0, MINUTE_MS, 5 * MINUTE_MS, 15 * MINUTE_MS]

const LATE = 'waiting for the local folder to respond'
const HUNG =
  'the disk or network drive with the local folder is not responding. Sync will resume when it is back'

export interface PairProcessComponents {
  files: PairFiles
  log: Log
  /** Starts a process with an IPC channel that calls `servePair` for this pair. */
  spawn(id: string): ChildProcess
  onStatus(status: SyncStatus): void
}

interface Check {
  /** Resolves when the status file is up to date. */
  done: Promise<void>
  end(): void
  seconds: number
  silentSeconds: number
}

/**
 * Supervises the child process of one pair: restarts it with backoff, checks that it responds, and
 * corrects the pair's status if it does not.
 */
export class PairProcess {
  readonly #components: PairProcessComponents
  readonly #pair: SyncPair
  readonly #status: StatusWriter
  /** The child process, or undefined if none is running. */
  #child: ChildProcess | undefined
  #isReady = false
  #check: Check | undefined
  #isHung = false
  #failures = 0
  /** The earliest `performance.now()` time at which the process may be restarted. */
  #restartAtMs = 0

  constructor(components: PairProcessComponents, pair: SyncPair) {
    this.#components = components
    this.#pair = pair
    this.#status = new StatusWriter(components.files, pair.id, systemClock)
  }

  /** Starts the process, unless it is already running or its restart delay has not elapsed. */
  start(): void {
    if (this.#child || performance.now() < this.#restartAtMs) return
    this.#setStatus((before) => ({ ...asUnverified(before), progress: undefined }))
    const child = this.#components.spawn(this.#pair.id)
    this.#child = child
    child.on('message', (reply: PairReply) => this.#child === child && this.#onReply(reply))
    child.on('error', (error) => this.#onEnd(child, toDpsError(error).message))
    child.on('exit', (code, signal) => {
      // Ctrl-C and service managers send their signal to the child processes too.
      const isAsked = code === 0 || code === 130 || signal === 'SIGINT' || signal === 'SIGTERM'
      this.#onEnd(child, isAsked ? undefined : (signal ?? `exit code ${code}`))
    })
  }

  /**
   * Stops the process, and kills it if necessary. Resolves within seconds, even if the system
   * cannot terminate the process yet.
   */
  async stop(): Promise<void> {
    const child = this.#child
    if (child === undefined) return
    const graceMs = this.#isHung ? 0 : STOP_MS
    this.#forget()
    const ended = new Promise((resolve) => child.once('exit', resolve))
    const endsWithin = (ms: number) =>
      withDeadline(ms, 'the sync process', () => ended).catch(() => {})
    if (child.connected) child.disconnect()
    await endsWithin(graceMs)
    child.kill('SIGKILL')
    await endsWithin(SECOND_MS)
    child.unref()
  }

  /** Asks the process to run a sync pass. Call it after the user has answered a question. */
  wake(): void {
    // Avoid piling up commands for a process that is not reading them.
    if ((this.#check?.seconds ?? 0) < LATE_SECONDS) this.#send('wake')
  }

  /**
   * Runs a health check that resolves within seconds. Afterwards, the status is `synced` only if
   * the process, its folder and the drive have all responded.
   */
  async check(): Promise<void> {
    if (!this.#isReady) return
    this.#check ??= this.#beginCheck()
    await this.#check.done
  }

  #beginCheck(): Check {
    let resolve!: () => void
    const done = new Promise<void>((given) => {
      resolve = given
    })
    const timer = setInterval(() => {
      if (++check.silentSeconds === HUNG_SECONDS && !this.#isHung) {
        this.#isHung = true
        this.#stopWith(HUNG)
      }
      if (++check.seconds < LATE_SECONDS) return
      if (isIdle(this.#components.files.readStatus(this.#pair.id)))
        this.#setStatus((before) => ({ ...asUnverified(before), message: LATE }))
      resolve()
    }, SECOND_MS)
    const end = () => {
      clearInterval(timer)
      this.#check = undefined
      resolve()
    }
    const check = { done, end, seconds: 0, silentSeconds: 0 }
    this.#send('check')
    return check
  }

  #onReply(reply: PairReply): void {
    this.#isReady = true
    if (typeof reply !== 'string') {
      if (isIdle(reply)) this.#failures = 0
      this.#components.onStatus(reply)
      return
    }
    if (this.#isHung) this.#setStatus((before) => ({ ...before, state: 'syncing', message: '' }))
    this.#isHung = false
    if (this.#check === undefined) return
    this.#check.silentSeconds = 0
    if (reply === 'busy') return
    // The status that the supervisor wrote during the delay is only replaced by another pass.
    if (this.#check.seconds >= LATE_SECONDS) this.#send('wake')
    this.#check.end()
  }

  #onEnd(child: ChildProcess, failure: string | undefined): void {
    if (this.#child !== child) return
    this.#forget()
    if (failure === undefined) {
      this.#setStatus(asUnverified)
      return
    }
    const waitMs = RESTART_MS[++this.#failures] ?? RESTART_MS.at(-1)!
    this.#restartAtMs = performance.now() + waitMs
    const when = waitMs > 0 ? ` in ${plural(waitMs / MINUTE_MS, 'minute', 'minutes')}` : ''
    this.#stopWith(
      `the sync process for this folder failed (${failure}) and will be restarted${when}`,
    )
  }

  #forget(): void {
    this.#child = undefined
    this.#isReady = false
    this.#isHung = false
    this.#check?.end()
  }

  #send(order: PairOrder): void {
    // If the channel is closed, the process is already exiting.
    if (this.#isReady) this.#child!.send(order, () => {})
  }

  #stopWith(message: string): void {
    this.#components.log.warn({ component: 'sync', folder: this.#pair.local }, message)
    this.#setStatus((before) => ({ ...before, state: 'stopped', halt: undefined, message }))
  }

  #setStatus(change: (before: SyncStatus) => SyncStatus): void {
    this.#components.onStatus(this.#status.change(change))
  }
}
