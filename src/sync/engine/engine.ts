/**
 * The sync engine, which keeps one local folder and one folder of the cluster identical.
 *
 * A pass is a loop of rounds. Each round scans both sides into the tree, plans the actions that are
 * possible now, carries them out and saves the tree. The pass ends when a plan has nothing left to
 * do. The tree stores only observations, never pending work, so the process may be killed at any
 * moment and the next pass simply plans again.
 *
 * The engine must never mistake an accident for a change by the user:
 *
 * - It halts if the local marker is missing, if the folder or the database was restored from a
 *   backup, or if the cluster was rolled back or replaced.
 * - A missing item counts as removed only after a later scan confirms it, because it may have been
 *   moved.
 * - A base is saved only after the local directory entries that it describes are durable. Otherwise
 *   a power failure would look like a change.
 * - Mass changes, and uploads of previously ignored files, are held for confirmation while the rest
 *   of the plan continues.
 * - Changes to `.dpsignore` are applied before any upload.
 *
 * Large files are transferred in the background across rounds (see `Transfers`), and an item that
 * fails is retried later, so neither blocks other files. All I/O goes through the interfaces in
 * `ports.ts`, which allows the simulator to replace it.
 */
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DpsError,
  forEachConcurrently,
  isUnfinishedMove,
} from '../../base/index.js'
import { readableName } from '../../content/index.js'
import {
  changed,
  correct,
  interimPrefix,
  isSameContent,
  mayBeEarlierState,
  type PlanRules,
  planSync,
  recordAction,
  SIDES,
  type Side,
  type SyncAction,
  type SyncItem,
  type SyncPlan,
  type SyncTree,
} from '../plan/index.js'
import { BatchSize } from './batch-size.js'
import { LayoutWatch } from './disk-layout.js'
import { type FolderSelection, IGNORE_FILE, isJunkFile, patternOfPath } from './filter.js'
import { type Exposure, IgnoreRules } from './ignore-rules.js'
import {
  type DiskClaim,
  findConflictCopies,
  LocalActions,
  mayBeEqual,
  remoteVersionOf,
} from './local-actions.js'
import {
  concurrentChangeError,
  isOutdated,
  isSmallFile,
  LocalFolder,
  symbolProblem,
} from './local-folder.js'
import { LocalScan, type StaleFolders, stampOf } from './local-scan.js'
import { LossGuard } from './loss-guard.js'
import { isSidecar } from './nas-files.js'
import type {
  ClusterPosition,
  RecordStore,
  RemoteEntry,
  SyncDisk,
  SyncRemote,
  SyncTrash,
} from './ports.js'
import { EXAMPLES } from './question.js'
import { RemoteActions } from './remote-actions.js'
import { RemoteScan } from './remote-scan.js'
import {
  type Halt,
  needsPlanConfirmation,
  type PassProgress,
  type PassReport,
  type PlannedStep,
  type SyncAnswer,
  type SyncProblem,
  stepOf,
} from './report.js'
import { findRestoredFiles, prepareMerge } from './restore-detection.js'
import { FolderRevision } from './revision.js'
import { type BothActions, ROUND_MS, Round } from './round.js'
import { FileSamples } from './samples.js'
import { PairState } from './state.js'
import { type TransferScope, Transfers } from './transfers.js'
import { BusyItems, FailedItems, MissingItems } from './waiting.js'

/**
 * Time, in milliseconds, for which a local item must be missing before it counts as removed,
 * because it may have been moved to a folder that is scanned later.
 */
const REMOVAL_WAIT_MS = 2_000
/**
 * Interval, in milliseconds, at which the last seen log position is saved even if nothing has
 * changed, because the cluster forgets old positions.
 */
const POSITION_SAVED_MS = 7 * DAY_MS
const FOLDER_SYNCS_AT_ONCE = 8
/**
 * Maximum size, in bytes, of a file that is hashed during planning. Larger files are hashed in the
 * background, like transfers.
 */
const QUICKLY_READ_BYTES = 128 * 1024 * 1024
/**
 * Minimum time, in milliseconds per planned item, for which a sync round runs before a new change
 * may interrupt it. This keeps a long queue from being replanned constantly.
 */
const UNDISTURBED_MS_PER_ITEM = 0.1
const UNFINISHED_MOVE =
  'it is a partial copy from an unfinished move: delete it unless the move is still in progress'

export interface SyncEngineComponents {
  disk: SyncDisk
  remote: SyncRemote
  trash: SyncTrash
  clock: Pick<Clock, 'now' | 'monotonicMs'>
  /** Returns an id that is unique across all calls and processes. */
  newId(): string
}

export interface SyncEngineInit extends FolderSelection {
  /** Id of the pair, which is also the prefix of the marker in the local folder. */
  pairId: string
  /** Name of this device, used in the names of conflict copies. */
  device: string
  direction: 'two-way' | 'upload-only' | 'download-only'
  /** If true, files that are removed on one side are kept on the other. */
  keepsRemoved: boolean
  /**
   * Whether to ask the user for confirmation. If false, mass changes are synced like any other
   * change and a restore is merged, but the pair still asks if a disk may be missing.
   */
  asks: boolean
}

export interface PassOptions extends AbortOptions {
  /** Scans all local folders instead of only the hinted ones. The first pass always does this. */
  isFull?: boolean
  /**
   * Only reports the planned steps. A dry run changes nothing and does not wait for missing items
   * to reappear.
   */
  isDryRun?: boolean
  /** The user's latest answer to the question that paused the pair. */
  answer?: SyncAnswer | undefined
  /** Called after each change or, in a dry run, instead of making the change. */
  onStep?(step: PlannedStep): void
  onProgress?(progress: PassProgress): void
  /**
   * Called before each sync round with the question that awaits the user's answer, if any.
   * Unaffected changes continue in the meantime.
   */
  onQuestion?(question: Halt | undefined): void
  /**
   * Waits until the next rescan is due: when either side may have changed, but no sooner than
   * `minMs` and no later than `maxMs`. The pass then rescans both sides while large transfers
   * continue. Without this callback, changes wait until a transfer has finished.
   */
  nextRescan?(wait: { minMs: number; maxMs: number; signal: AbortSignal }): Promise<RescanOptions>
}

