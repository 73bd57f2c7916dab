/**
 * Runs the tasks of one vault on the member that is its writer, either on schedule or at the user's
 * request.
 *
 * A polling loop asks `schedule.ts` which tasks are due, and starts a job for each. Jobs share the
 * vault through `Turns`: only one works at a time, and a long one pauses for the others, because a
 * first backup can take days while writes may be waiting for files to be offloaded.
 *
 * Every turn starts with a `claimVault` command, which increments the vault's fencing token. A
 * writer that has been replaced can therefore no longer record anything. A paused job resumes only
 * if all turns in between belonged to this writer and used the same repository, because otherwise
 * it can't know what has changed.
 *
 * A failure is recorded in the replicated state, so that every member can raise the alert and a new
 * writer retries the task. Retries use exponential backoff, which is kept only in memory. A task
 * that succeeded but left some files unprocessed also backs off, until its input changes. No job is
 * resumed after a crash: each task lists the store again and starts from what it finds.
 *
 * The scans for files to offload or recall read many records, so they are throttled to a small
 * share of the node's time, unless the disks are filling up.
 */

import {
  type AbortOptions,
  childController,
  DAY_MS,
  DpsError,
  type ErrorCode,
  HOUR_MS,
  MINUTE_MS,
  PacedWorker,
  raceSignal,
  systemTime,
  toDpsError,
} from '../../base/index.js'
import {
  lastHeight,
  listNodes,
  type VaultRecord,
  type View,
  vaultInTurn,
  vaultNamed,
} from '../../metadata/index.js'
import { renewalOf } from '../plan/lock-times.js'
import { isRefusal } from '../stores/store.js'
import { backup } from '../tasks/backup.js'
import { check } from '../tasks/check.js'
import { cool } from '../tasks/cool.js'
import { renewLocks } from '../tasks/locks.js'
import { prune, purgesOf } from '../tasks/prune.js'
import {
  emptyReport,
  type TaskOptions,
  VAULT_TASKS,
  type VaultActivity,
  type VaultReport,
  type VaultTask,
  type VaultTaskRequest,
} from '../tasks/report.js'
import { findTieringWork, lostContents, mayHaveLost, recall } from '../tasks/tiering.js'
import { type TurnComponents, VaultTurn } from '../tasks/turn.js'
import type { Repositories } from './repositories.js'
import { dueAtMs, isWriting, readOnlyError } from './schedule.js'
import { type Contender, Turns } from './turns.js'

export interface VaultWriterComponents extends TurnComponents {
  repositories: Pick<Repositories, 'of'>
  /**
   * Returns how many bytes can still be allocated before the container or service reaches its
   * memory limit.
   */
  freeMemoryBytes(): number
}

interface Job extends TaskOptions, Contender {
  readonly task: VaultTask
  readonly isAsked: boolean
  ending: AbortController
  /** A message that explains why the job is waiting for the store. Empty if it is not waiting. */
  notice: string
  /** The job's fencing token. It is set only while the job has exclusive access to the vault. */
  token?: number | undefined
  turn?: VaultTurn
}

const POLL_MS = 1_000
/**
 * How often disk pressure is checked while files are being written. A small disk can fill up within
 * a second.
 */
const PRESSURE_MS = 200
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 15 * MINUTE_MS
/**
 * Maximum retry delay for offloading to an overflow vault whose store is unreachable. It is short
 * because writes fail until offloading works again.
 */
const AWAY_RETRY_MS_MAX = 10_000
/**
 * Maximum retry delay for a task that left some files unprocessed. It is long because each attempt
 * reads a lot of data, and most of those files are permanently lost.
 */
const UNDONE_MS_MAX = 6 * HOUR_MS
/** Maximum fraction of its time that a node spends scanning content records. */
const SCAN_SHARE = 0.02
/** Maximum number of times that the delay between two scans for lost files is doubled. */
const REPEATS_MAX = 6
const MESSAGE_CHARS_MAX = 1000
/**
 * Free memory, in bytes, that is required to start a scheduled task. The task needs about half of
 * it, and the other half keeps the program's code in the page cache.
 */
const TASK_MEMORY_BYTES = 100e6
/**
 * Maximum time that a scheduled task waits for free memory, so that backups still run in a
 * container that is always at its limit.
 */
