/** Keeps one local folder and one folder of the cluster equal: looks at both, plans, acts, and saves what it has seen. */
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
import { type FolderSelection, IGNORE_FILE, isLitter, patternOfPath } from './filter.js'
import { type Exposure, IgnoreRules } from './ignore-rules.js'
import {
  type DiskClaim,
  findConflictCopies,
  LocalActions,
  mayBeEqual,
  remoteVersionOf,
} from './local-actions.js'
import {
  changedMeanwhile,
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
import { FolderRevision } from './revision.js'
import { type BothActions, ROUND_MS, Round } from './round.js'
import { FileSamples } from './samples.js'
import { PairState } from './state.js'
import { findRestoredFiles, prepareMerge } from './step-back.js'
import { type TransferScope, Transfers } from './transfers.js'
import { BusyItems, FailedItems, MissingItems } from './waiting.js'

/** A local item counts as removed only after this time, because the other half of a move may come late. */
const REMOVAL_WAIT_MS = 2_000
/** The position is saved this often also without changes, because the cluster forgets old ones. */
const POSITION_SAVED_MS = 7 * DAY_MS
const FOLDER_SYNCS_AT_ONCE = 8
/** A larger file is hashed beside the rounds, like a transfer. */
const QUICKLY_READ_BYTES = 128 * 1024 * 1024
/** For each item of a plan, its round may run this long before a change ends it. So a long queue is not planned all the time. */
const UNDISTURBED_MS_PER_ITEM = 0.1
const UNFINISHED_MOVE =
  'it is the unfinished copy of a move: delete it, unless that is still running'

export interface SyncEngineComponents {
  disk: SyncDisk
  remote: SyncRemote
  trash: SyncTrash
  clock: Pick<Clock, 'now' | 'monotonicMs'>
  /** A text that no other call returns, in any process. */
  newId(): string
}

export interface SyncEngineInit extends FolderSelection {
  /** Also the beginning of the marker in the local folder. */
  pairId: string
  /** For the names of conflict copies. */
  device: string
  direction: 'two-way' | 'upload-only' | 'download-only'
  /** True: what is removed on one side stays on the other. */
  keepsRemoved: boolean
  /** False: mass changes are synced like others, and a restore is merged. A pair still asks if a disk may be missing. */
  asks: boolean
}

export interface PassOptions extends AbortOptions {
  /** Lists all local folders, not only those of the hints. The first pass always does. */
  isFull?: boolean
  /** Changes nothing, and doesn't wait for missing items to turn up. */
  isDryRun?: boolean
  /** The user's latest answer to a halt. */
  answer?: SyncAnswer | undefined
  /** Called after each change, or in place of it in a dry run. */
  onStep?(step: PlannedStep): void
  onProgress?(progress: PassProgress): void
  /** Called before each round, with what the pair asks while the rest goes on. */
  onQuestion?(question: Halt | undefined): void
  /**
   * Resolves when either side may have changed, but after at least `minMs`, and otherwise after `maxMs`. The pass then
   * looks at both sides again, while large files travel on. Without it, changes wait until a transfer has ended.
   */
  nextLook?(wait: { minMs: number; maxMs: number; signal: AbortSignal }): Promise<Look>
}

/** A look at both sides that has all hints until now, as at the beginning of a pass. */
export type Look = Pick<PassOptions, 'isFull' | 'answer'>

/** Everything that belongs to one loaded state. */
interface Memory {
  state: PairState
  stale: StaleFolders
  /** Local folders from which names were taken since the state was saved. */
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
  /** Undefined if there is none that wasn't carried out yet. */
  answer: SyncAnswer | undefined
  progress: PassProgress
  /** Undefined if the next scan only follows up on a round. */
  look: Look | undefined
  transfers: Transfers
  /** See `LocalActionsComponents`. */
  downloads: Map<Promise<void>, DiskClaim>
  /** Files that were found lost in the cluster. Each is repaired only once in a pass. */
  lost: Set<SyncItem>
  /** The {@link contentsOf} of files that have only grown at the source of a one-way pair. */
  grown: Set<string>
  /** The items that the cluster has refused to move or remove, because of a read-only folder. */
  immovable: Set<SyncItem>
  /** Milliseconds until the first file may be read that the last plan had to leave out. */
  untilQuietMs?: number | undefined
  /** As in `PlanRules`, if the cluster has answered that it was set back. */
  sharedIndex?: number
}

type Unignored = Halt & { cause: 'unignored' }

interface IgnoredEntry {
  parent: SyncItem
  name: string
  path: string
}

export class SyncEngine {
  readonly #components: SyncEngineComponents
  readonly #init: SyncEngineInit
  readonly #local: LocalFolder
  readonly #revision: FolderRevision
  readonly #hints = new Set<string>()
  readonly #ignoreRules: IgnoreRules
  readonly #batchSizes: Record<Side, BatchSize>
  #memory: Memory | undefined
  /** Names the `undo` that the next changes belong to. */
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

  /** Makes the next pass list this local folder. The path is relative to the folder of the pair, which is ''. */
  hint(path: string): void {
    this.#hints.add(path)
  }

  /**
   * Syncs until nothing more is possible now. Passes must not overlap. The process may end at any moment of one.
   *
   * @throws if the cluster can't be reached, or the database can't be written. The work up to then is kept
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
      look: options,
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
      // A dry run has changed the tree as if it had acted.
      if (isDryRun) this.#memory = undefined
      else await this.#save(pass)
    }
    const { halt } = report
    if (!halt || needsPlanConfirmation(halt) || isDryRun) return report
    return (await this.#endHalt(pass, halt)) ? await this.pass(store, options) : report
  }

  /**
   * Starts again with a folder that lacks the marker.
   *
   * @param patterns the last text of `.dpsignore`, which may have vanished together with the marker
   */
  async #adoptFolder(store: RecordStore, patterns = ''): Promise<void> {
    this.#local.clearIncoming()
    await this.#ignoreRules.refresh()
    await this.#ignoreRules.saveLostPatterns(patterns, false)
    await PairState.erase(store)
    // If the former folder comes back, it must not be taken for this one.
    await this.#local.setMarker(`${this.#init.pairId} ${this.#components.newId()}`)
  }

  /** Carries out the answer to a halt. @returns false if there is none */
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
      const [isFirst, isFull] = [pass.look !== undefined, pass.look?.isFull]
      await this.#takeAnswer(pass, pass.look?.answer)
      pass.look = undefined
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

  /** Takes out of a plan what the user must confirm first. @returns undefined if the tree has changed meanwhile */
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
    // A lost disk is asked about first, because it may be the cause of the exposure.
    const asksExposure = exposure && !question?.hasDiskChanged
    return { plan, question: asksExposure ? questionAbout(exposure) : question }
  }

  /** @param plan the last one of a pass */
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
      // A full or read-only disk must not stop the uploads. The next pass tries again.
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
    // One listing is no proof: a network drive may have been away for a moment.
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
      await scan.look(stale)
      // A disk that was unplugged meanwhile looks like one on which everything was removed.
      if ((await this.#local.marker()) !== facts.marker) return { cause: 'marker-missing' }
      // The scan may have found files that were saved after the patterns that ignore them.
      if (await this.#ignoreRules.refresh()) {
        stale.set(tree.root, true)
        return await this.#scanLocal(pass, isFirst)
      }
      if (await transfers.endBeforeScan((item) => scan.hasLeft(item)))
        return await this.#scanLocal(pass, isFirst)
      scan.apply()
      stale.clear()
      for (const [folder, isDeep] of scan.again) stale.set(folder, isDeep)
      // A disk may have dropped out during the scan.
      if (layout.needsFullScan()) stale.set(tree.root, true)
    }
    await this.#notePatterns(pass)
    // Only the first scan of a look has all hints, or lists everything.
    missing.local.update(tree, isFirst && scan.again.size === 0)
    if (stale.size === 0) layout.noteCompleteScan()
    return undefined
  }

  /** While a disk may be missing, a change of `.dpsignore` is not taken for the user's permission to upload. */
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
    // The answer ends with this pass, but the files may have to wait longer.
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
    await scan.look(before)
    if (!scan.isEmpty) {
      // The listings are then from the same cluster, and not later than the position that is saved with them.
      const after = await this.#checkRemote(pass, before.id)
      if ('cause' in after) return after
      // A restore begins a new epoch, and may have taken back what was listed.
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

  /** Asks which files the cluster has lost. */
  async #findLost(pass: Pass): Promise<void> {
    const { tree } = pass.state
    const files = await this.#components.remote.lost(pass.options)
    for (const item of tree.lost) if (!pass.lost.has(item)) tree.setLost(item, false)
    for (const { id, version } of files) {
      const item = tree.withId(id)
      if (item?.remote && item.version === version) noteLost(pass, item)
    }
  }

  /** @param id of the remote folder; -1 if the pair has never seen it */
  #mayCreateFolder(id: number): boolean {
    return id < 0 && this.#init.direction !== 'download-only'
  }

  /** Plans, after reading the files that the planner asks for. */
  async #plan(pass: Pass): Promise<SyncPlan> {
    const [tried, compared] = [new Set<SyncItem>(), new Set<SyncItem>()]
    for (;;) {
      const plan = this.#correctedPlan(pass)
      if (await pass.transfers.endUnplanned(plan)) continue
      // A file that is still unread has changed meanwhile, and needs a scan first.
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
      if (plan.corrections.length === 0 || pass.transfers.hinders(plan)) return plan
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
      isLitter,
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
    // The next round then uploads nothing, and the new patterns may ignore the same entries.
    const isEarly = !options.isDryRun && patternChanges(tree, plan).length > 0
    if (isEarly || this.#init.direction === 'download-only') return undefined
    return await this.#ignoreRules.exposure(tree)
  }

  /** The actions of a plan. Removals and replacements wait while files are hashed that may lead to a question. */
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
    // New patterns come first, so that nothing is uploaded that they ignore.
    const first = patternChanges(tree, plan)
    const planned = first.length > 0 ? first : this.#unquestionable(pass, plan)
    if (first.length > 0 && (await transfers.endUnplanned({ ...plan, actions: first }))) return
    const actions = await this.#round(pass).verified(planned)
    // With its base, an evicted file would look removed after a crash, if its folder is selected again.
    for (const { type, item } of actions)
      if (type === 'evict') correct(tree, { type: 'forget', item })
    // A question must outlast a crash, also if its first losses no longer count by then.
    if (actions.some(needsSavedTree) || tree.asked.size > 0) await this.#save(pass)
    await this.#runUntilChange(pass, plan, actions)
    await this.#save(pass)
    // A failed read may have found damage, and a member tells the others only a few of its losses at a time.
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
    const onLook = (look: Look) => {
      pass.look = look
      if (look.isFull) stale.set(state.tree.root, true)
      round.interrupt()
    }
    const minMs = Math.min(ROUND_MS, plan.pending.items * UNDISTURBED_MS_PER_ITEM)
    const wait = { minMs, maxMs: leastOf(waits) ?? Infinity, signal: waiting.signal }
    options.nextLook?.(wait).then(onLook, () => {})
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

  /** @param scope of the large file, if the actions are for one */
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
   * The pass has gone on during an upload, and the cluster may have been restored meanwhile. The later of two positions
   * stands for both only if the cluster has had both.
   *
   * @throws ABORTED otherwise. The upload then counts as one whose answer was lost
   */
  async #expectSamePast({ state: { facts }, options }: Pass, { epoch }: ClusterPosition) {
    if (epoch === facts.seen!.epoch) return
    const { isInPast, position } = await this.#components.remote.check(facts.seen, options)
    if (!isInPast || position.epoch !== epoch) throw changedMeanwhile()
  }

  /** The files that each action removes or replaces. */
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

  /** Lets a dry run use the `.dpsignore` that a real pass would get first. @returns false if the file stays as it is */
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

  /** Reports the steps of all rounds as if each succeeded. */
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
        // It went with its folder.
        if (type !== 'create' && !item[side]) continue
        pass.options.onStep?.(stepOf(tree, action))
        // A new local file needs no hash.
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

  /** Reports the uploads of ignored entries whose folders a dry run has moved away from their patterns. */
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

  /** A base is saved only when the local names that it stands for are durable. Otherwise a power cut would look like a change. */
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
    // Transfers end in any order.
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
 * Whether a crash after the action would make an older tree misread it. For example, the next scan might take a replaced
 * file for a moved one, and overwrite it with this pair's own upload.
 */