/**
 * Options for a rescan of both sides that includes all hints received so far, like the scan at the
 * start of a pass.
 */
export type RescanOptions = Pick<PassOptions, 'isFull' | 'answer'>

/** In-memory data that accompanies a loaded `PairState`, and is discarded with it. */
interface Memory {
  state: PairState
  stale: StaleFolders
  /** Local folders from which entries have been removed since the state was last saved. */
  touched: Set<SyncItem>
  guard: LossGuard
  layout: LayoutWatch
  failed: FailedItems
  busy: BusyItems
  missing: Record<Side, MissingItems>
}

interface Pass extends Memory {
  store: RecordStore
  options: PassOptions
  /** The user's answer, if there is one that has not been applied yet. */
  answer: SyncAnswer | undefined
  progress: PassProgress
  /**
   * Options for the next scan. Undefined if that scan only checks the results of the previous sync
   * round.
   */
  rescanOptions: RescanOptions | undefined
  transfers: Transfers
  /** Large downloads in progress. See `LocalActionsComponents`. */
  downloads: Map<Promise<void>, DiskClaim>
  /** Files whose content the cluster has lost. Each is repaired at most once per sync pass. */
  lost: Set<SyncItem>
  /**
   * The {@link contentsOf} keys of files that have only been appended to at the source of a one-way
   * pair.
   */
  grown: Set<string>
  /** Items that the cluster refused to move or remove because of a read-only folder. */
  immovable: Set<SyncItem>
  /**
   * Time, in milliseconds, until the next recently modified file that the last plan skipped can be
   * read.
   */
  untilQuietMs?: number | undefined
  /** See `PlanRules.sharedIndex`. Relevant only if the cluster has reported a rollback. */
  sharedIndex?: number
}

type Unignored = Halt & { cause: 'unignored' }

interface IgnoredEntry {
  parent: SyncItem
  name: string
  path: string
}

/** Synchronizes one local folder with one folder of the cluster, one pass at a time. */
export class SyncEngine {
  readonly #components: SyncEngineComponents
  readonly #init: SyncEngineInit
  readonly #local: LocalFolder
  readonly #revision: FolderRevision
  readonly #hints = new Set<string>()
  readonly #ignoreRules: IgnoreRules
  readonly #batchSizes: Record<Side, BatchSize>
  #memory: Memory | undefined
  /** Id that groups the next remote changes into a single `undo` step. */
  #undoId: string

  constructor(components: SyncEngineComponents, init: SyncEngineInit) {
    this.#components = components
    this.#init = init
    this.#local = new LocalFolder(components.disk, components.clock)
    this.#revision = new FolderRevision(components.disk, components.clock)
    this.#ignoreRules = new IgnoreRules(this.#local, init)
    const batchSize = () => new BatchSize(components.remote.batchBytes, components.clock)
    this.#batchSizes = { local: batchSize(), remote: batchSize() }
    this.#undoId = components.newId()
  }

  /**
   * Marks a local folder to be rescanned by the next pass. The path is relative to the pair's
   * folder, and '' is that folder itself.
   */
  hint(path: string): void {
    this.#hints.add(path)
  }

  /**
   * Syncs until no further progress is possible for now. Passes must not overlap. It is safe to
   * kill the process at any point during a pass.
   *
   * @throws if the cluster is unreachable or the database cannot be written. The work done up to
   *   that point is kept
   */
  async pass(store: RecordStore, options: PassOptions = {}): Promise<PassReport> {
    const { pairId } = this.#init
    const { answer, isDryRun } = options
    const marker = await this.#local.marker()
    const memory = marker.startsWith(pairId) ? await this.#open(store, marker, options) : undefined
    if (memory?.state.facts.marker !== marker) {
      const mayMerge =
        merges(answer, 'marker-missing') &&
        !isDryRun &&
        this.#components.disk.stat('')?.kind === 'folder'
      const former = mayMerge ? (memory?.state ?? (await PairState.load(store))) : undefined
      if (!mayMerge || answer?.id === former?.facts.answered)
        return this.#halted({ cause: 'marker-missing' })
      await this.#adoptFolder(store, former?.facts.patterns)
      return await this.pass(store, options)
    }
    const progress = { doneItems: 0, doneBytes: 0, totalItems: 0, totalBytes: 0 }
    const pass: Pass = {
      ...memory,
      store,
      options,
      progress,
      answer: undefined,
      rescanOptions: options,
      transfers: new Transfers((item) => markStale(pass, item, undefined), options),
      downloads: new Map(),
      lost: new Set(),
      grown: new Set(),
      immovable: new Set(),
    }
    let report: PassReport
    try {
      report = await this.#run(pass)
    } finally {
      await pass.transfers.endAll()
      this.#ignoreRules.endDryRun()
      // A dry run modifies the tree as if it had acted, so the tree must be reloaded.
      if (isDryRun) this.#memory = undefined
      else await this.#save(pass)
    }
    const { halt } = report
    if (!halt || needsPlanConfirmation(halt) || isDryRun) return report
    return (await this.#endHalt(pass, halt)) ? await this.pass(store, options) : report
  }

  /**
   * Erases the pair's state and starts over with a local folder that does not have the expected
   * marker.
   *
   * @param patterns the last known text of `.dpsignore`, which may have disappeared together with
   *   the marker
   */
  async #adoptFolder(store: RecordStore, patterns = ''): Promise<void> {
    this.#local.clearIncoming()
    await this.#ignoreRules.refresh()
    await this.#ignoreRules.saveLostPatterns(patterns, false)
    await PairState.erase(store)
    // Use a new marker, so that the previous folder is not mistaken for this one if it comes back.
    await this.#local.setMarker(`${this.#init.pairId} ${this.#components.newId()}`)
  }

