/**
 * Starts and watches the process that syncs one pair. A call of the file system on a hung mount can't be cancelled, and a
 * process with such a thread can't end. See docs/decisions/0154-a-process-for-each-pair.md.
 */
import type { ChildProcess } from 'node:child_process'
import { MINUTE_MS, plural, raceSignal, systemClock, toDpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { PairFiles, SyncPair } from './pair-files.js'
import { doubted, isAtRest, type SyncStatus } from './status.js'
import { StatusWriter } from './status-writer.js'

/** `check`: correct the status if necessary, and answer with `checked`. `wake`: make a pass. */
export type PairOrder = 'check' | 'wake'
/** `busy`: the local folder answers, but the process can't read its orders now. */
export type PairReply = 'checked' | 'busy' | SyncStatus

/** Seconds are counted and not timed, so that a sleep of this computer doesn't count. */
const SECOND_MS = 1_000
/** If a check takes so long, the pair is no longer said to be synced. */
const LATE_SECONDS = 3
/** A disk that spins up is faster. */
const HUNG_SECONDS = 20
/** The process is then killed. Sync may end at any moment. */
const STOP_MS = 3_000
/** The wait before a start, after so many failures without a synced state between them. The last one repeats. */
const RESTART_MS = [0, 0, 0, MINUTE_MS, 5 * MINUTE_MS, 15 * MINUTE_MS]

const LATE = 'waiting for the local folder, which does not answer'
const HUNG =
  'the local folder does not answer: its disk or network drive hangs. Sync goes on when it is back'

export interface PairProcessComponents {
  files: PairFiles
  log: Log
  /** Starts a process with an IPC channel, which calls `servePair` for this pair. */
  spawn(id: string): ChildProcess
  onStatus(status: SyncStatus): void
}

interface Check {
  /** Resolves when the status file is true. */
  done: Promise<void>
  end(): void
  seconds: number
  silentSeconds: number
}

export class PairProcess {
  readonly #components: PairProcessComponents
  readonly #pair: SyncPair
  readonly #status: StatusWriter
  /** Undefined if none is running. */
  #child: ChildProcess | undefined
  #isReady = false
  #check: Check | undefined
  #isHung = false
  #failures = 0
  /** By `performance.now`. */
  #restartAtMs = 0

  constructor(components: PairProcessComponents, pair: SyncPair) {
    this.#components = components
    this.#pair = pair
    this.#status = new StatusWriter(components.files, pair.id, systemClock)
  }

  /** Does nothing while the process is running, or has just failed repeatedly. */
  start(): void {
    if (this.#child || performance.now() < this.#restartAtMs) return
    this.#setStatus((before) => ({ ...doubted(before), progress: undefined }))
    const child = this.#components.spawn(this.#pair.id)
    this.#child = child
    child.on('message', (reply: PairReply) => this.#child === child && this.#onReply(reply))
    child.on('error', (error) => this.#onEnd(child, toDpsError(error).message))
    child.on('exit', (code, signal) => {
      // Ctrl-C and service managers send their signal to all processes.
      const isAsked = code === 0 || code === 130 || signal === 'SIGINT' || signal === 'SIGTERM'
      this.#onEnd(child, isAsked ? undefined : (signal ?? `exit code ${code}`))
    })
  }

  /** Resolves within seconds, also if the system can't end the process yet. */
  async stop(): Promise<void> {
    const child = this.#child
    if (child === undefined) return
    const graceMs = this.#isHung ? 0 : STOP_MS
    this.#forget()
    const ended = new Promise((resolve) => child.once('exit', resolve))
    const endsWithin = (ms: number) => raceSignal(ended, AbortSignal.timeout(ms)).catch(() => {})
    if (child.connected) child.disconnect()
    await endsWithin(graceMs)
    child.kill('SIGKILL')
    await endsWithin(SECOND_MS)
    child.unref()
  }

  /** Says that the user has answered. */
  wake(): void {
    // One order is enough for a process that reads none.
    if ((this.#check?.seconds ?? 0) < LATE_SECONDS) this.#send('wake')
  }

  /** Resolves within seconds. The status then says `synced` only if the process, its folder and the drive have answered. */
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
      if (isAtRest(this.#components.files.readStatus(this.#pair.id)))
        this.#setStatus((before) => ({ ...doubted(before), message: LATE }))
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
      if (isAtRest(reply)) this.#failures = 0
      this.#components.onStatus(reply)
      return
    }
    if (this.#isHung) this.#setStatus((before) => ({ ...before, state: 'syncing', message: '' }))
    this.#isHung = false
    if (this.#check === undefined) return
    this.#check.silentSeconds = 0
    if (reply === 'busy') return
    // Only a pass replaces what this process has written meanwhile.
    if (this.#check.seconds >= LATE_SECONDS) this.#send('wake')
    this.#check.end()
  }

  #onEnd(child: ChildProcess, failure: string | undefined): void {
    if (this.#child !== child) return
    this.#forget()
    if (failure === undefined) {
      this.#setStatus(doubted)
      return
    }
    const waitMs = RESTART_MS[++this.#failures] ?? RESTART_MS.at(-1)!
    this.#restartAtMs = performance.now() + waitMs
    const when = waitMs > 0 ? ` after ${plural(waitMs / MINUTE_MS, 'minute', 'minutes')}` : ''
    this.#stopWith(`the process that syncs it has failed (${failure}), and is started again${when}`)
  }

  #forget(): void {
    this.#child = undefined
    this.#isReady = false
    this.#isHung = false
    this.#check?.end()
  }

  #send(order: PairOrder): void {
    // If the channel is closed, the process is ending.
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