const MEMORY_WAIT_MS_MAX = 15 * MINUTE_MS

const TASKS: Record<VaultTask, (turn: VaultTurn, request: TaskOptions) => Promise<void>> = {
  backup,
  recall,
  cool,
  prune,
  check,
  // Locks are renewed even after a take-over, so that an intruder can't make them expire by adding
  // a key.
  lock: (turn) => turn.refresh({ onlyReads: true, isBrief: true }).then(() => renewLocks(turn)),
}

/**
 * Schedules and runs the tasks of one vault, and records their failures in the replicated state.
 */
export class VaultWriter {
  readonly #components: VaultWriterComponents
  readonly #name: string
  readonly #worker: PacedWorker
  readonly #turns: Turns<Job>
  /** The running and waiting jobs, each with the promise of its report. */
  readonly #jobs = new Map<Job, Promise<VaultReport>>()
  /**
   * The retry backoff of each task. A task is not repeated before the monotonic time `untilMs`,
   * unless its `cause` changes.
   */
  readonly #pauses = new Map<
    VaultTask,
    { untilMs: number; forMs: number; cause: string | undefined }
  >()
  /** The monotonic time since which each due task has been waiting for memory. */
  readonly #memoryWaits = new Map<VaultTask, number>()
  /** The fencing token that this writer claimed most recently. */
  #token = -1
  /** See {@link TaskOptions.settingsIndex}. */
  #settingsIndex = 0
  /** The error of a failed scheduled task, kept until the worker loop rethrows it. */
  #failure: unknown
  /**
   * The result of the last scan for files to offload or recall. `isStuck` means that the disks were
   * filling up, but no file could be moved.
   */
  #scan = { appliedIndex: -1, nextMs: 0, restUntilMs: 0, cool: 0, recall: 0, isStuck: false }
  #isOverflow = false
  /**
   * The result of the last scan for lost files. `repeats` counts the consecutive scans with the
   * same cause and result.
   */
  #lost = { cause: '', appliedIndex: -1, count: 0, repeats: 0, restUntilMs: 0 }
  /** Number of lost files that the last recall could not restore, or -1 before that recall. */
  #notInVault = -1
  #purges = { height: -1, hash: '' }
  #settings = ''
  #isDoubted = false
  #isStopped = false