  /**
   * Applies the user's answer to the condition that halted the pair.
   *
   * @returns false if no answer applies, so the pair remains halted
   */
  async #endHalt({ state, store, answer, sharedIndex = 0 }: Pass, halt: Halt): Promise<boolean> {
    const { newId } = this.#components
    const isRestored = halt.cause === 'restored'
    const isAccepted = isRestored && answer?.choice === 'accept'
    const isMerged = merges(answer, halt.cause) || (isRestored && !this.#init.asks)
    // A pair that has never seen its remote folder has nothing to forget.
    if (!(isAccepted || isMerged) || (!isRestored && state.facts.seen === undefined)) return false
    this.#memory = undefined
    if (!isAccepted) {
      prepareMerge(state, halt, sharedIndex)
      await state.save(store, newId())
    }
    if (isRestored)
      await state.save(store, newId(), await this.#revision.renew(state.facts.revision))
    return true
  }

  async #open(store: RecordStore, marker: string, { isDryRun }: PassOptions): Promise<Memory> {
    if (await this.#memory?.state.isCurrent(store)) return this.#memory!
    this.#memory = undefined
    const { disk, remote, clock, newId } = this.#components
    this.#local.clearIncoming()
    let state = await PairState.load(store)
    if (state === undefined) {
      // Without bases, both sides are merged and nothing is removed.
      state = new PairState({
        marker,
        revision: 0,
        traits: await this.#local.probe(),
        recentLosses: [],
      })
      if (!isDryRun) {
        await PairState.erase(store)
        await state.save(store, newId(), await this.#revision.renew())
      }
    }
    this.#memory = {
      state,
      stale: new Map([[state.tree.root, true]]),
      touched: new Set(),
      guard: new LossGuard({ state, remote, clock, newId, asks: this.#init.asks }),
      layout: new LayoutWatch(state, disk, clock),
      failed: new FailedItems(clock),
      busy: new BusyItems(clock),
      missing: {
        local: new MissingItems('local', REMOVAL_WAIT_MS, clock),
        remote: new MissingItems('remote', 0, clock),
      },
    }
    return this.#memory
  }

  async #run(pass: Pass): Promise<PassReport> {
    const { state, failed, missing, options } = pass
    if (options.isFull) pass.stale.set(state.tree.root, true)
    await this.#takeAnswer(pass, options.answer)
    if (this.#init.ignore?.length || state.facts.ignore?.length) await this.#saveOwnPatterns(pass)
    for (;;) {
      const [isFirst, isFull] = [pass.rescanOptions !== undefined, pass.rescanOptions?.isFull]
      await this.#takeAnswer(pass, pass.rescanOptions?.answer)
      pass.rescanOptions = undefined
      const halt =
        (await this.#scanLocal(pass, isFirst)) ??
        this.#checkRevision(pass) ??
        (await this.#scanRemote(pass))
      if (halt) return this.#halted(halt)
      if (isFull || (isFirst && options.isDryRun)) await this.#findLost(pass)
      if (isFirst) failed.beginPass(state.tree)
      const whole = await this.#plan(pass)
      if (this.#hasRestoredFiles(pass, whole))
        return this.#halted({ cause: 'restored', part: 'folder' })
      if (options.isDryRun && isFirst && (await this.#pretendPatterns(pass, whole))) continue
      const reviewed = await this.#review(pass, whole)
      if (reviewed === undefined) continue
      const { plan, question } = reviewed
      if (options.isDryRun) return this.#pretend(pass, whole, question)
      options.onQuestion?.(question)
      if (plan.actions.length > 0 || plan.unread.some(isLongRead)) await this.#act(pass, plan)
      else if (missing.remote.dueInMs() === undefined) {
        this.#dropUnneededParts(state.tree, plan)
        return this.#report(pass, plan, question)
      }
    }
  }

  async #takeAnswer(pass: Pass, answer: SyncAnswer | undefined): Promise<void> {
    if (!answer || [pass.answer?.id, pass.state.facts.answered].includes(answer.id)) return
    pass.answer = answer
    if (answer.choice === 'unignore' && !pass.options.isDryRun)
      await this.#ignoreRules.release(answer.patterns)
  }

  /**
   * Removes the changes that need the user's confirmation from a plan.
   * @returns the remaining plan and the open question, or undefined if the tree has changed and
   *   must be replanned
   */
  async #review(pass: Pass, whole: SyncPlan) {
    const { state, stale, guard, transfers, answer, options } = pass
    const { tree } = state
    const rules = this.#rules(pass)
    const { held, merged } = await guard.review(whole, {
      samples: new FileSamples(
        { tree, local: this.#local, remote: this.#components.remote },
        options,
      ),
      filter: this.#ignoreRules.filter,
      answer: options.isDryRun ? undefined : answer,
      options,
      isUndecided: (item) =>
        rules.isHeld(item) ||
        (item.local !== undefined && item.local.content === undefined) ||
        SIDES.some((side) => !item[side] && !rules.isSurelyGone(item, side)),
      unsure: (side) => pass.missing[side].unsure(),
      onOutdated: (item) => {
        markStale(pass, item, undefined)
        if (item.folder) stale.set(item, true)
      },
    })
    const without = () => planSync(tree, { ...rules, isAsked: (item) => held.has(item) })
    let plan = held.size > 0 ? without() : whole
    const exposure = await this.#exposure(pass, plan)
    for (const item of exposure?.items ?? []) held.add(item)
    if (exposure) plan = without()
    if (plan !== whole && (await transfers.endUnplanned(plan))) return undefined
    for (const correction of plan.corrections) correct(tree, correction)
    for (const item of merged) correct(tree, { type: 'forget', item })
    if (merged.length + plan.corrections.length > 0) return undefined
    const { question } = guard
    // Ask about a lost disk first, because it may be the reason why ignored files are exposed.
    const asksExposure = exposure && !question?.hasDiskChanged
    return { plan, question: asksExposure ? questionAbout(exposure) : question }
  }

  /**
   * Deletes the partial downloads that are no longer needed. Call it with the final plan of a sync
   * pass.
   */
  #dropUnneededParts(tree: SyncTree, { pending }: SyncPlan): void {
    this.#local.dropParts((id) => {
      const item = tree.withId(id)
      if (pending.items === 0 || !item?.remote || !tree.needsPlan(item)) return true
      return this.#ignoreRules.filter.isExcluded(tree.pathOf(item, 'remote'), false)
    })
  }

  async #saveOwnPatterns({ state: { tree, facts }, options }: Pass): Promise<void> {
    const [before = [], now = []] = [facts.ignore, this.#init.ignore]
    try {
      await this.#ignoreRules.saveOwnPatterns(before, options.isDryRun === true)
    } catch (error) {
      // A full or read-only disk must not block uploads. The next pass retries.
      if ((error as { code?: string }).code !== undefined) return
      throw error
    }
    facts.ignore = now
    if (before.join('\n') !== now.join('\n')) tree.unsaved.add(tree.root)
  }

  async #scanLocal(pass: Pass, isFirst: boolean): Promise<Halt | undefined> {
    const { state, stale, missing, layout, transfers, options } = pass
    const { tree, facts } = state
    if (await this.#ignoreRules.refresh()) stale.set(tree.root, true)
    if (isFirst && layout.needsFullScan()) stale.set(tree.root, true)
    for (const path of this.#hints) {
      let folder = tree.root
      for (const name of path.split('/')) {
        const child = tree.child(folder, 'local', name)
        if (!child?.folder) break
        folder = child
      }
      stale.set(folder, stale.get(folder) ?? false)
    }
    this.#hints.clear()
    // A single listing is not proof, because a network drive may have been briefly disconnected.
    for (const item of isFirst ? missing.local.unsure() : []) {
      const folder = formerFolder(tree, item)
      stale.set(folder, stale.get(folder) ?? false)
    }
    const scan = new LocalScan(
      {
        tree,
        local: this.#local,
        filter: this.#ignoreRules.filter,
        traits: facts.traits,
        transfers,
      },
      options,
    )
    if (stale.size > 0) {
      await scan.collect(stale)
      // If the disk was unplugged during the scan, everything on it would appear to be removed.
      if ((await this.#local.marker()) !== facts.marker) return { cause: 'marker-missing' }
      // The scan may have found files that were saved after new patterns that ignore them.
      if (await this.#ignoreRules.refresh()) {
        stale.set(tree.root, true)
        return await this.#scanLocal(pass, isFirst)
      }
      if (await transfers.endBeforeScan((item) => scan.hasLeft(item)))
        return await this.#scanLocal(pass, isFirst)
      await this.#ignoreRules.saveMoved(scan.movedIntoSelection(), options.isDryRun === true)
      scan.apply()
      stale.clear()
      for (const [folder, isDeep] of scan.again) stale.set(folder, isDeep)
      // A disk may have dropped out during the scan.
      if (layout.needsFullScan()) stale.set(tree.root, true)
    }
    await this.#notePatterns(pass)
    // Only the first scan after a wake-up covers all hints or lists everything.
    missing.local.update(tree, isFirst && scan.again.size === 0)
    if (stale.size === 0) layout.noteCompleteScan()
    return undefined
  }

  /**
   * Records the current text of `.dpsignore`. While a disk may be missing, a change to that file is
   * not treated as the user's permission to upload what it used to ignore.
   */
  async #notePatterns({ state: { tree, facts }, options }: Pass): Promise<void> {
    const [before = '', now] = [facts.patterns, this.#ignoreRules.filter.patterns]
    if (now === before) return
    if (facts.layout?.isSuspect)
      await this.#ignoreRules.saveLostPatterns(before, options.isDryRun === true)
    facts.patterns = now
    tree.unsaved.add(tree.root)
  }

  #checkRevision({ state: { facts } }: Pass): Halt | undefined {
    const part = facts.revision > 0 ? this.#revision.restoredPart(facts.revision) : undefined
    return part && { cause: 'restored', part }
  }

  #hasRestoredFiles({ state, answer }: Pass, plan: SyncPlan): boolean {
    const files = findRestoredFiles(state, plan, this.#components.clock.now())
    if (answer?.choice !== 'accept') return files.length > 0
    // The answer expires with this pass, but the files may not be synced until a later one.
    for (const item of files) {
      item.earlier = undefined
      state.tree.unsaved.add(item)
    }
    if (state.facts.layout) state.facts.layout.isNew = false
    return false
  }

  async #scanRemote(pass: Pass): Promise<Halt | undefined> {
    const { state, missing, options } = pass
    const { remote } = this.#components
    const before = await this.#checkRemote(pass)
    if ('cause' in before) {
      const wouldCreate = options.isDryRun && this.#mayCreateFolder(state.tree.root.id)
      return wouldCreate && before.cause === 'folder-missing' ? undefined : before
    }
    const scan = new RemoteScan(
      { tree: state.tree, remote, filter: this.#ignoreRules.filter },
      options,
    )
    const { epoch } = state.facts.seen!
    await scan.collect(before)
    if (!scan.isEmpty) {
      // This check ensures that the listings come from the same cluster and are no newer than the
      // position saved with them.
      const after = await this.#checkRemote(pass, before.id)
      if ('cause' in after) return after
      // A restore starts a new epoch, and may have rolled back what was listed.
      if (state.facts.seen!.epoch !== epoch) return await this.#scanRemote(pass)
      if (await pass.transfers.endBeforeScan((item) => scan.changes(item)))
        return await this.#scanRemote(pass)
    }
    scan.apply(before)
    missing.remote.update(state.tree, scan.isComplete)
    return undefined
  }

  async #checkRemote(pass: Pass, id = pass.state.tree.root.id): Promise<RemoteEntry | Halt> {
    const { state, options } = pass
    const { remote, clock } = this.#components
    const { facts } = state
    let answer = await remote.check(facts.seen, options)
    if (!answer.folder && this.#mayCreateFolder(id) && !options.isDryRun) {
      await remote.createFolder(options)
      answer = await remote.check(facts.seen, options)
    }
    const { position, isInPast, folder } = answer
    pass.sharedIndex = answer.sharedIndex
    if (answer.isForgotten) return { cause: 'long-away' }
    if (!isInPast)
      return { cause: position.clusterId === facts.seen?.clusterId ? 'set-back' : 'other-cluster' }
    if (folder?.kind !== 'folder' || (id >= 0 && folder.id !== id))
      return { cause: 'folder-missing' }
    facts.seen = position
    if (Math.abs(clock.now() - (facts.savedAtMs ?? 0)) > POSITION_SAVED_MS)
      state.tree.unsaved.add(state.tree.root)
    return folder
  }

  /** Asks the cluster which files it has lost, and marks them in the tree. */
  async #findLost(pass: Pass): Promise<void> {
    const { tree } = pass.state
    const files = await this.#components.remote.lost(pass.options)
    for (const item of tree.lost) if (!pass.lost.has(item)) tree.setLost(item, false)
    for (const { id, version } of files) {
      const item = tree.withId(id)
      if (item?.remote && item.version === version) noteLost(pass, item)
    }
  }

  /**
   * Checks whether the pair may create its remote folder.
   * @param id the remote folder's id, or -1 if the pair has never seen the folder
   */
  #mayCreateFolder(id: number): boolean {
    return id < 0 && this.#init.direction !== 'download-only'
  }

  /**
   * Computes a sync plan. Hashes or compares files and replans until the planner has all the
   * information it needs.
   */
  async #plan(pass: Pass): Promise<SyncPlan> {
    const [tried, compared] = [new Set<SyncItem>(), new Set<SyncItem>()]
    for (;;) {
      const plan = this.#correctedPlan(pass)
      if (await pass.transfers.endUnplanned(plan)) continue
      // A file that is still unread after one attempt has changed in the meantime, and must be
      // rescanned first.
      const unread = plan.unread.filter(
        (item) => !tried.has(item) && (pass.options.isDryRun || !isLongRead(item)),
      )
      const conflicts = plan.actions.filter(
        ({ type, item }) => type === 'conflict' && !compared.has(item),
      )
      const doubtful = conflicts.map(({ item }) => item).filter(mayBeEqual)
      const replaced = this.#init.keepsRemoved ? conflicts : []
      if (unread.length + doubtful.length + replaced.length === 0) return plan
      for (const { item } of conflicts) compared.add(item)
      for (const item of unread) tried.add(item)
      await this.#round(pass).read([...unread, ...doubtful])
      for (const item of await this.#round(pass).grown(replaced)) pass.grown.add(contentsOf(item))
    }
  }

  #correctedPlan(pass: Pass): SyncPlan {
    const { tree } = pass.state
    for (;;) {
      pass.untilQuietMs = undefined
      const plan = planSync(tree, this.#rules(pass))
      if (plan.corrections.length === 0 || pass.transfers.conflictsWith(plan)) return plan
      for (const correction of plan.corrections) correct(tree, correction)
    }
  }

  #rules(pass: Pass): PlanRules {
    const { failed, missing, options } = pass
    const { direction, keepsRemoved, device, pairId } = this.#init
    const { clock, disk } = this.#components
    return {
      writable: { local: direction !== 'upload-only', remote: direction !== 'download-only' },
      keepsRemoved,
      sharedIndex: pass.state.facts.sharedIndex,
      hasOnlyGrown: (item) => pass.grown.has(contentsOf(item)),
      label: () => ({ device, day: localDay(clock.now()) }),
      interimPrefix: interimPrefix(pairId),
      isExcluded: (path, isFolder) => this.#ignoreRules.filter.isExcluded(path, isFolder),
      leadsToSelection: (path) => this.#ignoreRules.filter.leadsToSelection(path),
      isJunkFile,
      isSidecar,
      mayLackDisk: pass.state.facts.layout?.isSuspect === true,
      nameProblem: (name) => disk.nameProblem(name) ?? symbolProblem(name, pass.state.facts.traits),
      isHeld: (item) =>
        failed.isHeld(item) ||
        (item.local !== undefined && item.folder?.unreadable !== undefined) ||
        (!options.isDryRun && this.#isBeingWritten(pass, item)),
      isImmovable: (item) => pass.immovable.has(item),
      isRunning: (item) => pass.transfers.has(item),
      isSurelyGone: (item, side) =>
        (options.isDryRun === true ||
          missing[side].isSure(item) ||
          bringsPatterns(pass.state.tree, item)) &&
        (side === 'remote' || !formerFolder(pass.state.tree, item).folder!.unreadable),
    }
  }

  #isBeingWritten(pass: Pass, item: SyncItem): boolean {
    if (!item.local || item.local.content !== undefined) return false
    const leftMs = this.#local.untilQuietMs(stampOf(item))
    if (leftMs === 0) pass.busy.delete(item)
    else if (pass.busy.add(item)) pass.untilQuietMs = Math.min(leftMs, pass.untilQuietMs ?? leftMs)
    else return !pass.busy.releases(item)
    return leftMs > 0
  }

  async #exposure({ state: { tree }, options }: Pass, plan: SyncPlan) {
    // In that case the next round uploads nothing, and the new patterns may ignore the same
    // entries.
    const isEarly = !options.isDryRun && patternChanges(tree, plan).length > 0
    if (isEarly || this.#init.direction === 'download-only') return undefined
    return await this.#ignoreRules.exposure(tree)
  }

  /**
   * Returns the actions of a plan that can run now. Removals and replacements are held back while
   * large files are being hashed, if the result could require the user's confirmation.
   */
  #unquestionable({ guard }: Pass, plan: SyncPlan): SyncAction[] {
    const unread = plan.unread.filter(isLongRead)
    if (unread.length === 0) return plan.actions
    const mayAsk =
      unread.some((item) => mayBeEarlierState(item, item.local!)) || guard.mayAsk(plan, unread)
    return mayAsk ? plan.actions.filter((action) => !isLoss(action)) : plan.actions
  }