function needsSavedTree({ type, side }: SyncAction): boolean {
  return type === 'conflict' || type === 'evict' || (type === 'update' && side === 'remote')
}

/** The actions that give the local `.dpsignore` another text, or take it away. */
function patternChanges(tree: SyncTree, { actions }: SyncPlan): SyncAction[] {
  const items = SIDES.map((side) => tree.child(tree.root, side, IGNORE_FILE))
  return actions.filter(({ item, side }) => side === 'local' && items.includes(item))
}

/**
 * Whether the item is a `.dpsignore` that has changed in the cluster. That wins over a local removal. Waiting until the
 * removal is certain would let uploads overtake the patterns.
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

/** Records a move or removal that a read-only folder has prevented. Returns true if the next plan can resolve it. */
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

/** @returns false if this pass knew it already */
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

/** The nearest local folder above the place from which an item is missing. */
function formerFolder(tree: SyncTree, item: SyncItem): SyncItem {
  // Bases from different times may form a cycle.
  const above = new Set([item.base?.parent])
  for (const folder of above) {
    if (folder && tree.has(folder, 'local')) return folder
    above.add(folder?.base?.parent)
  }
  return tree.root
}

/** Like `2026-12-26`. */
function localDay(nowMs: number): string {
  const offsetMs = new Date(nowMs).getTimezoneOffset() * 60_000
  return new Date(nowMs - offsetMs).toISOString().slice(0, 10)
}

function merges(answer: SyncAnswer | undefined, cause: Halt['cause']): boolean {
  return answer?.choice === 'merge' && answer.cause === cause
}

/** Makes the next scans look at the places of a failed action. */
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

/** What the scans could not take in. */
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