  constructor(components: VaultWriterComponents, name: string) {
    this.#components = components
    this.#name = name
    const { log, clock } = components
    this.#turns = new Turns(clock)
    this.#worker = new PacedWorker({ ...systemTime, log }, (signal) => this.#step({ signal }), {
      name: `vault-${name}`,
      slowsWhenIdle: true,
      onError: (err) => log.debug({ vault: name, err }, 'could not run vault tasks'),
    })
  }

  /** Starts the loop that runs the scheduled tasks. */
  start(): void {
    this.#worker.start()
  }

  /** Aborts all jobs with `reason`, and waits for them to finish. */
  async stop(reason: DpsError): Promise<void> {
    this.#isStopped = true
    for (const { ending } of this.#jobs.keys()) ending.abort(reason)
    await this.#worker.stop()
    await Promise.allSettled(this.#jobs.values())
  }

  /** The progress of the running task, or undefined if the writer is idle. */
  get activity(): VaultActivity | undefined {
    if (this.#turns.holder === undefined) return undefined
    const { task, turn, notice } = this.#turns.holder
    return { task, doneBytes: turn?.doneBytes ?? 0, notice }
  }

  /** Whether the vault is known not to have the files that are on no member. */
  get isSearched(): boolean {
    return this.#lost.count <= this.#notInVault
  }

  /**
   * Tells the scheduler that the replicated state has changed, so that tasks may have become due.
   */
  noteChange(): void {
    this.#worker.noteChange()
    if (this.#isOverflow) this.#worker.wakeWithin(PRESSURE_MS)
  }

  /**
   * Applies an updated vault record: aborts the running task if its fencing token is stale, and
   * resets the retry backoffs if the settings have changed.
   */
  follow(vault: VaultRecord): void {
    const settings = JSON.stringify(vault.settings)
    if (settings !== this.#settings) this.#pauses.clear()
    this.#settings = settings
    const { token = vault.turn, ending } = this.#turns.holder ?? {}
    if (vault.turn > token) ending?.abort(settingsChanged())
  }

  /**
   * Reports that a read from the vault failed. This schedules a task, which finds the cause and
   * records it in the cluster.
   */
  reportReadFailure(): void {
    this.#isDoubted ||= this.#turns.holder === undefined
    this.#worker.noteChange()
  }

  /**
   * Runs a task at the user's request, taking turns with other tasks. A backup seals the current
   * state first.
   */
  run(request: VaultTaskRequest, { signal }: AbortOptions): Promise<VaultReport> {
    return raceSignal(this.#begin({ ...request, isAsked: true }, false, { signal }), signal)
  }

  async #step(options: AbortOptions): Promise<number> {
    for (const task of VAULT_TASKS) {
      const view = await this.#components.metadata.read({ stale: true })
      const vault = vaultNamed(view, this.#name)
      if (task === 'recall') {
        await this.#scanTiers(view, vault, options)
        await this.#scanLost(view, options)
      }
      const isBegun = [...this.#jobs.keys()].some((job) => job.task === task)
      const isDue = !isBegun && (await this.#isDue(task))
      const makesRoom = task === 'cool' && vault.settings.isOverflow === true
      if (isDue && !makesRoom && this.#waitsForMemory(task)) continue
      this.#memoryWaits.delete(task)
      if (!isDue) continue
      this.#begin({ name: this.#name, task, isAsked: false }, makesRoom, options).catch((error) => {
        this.#failure = error
      })
    }
    const failure = this.#failure
    this.#failure = undefined
    if (failure !== undefined) throw failure
    return POLL_MS
  }

  /**
   * Checks whether a scheduled task should be postponed because other work, such as a large sync,
   * has used up the container's memory.
   */
  #waitsForMemory(task: VaultTask): boolean {
    const nowMs = this.#components.clock.monotonicMs()
    const sinceMs = this.#memoryWaits.get(task) ?? nowMs
    this.#memoryWaits.set(task, sinceMs)
    const isShort = this.#components.freeMemoryBytes() < TASK_MEMORY_BYTES
    return isShort && nowMs - sinceMs < MEMORY_WAIT_MS_MAX
  }

  async #isDue(task: VaultTask): Promise<boolean> {
    const { metadata, clock } = this.#components
    const view = await metadata.read({ stale: true })
    const height = lastHeight(view)
    // Every purge seals a new block, so the hash is recomputed only when the height changes.
    if (height !== this.#purges.height) this.#purges = { height, hash: await purgesOf(view) }
    const nowMs = clock.now()
    const tiering = { mustCool: this.#workOf('cool') > 0, mustRecall: this.#workOf('recall') > 0 }
    const facts = {
      nowMs,
      height,
      purges: this.#purges.hash,
      isDoubted: this.#isDoubted,
      ...tiering,
    }
    return (
      dueAtMs(task, vaultNamed(view, this.#name), facts) <= nowMs && !this.#isPaused(task, view)
    )
  }

  /**
   * Counts the files that must be offloaded or recalled. The scan runs only if the state has
   * changed, a file has become due, or the disks are filling up.
   */
  async #scanTiers(
    { appliedIndex }: View,
    vault: VaultRecord,
    options: AbortOptions,
  ): Promise<void> {
    const { clock, pressure } = this.#components
    const last = this.#scan
    const startMs = clock.monotonicMs()
    this.#isOverflow = vault.settings.isOverflow === true
    const isPressed = this.#isOverflow && [...pressure().values()].some(({ isHigh }) => isHigh)
    const isUrgent = isPressed && last.cool === 0 && !last.isStuck
    if (startMs < last.restUntilMs && !isUrgent) return
    if (appliedIndex === last.appliedIndex && clock.now() < last.nextMs && !isPressed) return
    const work = await findTieringWork(this.#components, vault, options)
    const restMs = Math.min(RETRY_MS_MAX, work.scanMs / SCAN_SHARE)
    const isStuck = isPressed && work.cool === 0
    this.#scan = { ...work, appliedIndex, restUntilMs: startMs + restMs, isStuck }
  }

  /**
   * Counts the lost files, which are not stored on any member. The scan runs only while some files
   * are unreadable, and backs off while it finds nothing new.
   */
  async #scanLost(view: View, options: AbortOptions): Promise<void> {
    const { clock, reportedLost } = this.#components
    const last = this.#lost
    if (!mayHaveLost(this.#components)) {
      this.#lost = { ...last, cause: '', count: 0 }
      this.#notInVault = -1
      return
    }
    const { appliedIndex } = view
    const cause = `${reportedLost().length} ${(await listNodes(view)).map(({ state }) => state)}`
    const startMs = clock.monotonicMs()
    if (cause === last.cause && (appliedIndex === last.appliedIndex || startMs < last.restUntilMs))
      return
    let count = 0
    for await (const _ of lostContents(this.#components, view, options)) count++
    if (count > last.count) this.#notInVault = -1
    const repeats = cause === last.cause && count === last.count ? last.repeats + 1 : 0
    const restMs =
      ((clock.monotonicMs() - startMs) / SCAN_SHARE) * 2 ** Math.min(repeats, REPEATS_MAX)
    const restUntilMs = startMs + Math.min(DAY_MS, restMs)
    this.#lost = { cause, appliedIndex, count, repeats, restUntilMs }
  }

  /** Returns the number of files and segments that are waiting to be offloaded or recalled. */
  #workOf(task: 'cool' | 'recall'): number {
    return this.#scan[task] + (task === 'recall' ? this.#lost.count : 0)
  }

  #isPaused(task: VaultTask, view: View): boolean {
    const pause = this.#pauses.get(task)
    if (pause === undefined || pause.untilMs <= this.#components.clock.monotonicMs()) return false
    return pause.cause === undefined || pause.cause === this.#causeOf(task, view)
  }

  /**
   * Returns a fingerprint of a task's pending work. It changes when the task has new work, beyond
   * the files that it couldn't process last time.
   */
  #causeOf(task: VaultTask, view: View): string {
    const { settings, state } = vaultNamed(view, this.#name)
    const work = task === 'cool' || task === 'recall' ? this.#workOf(task) : lastHeight(view)
    // Include the disk pressure, so that one file that can't be moved doesn't prevent others from
    // freeing space.
    const pressure =
      task === 'cool' && settings.isOverflow ? this.#components.pressure().values() : []
    const excess = [...pressure].map(({ excessBytes }) => Math.round(Math.log2(excessBytes)))
    return `${work} ${excess} ${state.damage?.isTreated} ${this.#components.writes.nodes().filter((node) => node.isOnline).length}`
  }

  #pause(task: VaultTask, forMsMax: number, cause?: string): void {
    const forMs = Math.min(forMsMax, 2 * (this.#pauses.get(task)?.forMs ?? RETRY_MS_MIN / 2))
    this.#pauses.set(task, { untilMs: this.#components.clock.monotonicMs() + forMs, forMs, cause })
  }

  #begin(request: TaskOptions, makesRoom: boolean, options: AbortOptions): Promise<VaultReport> {
    const ending = childController(options.signal)
    const job: Job = { ...request, makesRoom, needsObjects: true, ending, notice: '' }
    const run = async () => {
      await this.#turns.take(job, ending)
      // Another task may have done this job's work while it was waiting.
      return job.isAsked || (await this.#isDue(job.task)) ? this.#run(job, options) : emptyReport()
    }
    const done = run().finally(() => {
      ending.dispose()
      this.#jobs.delete(job)
      this.#turns.leave(job)
    })
    this.#jobs.set(job, done)
    return done
  }

  async #run(job: Job, options: AbortOptions): Promise<VaultReport> {
    const { repositories, log } = this.#components
    const { task, ending } = job
    const vault = await this.#claim(job)
    if (task === 'backup' || vault.settings.isReadOnly) this.#isDoubted = false
    let outcome: 'OK' | ErrorCode = 'OK'
    try {
      const repository = await repositories.of(vault)
      const turn = new VaultTurn(this.#components, vault, repository, ending.signal, {
        // Offloading can't pause because its steps overlap. A forced prune can't pause because it
        // wouldn't know what a backup in between has repaired.
        mayPause: task !== 'cool' && !job.force,
        isUp: (how, needsObjects) => {
          job.needsObjects = needsObjects
          return this.#turns.isUp(how)
        },
        pause: () => this.#letOthersPass(job, turn),
        isShared: () => this.#othersThan(job).length > 0,
      })
      job.turn = turn
      this.#bePatient(job, turn, { isResumed: false })
      await TASKS[task](turn, { ...job, settingsIndex: this.#settingsIndex })
      await turn.checkNothingRefused()
      // A prune that only asked for confirmation, or was a dry run, has not fixed any earlier
      // failure.
      if (turn.report.confirmation === undefined && !job.dryRun)
        await this.#succeeded(task, turn, vault)
      return turn.report
    } catch (error) {
      outcome = toDpsError(error).code
      ending.signal.throwIfAborted()
      if (job.dryRun) throw error
      log.warn({ vault: vault.name, task, err: error }, 'vault task failed')
      const { code, message, hint = '' } = toDpsError(error)
      const forRoomMs = code === 'UNAVAILABLE' ? AWAY_RETRY_MS_MAX : MINUTE_MS
      this.#pause(task, job.makesRoom ? forRoomMs : RETRY_MS_MAX)
      const failure = {
        task,
        message: message.slice(0, MESSAGE_CHARS_MAX),
        hint,
        isUnreadable: !job.turn?.hasAnswered || isRefusal(error),
        refused: job.turn?.repository.refused ?? '',
      }
      // Recording fails without a quorum. The next attempt then records the failure.
      await this.#record(job.turn?.vault ?? vault, failure, options).catch(() => {})
      throw error
    } finally {
      const steps = [...(job.turn?.carriedOut ?? [])].map(([what, count]) => `${what}: ${count}`)
      if (steps.length > 0)
        this.#components.audit({
          task,
          subject: `${vault.name}: ${steps.join(', ')}`,
          code: outcome,
        })
      ending.abort(new DpsError('CANCELLED', 'the task has ended'))
      const hasTurn = this.#turns.holder === job
      if (hasTurn) job.turn?.repository.store.patience.end()
      await job.turn?.end({ isLast: hasTurn && this.#othersThan(job).length === 0 })
    }
  }

  /** Returns the other jobs that have started and are still active. */
  #othersThan(job: Job): Job[] {
    return [...this.#jobs.keys()].filter(
      (other) => other !== job && other.turn !== undefined && !other.ending.signal.aborted,
    )
  }

  #bePatient(job: Job, turn: VaultTurn, { isResumed }: { isResumed: boolean }): void {
    turn.repository.store.patience.begin({
      isScheduled: !job.isAsked,
      isResumed,
      onWait: (notice) => {
        job.notice = notice
        if (notice !== '') this.#components.log.warn({ vault: this.#name, task: job.task }, notice)
      },
      onLongWait: (error) => {
        if (turn.vault.settings.isOverflow && !job.dryRun) this.#noteOutage(job, turn, error)
      },
      // During the outage, another member or cluster may have become the writer.
      checkMayWrite: async () => {
        await turn.checkOwner()
        await turn.view()
      },
    })
  }

  /**
   * Records a store outage in the vault's state, or clears it if `error` is undefined. The task
   * keeps retrying for minutes, but writes that are waiting for free space need to know the reason
   * right away.
   */
  #noteOutage({ task, ending }: Job, turn: VaultTurn, error: DpsError | undefined): void {
    const message = error?.message.slice(0, MESSAGE_CHARS_MAX) ?? ''
    const hint = 'it will resume automatically when the store is reachable again'
    const outage = { task, message, hint, isUnreadable: true, refused: '', isWaiting: true }
    turn
      .commitFailures((failures) => {
        if (error === undefined) return failures.filter(({ isWaiting }) => !isWaiting)
        return failures.some(({ isWaiting }) => isWaiting) ? failures : [outage, ...failures]
      })
      .catch((cause) => ending.abort(cause))
  }

  /**
   * Pauses a job so that other tasks can run, and returns the vault record for its next turn. If
   * this fails, the job is aborted.
   */
  async #letOthersPass(job: Job, turn: VaultTurn): Promise<VaultRecord> {
    turn.repository.store.patience.end()
    job.token = undefined
    try {
      await this.#turns.take(job, job.ending)
      const vault = await this.#claim(job)
      // If the repository was reopened, other tasks have used a different instance, so this task
      // can't find out which objects they need.
      if ((await this.#components.repositories.of(vault)) !== turn.repository)
        throw new DpsError('ABORTED', 'the local index of the vault had to be reopened', {
          hint: 'try again',
        })
      this.#bePatient(job, turn, { isResumed: true })
      return vault
    } catch (error) {
      job.ending.abort(error)
      throw error
    }
  }

  async #claim(job: Job): Promise<VaultRecord> {
    const { metadata, peerId } = this.#components
    const options = { signal: job.ending.signal }
    const { id, name, turn, writer, settings } = vaultNamed(
      await metadata.read(options),
      this.#name,
    )
    if (writer !== peerId || this.#isStopped) throw notWriter(name)
    if (settings.isReadOnly && isWriting(job.task)) throw readOnlyError(name)
    // A paused task may resume only if all turns in between belonged to this writer.
    if (turn !== this.#token) {
      this.#settingsIndex = turn
      for (const each of this.#jobs.keys()) if (each.turn) each.ending.abort(settingsChanged())
    }
    options.signal.throwIfAborted()
    const vault = await this.#nextTurn({ id, turn }, options)
    job.token = vault.turn
    return vault
  }

  async #nextTurn(
    { id, turn }: Pick<VaultRecord, 'id' | 'turn'>,
    options: AbortOptions,
  ): Promise<VaultRecord> {
    const { metadata, peerId: writer } = this.#components
    const claimed = await metadata.execute({ type: 'claimVault', id, turn, writer }, options)
    this.#token = claimed.turn
    return vaultInTurn(await metadata.read(options), { id, ...claimed })
  }

  /**
   * Clears a task's recorded failures after it has succeeded, and updates its retry backoff.
   *
   * @param before the vault record at the start of the task
   */
  async #succeeded(task: VaultTask, turn: VaultTurn, before: VaultRecord): Promise<void> {
    const { vault, report, repository } = turn
    const failures = vault.state.failures.filter((each) => each.task !== task && !each.isUnreadable)
    if (failures.length < vault.state.failures.length) await turn.commit({ failures })
    // The vault is working again, so the other tasks can stop backing off.
    if (failures.length < Math.max(vault.state.failures.length, before.state.failures.length))
      this.#pauses.clear()
    if (task === 'cool') this.#scan.cool = report.problemCount
    const undoneMs = task === 'cool' && vault.settings.isOverflow ? MINUTE_MS : UNDONE_MS_MAX
    if (task === 'recall') {
      this.#lost.count = Math.min(this.#lost.count, report.problemCount)
      this.#notInVault = this.#lost.count || -1
      this.#scan.recall = report.problemCount - this.#lost.count
    }
    if (!vault.settings.isReadOnly && repository.index.note('verified') === undefined)
      this.#isDoubted = true
    // By the store's clock, the locks may not be due for renewal yet.
    const isEarly = task === 'lock' && renewalOf(vault) <= this.#components.clock.now()
    if (isEarly) this.#pause(task, RETRY_MS_MAX)
    else if (report.problemCount === 0) this.#pauses.delete(task)
    else this.#pause(task, undoneMs, this.#causeOf(task, await turn.view()))
  }

  async #record(
    vault: VaultRecord,
    failure: VaultRecord['state']['failures'][number],
    options: AbortOptions,
  ): Promise<void> {
    if (JSON.stringify(vault.state.failures[0]) === JSON.stringify(failure)) return
    // Claim a new turn first. This fences any of the task's commands that are still in flight,
    // which could otherwise race with this read-modify-write.
    const { id, turn, state } = await this.#nextTurn(vault, options)
    const failures = [failure, ...state.failures.filter(({ task }) => task !== failure.task)]
    await this.#components.metadata.execute(
      { type: 'noteVault', id, turn, state: { ...state, failures }, retired: [], isDeleted: false },
      options,
    )
  }
}

function settingsChanged(): DpsError {
  return new DpsError('ABORTED', 'the vault settings have changed', { hint: 'try again' })
}

/** Creates the error for a request to a node that is no longer the vault's writer. */
export function notWriter(name: string): DpsError {
  return new DpsError('UNAVAILABLE', `this node no longer manages the vault '${name}'`, {
    hint: 'try again',
  })
}