  async #act(pass: Pass, plan: SyncPlan): Promise<void> {
    const { state, progress, transfers } = pass
    const { tree } = state
    findConflictCopies(tree, this.#local, this.#init.device)
    progress.totalItems = progress.doneItems + plan.pending.items
    progress.totalBytes = progress.doneBytes + plan.pending.sizeBytes - transfers.doneBytes
    pass.options.onProgress?.(progress)
    // Apply new patterns first, so that nothing they ignore is uploaded.
    const first = patternChanges(tree, plan)
    const planned = first.length > 0 ? first : this.#unquestionable(pass, plan)
    if (first.length > 0 && (await transfers.endUnplanned({ ...plan, actions: first }))) return
    const actions = await this.#round(pass).verified(planned)
    // If an evicted file kept its base, it would appear to be removed after a crash once its folder
    // is selected again.
    for (const { type, item } of actions)
      if (type === 'evict') correct(tree, { type: 'forget', item })
    // A question must survive a crash, even if the losses that triggered it no longer count by
    // then.
    if (actions.some(needsSavedTree) || tree.asked.size > 0) await this.#save(pass)
    await this.#runUntilChange(pass, plan, actions)
    await this.#save(pass)
    // A failed read may have revealed corruption, and a member reports only a few of its losses to
    // the others at a time.
    if (actions.length < planned.length || actions.some(({ type }) => type === 'repair'))
      await this.#findLost(pass)
  }

  async #runUntilChange(pass: Pass, plan: SyncPlan, actions: SyncAction[]): Promise<void> {
    const { state, stale, missing, failed, busy, options } = pass
    const round = this.#round(pass, plan)
    const waits = [
      missing.local.dueInMs(),
      missing.remote.dueInMs(),
      pass.untilQuietMs,
      stale.size > 0 ? 0 : undefined,
      ...[...failed.list(), ...busy.list()].map(({ retryInMs }) => retryInMs),
    ]
    const waiting = new AbortController()
    const onRescan = (rescanOptions: RescanOptions) => {
      pass.rescanOptions = rescanOptions
      if (rescanOptions.isFull) stale.set(state.tree.root, true)
      round.interrupt()
    }
    const minMs = Math.min(ROUND_MS, plan.pending.items * UNDISTURBED_MS_PER_ITEM)
    const wait = { minMs, maxMs: leastOf(waits) ?? Infinity, signal: waiting.signal }
    options.nextRescan?.(wait).then(onRescan, () => {})
    try {
      await round.run(actions, plan.unread.filter(isLongRead))
    } finally {
      waiting.abort()
    }
  }

  #round(pass: Pass, plan?: SyncPlan): Round {
    const { state, guard, failed, transfers, progress, options } = pass
    const { tree } = state
    const { remote, clock } = this.#components
    const steps = new Map(
      options.onStep && plan?.actions.map((action) => [action, stepOf(tree, action)]),
    )
    const losses = this.#lossesByAction(pass, plan)
    const onEnd = (item: SyncItem, action: SyncAction | undefined, error?: unknown) => {
      if (error !== undefined) {
        const isLost = action === undefined && (error as { code?: string }).code === 'DATA_LOSS'
        if (isLost && noteLost(pass, item)) return
        if (noteImmovable(pass, action, error)) return
        failed.add(item, error)
        if (isOutdated(error)) markStale(pass, item, action)
        return
      }
      if (action === undefined) return
      failed.delete(item)
      progress.doneItems++
      options.onProgress?.(progress)
      options.onStep?.(steps.get(action)!)
      for (const lost of losses.get(action) ?? []) guard.noteLoss(lost)
    }
    const actionsIn = (scope: TransferScope) => this.#actions(pass, scope)
    const shared = { tree, transfers, remote, batchSizes: this.#batchSizes, clock }
    return new Round({ ...shared, ...this.#actions(pass), actionsIn, onEnd }, options)
  }

  /**
   * Creates the local and remote action executors for a pass.
   * @param scope the transfer's scope, if the executors are for a single large file
   */
  #actions(pass: Pass, scope?: TransferScope): BothActions {
    const { state, stale, touched, downloads, progress, options } = pass
    const { tree, facts } = state
    const { remote, trash, clock } = this.#components
    const onBytes = (bytes: number) => {
      scope?.onBytes(bytes)
      progress.doneBytes += bytes
      options.onProgress?.(progress)
    }
    const shared = {
      tree,
      facts,
      local: this.#local,
      ignoreRules: this.#ignoreRules,
      remote,
      trash,
      clock,
      traits: facts.traits,
      stale,
      touched,
      downloads,
      inTurn: scope?.inTurn,
      onBytes,
    }
    const { signal } = scope ?? options
    const upload: SyncRemote['upload'] = async (...request) => {
      const answer = await remote.upload(...request)
      await scope?.inTurn()
      await this.#expectSamePast(pass, answer.position)
      return answer
    }
    return {
      localActions: new LocalActions(shared, scope ?? options),
      remoteActions: new RemoteActions(
        { ...shared, remote: { apply: (...request) => remote.apply(...request), upload } },
        { pass: this.#undoId, ...(signal && { signal }) },
      ),
    }
  }

  /**
   * Checks that the cluster was not restored while an upload ran in the background. The later of
   * two log positions can replace the earlier one only if both are in the cluster's history.
   *
   * @throws ABORTED if they are not. The upload is then treated as if its response had been lost
   */
  async #expectSamePast({ state: { facts }, options }: Pass, { epoch }: ClusterPosition) {
    if (epoch === facts.seen!.epoch) return
    const { isInPast, position } = await this.#components.remote.check(facts.seen, options)
    if (!isInPast || position.epoch !== epoch) throw concurrentChangeError()
  }

  /** Maps each action of a plan to the files that it removes or replaces. */
  #lossesByAction({ state }: Pass, plan: SyncPlan | undefined): Map<SyncAction, SyncItem[]> {
    const losses = new Map<SyncAction, SyncItem[]>()
    for (const action of plan?.actions ?? []) {
      const { item, side } = action
      if (!isLoss(action)) continue
      const items = side === 'remote' ? state.tree.subtree(item, side) : [item]
      losses.set(
        action,
        items.filter(({ folder, base }) => base && !folder),
      )
    }
    return losses
  }

  /**
   * Makes a dry run use the `.dpsignore` that a real pass would download first.
   * @returns false if that file would stay unchanged
   */
  async #pretendPatterns({ state: { tree }, options }: Pass, plan: SyncPlan): Promise<boolean> {
    if (patternChanges(tree, plan).length === 0) return false
    const item = tree.child(tree.root, 'remote', IGNORE_FILE)
    if (item && !isSmallFile(item.remote!)) return false
    const [bytes] = item
      ? await this.#components.remote.read([remoteVersionOf(tree, item)], options)
      : []
    if (bytes instanceof Error) throw bytes
    await this.#ignoreRules.pretend(new TextDecoder().decode(bytes))
    return true
  }

  /** Simulates all rounds of a dry run, and reports each step as if it had succeeded. */
  async #pretend(pass: Pass, first: SyncPlan, question: Halt | undefined): Promise<PassReport> {
    const { tree } = pass.state
    const unread = [...tree.unsettled].filter(({ local }) => local && local.content === undefined)
    const paths = new Map(unread.map((item) => [item.inode, tree.pathOf(item, 'local')]))
    const setContent = (item: SyncItem, content = `unread ${item.key}`) =>
      tree.set(item, 'local', changed(item.local!, { content }))
    const ignored = ignoredIn(tree)
    let plan = first
    while (plan.actions.length > 0 || plan.unread.length > 0) {
      for (const item of plan.unread) {
        const hash = this.#local.hash(paths.get(item.inode)!, stampOf(item), pass.options)
        setContent(item, await hash.catch(() => undefined))
      }
      pass.options.signal?.throwIfAborted()
      for (const action of plan.unread.length > 0 ? [] : plan.actions) {
        const { type, item, side } = action
        if ('to' in action && tree.isInside(action.to.parent, item, side)) continue
        // The item was removed together with its folder.
        if (type !== 'create' && !item[side]) continue
        pass.options.onStep?.(stepOf(tree, action))
        // A new local file does not need to be hashed.
        if (type === 'create' && item.local && item.local.content === undefined) setContent(item)
        recordAction(tree, action)
        if (type === 'create' && side === 'remote' && item.folder)
          tree.setListed(item, item.version)
      }
      plan = this.#correctedPlan(pass)
    }
    const moved = this.#pretendExposure(pass, ignored)
    return this.#report(pass, plan, question ?? moved)
  }

  /**
   * Reports the ignored entries that would be uploaded because the dry run has moved their folders
   * to paths that the ignore patterns no longer match.
   */
  #pretendExposure(
    { state: { tree }, options }: Pass,
    ignored: readonly IgnoredEntry[],
  ): Unignored | undefined {
    if (this.#init.direction === 'download-only') return undefined
    const paths: string[] = []
    for (const { parent, name, path: before } of ignored) {
      const path = tree.has(parent, 'local') ? tree.pathAt(parent, name, 'local') : before
      if (path === before) continue
      const isFolder = this.#components.disk.stat(before)?.kind === 'folder'
      if (this.#ignoreRules.filter.isExcluded(path, isFolder)) continue
      options.onStep?.({ action: 'create', side: 'remote', path, isFolder })
      paths.push(path)
    }
    const patterns = paths.map(patternOfPath)
    return paths.length > 0 ? questionAbout({ paths, patterns, keeping: patterns }) : undefined
  }

  /**
   * Saves the tree after syncing the affected local folders. A base must be saved only once the
   * directory entries that it describes are durable, because otherwise a power failure would look
   * like a change.
   */
  async #save({ state, touched, store }: Pass): Promise<void> {
    const { tree } = state
    if (tree.unsaved.size === 0) return
    for (const { base, local } of tree.unsaved) if (base && local) touched.add(local.parent)
    const paths = [...touched]
      .filter((each) => tree.has(each, 'local'))
      .map((each) => tree.pathOf(each, 'local'))
    await forEachConcurrently(FOLDER_SYNCS_AT_ONCE, paths, async (path) => {
      await this.#components.disk.syncFolder(path).catch((error) => {
        if (!isOutdated(error) && error.code !== 'EACCES') throw error
      })
    })
    const revision = await this.#revision.advance(state.facts.revision)
    state.facts.savedAtMs = this.#components.clock.now()
    await state.save(store, this.#components.newId(), revision)
    touched.clear()
    await this.#revision.confirm(revision)
  }

  #halted(halt: Halt): PassReport {
    const files = this.#memory?.state.tree.files ?? 0
    return {
      halt,
      files,
      pending: 0,
      diverged: 0,
      problems: [],
      conflicts: [],
      changes: 0,
      isSettling: false,
      retryInMs: undefined,
    }
  }

  #report(pass: Pass, plan: SyncPlan, halt: Halt | undefined): PassReport {
    const { state, failed, missing, stale, answer } = pass
    const { tree, facts } = state
    const pathOf = (item: SyncItem) => tree.pathOf(item, item.local ? 'local' : 'remote')
    const failures = [...failed.list(), ...pass.busy.list()].filter(({ item }) =>
      tree.needsPlan(item),
    )
    const problemOf = ({ item, reason }: { item: SyncItem; reason: string }) => ({
      path: pathOf(item),
      reason: readableName(reason),
    })
    // Sort the failures, because transfers finish in any order.
    const sorted = failures.map(problemOf).sort((a, b) => (a.path < b.path ? -1 : 1))
    const problems = [...sorted, ...plan.obstacles.map(problemOf)]
    const waits = [
      missing.local.dueInMs(),
      pass.layout.rescanInMs(),
      pass.untilQuietMs,
      stale.size > 0 || plan.unread.length > 0 ? 0 : undefined,
    ]
    const isSettling = waits.some((ms) => ms !== undefined)
    if (!isSettling) {
      this.#undoId = this.#components.newId()
      if (answer) {
        facts.answered = answer.id
        if (!halt) facts.recentLosses = []
        tree.unsaved.add(tree.root)
      }
    }
    const due = [...waits, ...failures.map(({ retryInMs }) => retryInMs)]
    return {
      halt,
      files: tree.files,
      pending: plan.pending.items,
      diverged: plan.diverged,
      problems: [
        ...problems,
        ...skippedIn(pass),
        ...this.#ignoreRules.filter.problems.map((reason) => ({ path: IGNORE_FILE, reason })),
      ],
      conflicts: [...tree.conflicts].map(pathOf).sort(),
      changes: pass.progress.doneItems,
      isSettling,
      retryInMs: leastOf(due),
    }
  }
}

function isLongRead({ local }: SyncItem): boolean {
  return local!.sizeBytes > QUICKLY_READ_BYTES
}

function isLoss({ type }: SyncAction): boolean {
  return type === 'remove' || type === 'update'
}

function leastOf(times: readonly (number | undefined)[]): number | undefined {
  return times.reduce(
    (least, ms) => (ms === undefined ? least : Math.min(ms, least ?? ms)),
    undefined,
  )
}

/**
 * Checks whether the tree must be saved before an action, because an older tree would misinterpret
 * its result after a crash. For example, the next scan could mistake a replaced file for a moved
 * one and overwrite it with this pair's own upload.
 */
function needsSavedTree({ type, side }: SyncAction): boolean {
  return type === 'conflict' || type === 'evict' || (type === 'update' && side === 'remote')
}

/** Returns the actions that change or remove the local `.dpsignore`. */
function patternChanges(tree: SyncTree, { actions }: SyncPlan): SyncAction[] {
  const items = SIDES.map((side) => tree.child(tree.root, side, IGNORE_FILE))
  return actions.filter(({ item, side }) => side === 'local' && items.includes(item))
}

/**
 * Checks whether the item is a `.dpsignore` that has changed in the cluster. Such a change wins
 * over a local removal, and waiting until the removal is confirmed would let uploads run before the
 * new patterns arrive.
 */
function bringsPatterns(tree: SyncTree, item: SyncItem): boolean {
  const { base, remote } = item
  if (!base || item !== tree.child(tree.root, 'remote', IGNORE_FILE)) return false
  return !isSameContent(remote!, base)
}

function questionAbout({ paths, patterns, keeping }: Omit<Exposure, 'items'>): Unignored {
  return {
    cause: 'unignored',
    entries: paths.length,
    examples: paths.slice(0, EXAMPLES),
    patterns,
    keeping,
  }
}

function ignoredIn(tree: SyncTree): IgnoredEntry[] {
  return [...tree.incomplete]
    .filter((parent) => tree.has(parent, 'local'))
    .flatMap((parent) =>
      [...(parent.folder!.skipped ?? [])]
        .filter(([, reason]) => reason === '')
        .map(([name]) => ({ parent, name, path: tree.pathAt(parent, name, 'local') })),
    )
}

/**
 * Records a move or removal that was rejected because of a read-only folder. Returns true if the
 * next plan can resolve it.
 */
function noteImmovable(
  { immovable }: Pass,
  action: SyncAction | undefined,
  error: unknown,
): boolean {
  if (action?.type !== 'move' && action?.type !== 'remove') return false
  const isRefused = error instanceof DpsError && error.reason === 'READ_ONLY_FOLDER'
  if (!isRefused || immovable.has(action.item)) return false
  immovable.add(action.item)
  return true
}

/**
 * Marks a file as lost in the cluster, so that the next plan repairs it.
 * @returns false if the file was already marked during this pass
 */
function noteLost({ state, lost, failed }: Pass, item: SyncItem): boolean {
  if (lost.has(item)) return false
  lost.add(item)
  failed.delete(item)
  state.tree.setLost(item, true)
  return true
}

function contentsOf({ local, remote }: SyncItem): string {
  return `${local!.content} ${remote!.content}`
}

/** Returns the closest ancestor of a missing item's former location that still exists locally. */
function formerFolder(tree: SyncTree, item: SyncItem): SyncItem {
  // Bases from different times may form a cycle.
  const above = new Set([item.base?.parent])
  for (const folder of above) {
    if (folder && tree.has(folder, 'local')) return folder
    above.add(folder?.base?.parent)
  }
  return tree.root
}

/** Returns the date in the local time zone, such as `2026-12-26`. */
function localDay(nowMs: number): string {
  const offsetMs = new Date(nowMs).getTimezoneOffset() * 60_000
  return new Date(nowMs - offsetMs).toISOString().slice(0, 10)
}

function merges(answer: SyncAnswer | undefined, cause: Halt['cause']): boolean {
  return answer?.choice === 'merge' && answer.cause === cause
}

/**
 * Marks the local folders involved in an item's action for a rescan, for example after the action
 * has failed.
 */
function markStale(
  { state: { tree }, stale }: Pass,
  item: SyncItem,
  action: SyncAction | undefined,
): void {
  const to = action && 'to' in action ? action.to : undefined
  for (const folder of [item.local?.parent, item.remote?.parent, to?.parent, item.folder && item]) {
    if (folder && tree.has(folder, 'local')) stale.set(folder, stale.get(folder) ?? false)
  }
}

/**
 * Returns a problem for each unreadable folder and each skipped entry that the scans have found,
 * apart from ignored entries.
 */
function skippedIn({ state: { tree } }: Pass): SyncProblem[] {
  const problems: SyncProblem[] = []
  for (const item of tree.incomplete) {
    if (!tree.has(item, 'local')) {
      tree.incomplete.delete(item)
      continue
    }
    const { skipped, unreadable } = item.folder!
    if (unreadable) problems.push({ path: tree.pathOf(item, 'local'), reason: unreadable })
    for (const [name, reason] of skipped ?? []) {
      if (reason === '' && !isUnfinishedMove(name)) continue
      const path = tree.pathAt(item, readableName(name), 'local')
      problems.push({ path, reason: reason || UNFINISHED_MOVE })
    }
  }
  return problems
}
