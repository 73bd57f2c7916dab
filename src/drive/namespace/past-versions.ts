/**
 * Lists, restores and deletes past versions, which are namespace entries that were replaced or
 * removed. This file implements version history, the trash and `undo`.
 *
 * Past versions are records in the replicated state, and are kept for at least the undo window of
 * their folder. The trash is the subset that was removed rather than replaced. A version can also
 * be history-only: it is no longer listed, but is retained because a sealed state still contains
 * it.
 *
 * Each operation is planned on a view of the state and then applied through commands, which check
 * the plan again. An undo is applied in batches and is not atomic. Its steps carry the versions
 * that they expect, so an entry that has changed in the meantime is reported as a conflict while
 * the other entries are still undone.
 *
 * A restore does not destroy what it replaces, because the replaced entry becomes a past version
 * too. Only emptying the trash and shortening an undo window destroy data. Both can be previewed.
 * Emptying the trash, or setting a window to 0, fails if it would remove files from sealed states,
 * unless the caller explicitly allows that.
 *
 * Callers with restricted access pass `mayUse`, which hides the versions of paths that they cannot
 * access (see `placed-versions.ts`).
 */
import {
  type AbortOptions,
  batches,
  DpsError,
  plural,
  shellWord,
  toDpsError,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  authorName,
  authorOf,
  type Detour,
  type DirectoryId,
  endOf,
  historyUntilMs,
  infoOf,
  isKeptVersion,
  listEntries,
  mayDropEarly,
  mayWrite,
  type NamesakeOptions,
  type NumberedVersion,
  namesInPath,
  nearestFolder,
  noSafePlace,
  onlyChange,
  PAST_VERSIONS_MAX,
  type PastSpace,
  pastAccess,
  pastSpace,
  pastVersionOf,
  pastVersions,
  pathAt,
  pathOfNames,
  pinnedPlace,
  placeOf,
  plainPath,
  quotasAbove,
  type RestoreItem,
  RestorePlaces,
  type ResultOf,
  ROOT_DIRECTORY,
  refusal,
  restoreEntry,
  type SealedFiles,
  type StateClient,
  sealedAmong,
  sealedBelow,
  statEntry,
  UNDO_AUTHOR,
  type UndoWindows,
  undoWindows,
  type View,
  versioningOf,
  withdrawRemoved,
} from '../../metadata/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { CallOptions, ContentOpenOptions } from '../../read/index.js'
import { pathInfo, putAuthorOf } from './paths.js'
import {
  type PathRights,
  type PlacedVersion,
  placedVersions,
  versionsOfPath,
} from './placed-versions.js'
import { folderOfPlace } from './quotas.js'
import { entryAt } from './sync-plan.js'
import type { ExpectedVersion, OpenPath, PastEntry, UndoneEntry } from './types.js'
import {
  batchesOf,
  type MayChange,
  planRewind,
  planUndo,
  UndoProgress,
  type UndoStep,
} from './undo.js'

/** Number of entries per page of a trash listing. */
const TRASH_PAGE = 1000

/** The result of restoring a past version. */
export interface RestoredVersion {
  path: string
  version: number
  replaced: boolean
  /** Set if a shared namesake was avoided. With `namesakes: 'ask'`, nothing was restored then. */
  detour?: Detour
}

interface StepOutcome {
  change: ResultOf<'restore'>['items'][number]
  detour: Detour | undefined
}

export interface PastVersionsComponents {
  metadata: StateClient
  files: Pick<FilesService, 'open'>
  /** Peer ID of this node, which is recorded as the author of the changes. */
  peerId: string
}

/**
 * Lists, restores and deletes past versions. Methods fail with the same errors as other namespace
 * changes. A restore can itself be undone, because every entry that it replaces also becomes a past
 * version.
 */
export class PastVersions {
  readonly #components: PastVersionsComponents
  /** Cached result of the last `space` call, because the web app polls it. */
  #counted: { view: View; index: number; space: PastSpace } | undefined

  constructor(components: PastVersionsComponents) {
    this.#components = components
  }

  /**
   * Returns the past versions of a path, newest first. A file's versions follow it when it is
   * moved.
   */
  async versions(
    path: string,
    { mayUse, ...call }: CallOptions & PathRights = {},
  ): Promise<PastEntry[]> {
    const view = await this.#components.metadata.read(call)
    const versions = await versionsOfPath(view, path, { ...call, mayUse })
    return versions.map((version) => pastEntry(view, version))
  }

  /**
   * Opens one of a file's past {@link versions} for reading. The caller must close the handle.
   *
   * @throws NOT_FOUND if the version does not exist or belongs to another path; FAILED_PRECONDITION
   *   for a folder or a symbolic link
   */
  async open(
    path: string,
    number: number,
    {
      mayUse,
      stale = false,
      onStale,
      ...fetching
    }: ContentOpenOptions & PathRights & { stale?: boolean } = {},
  ): Promise<OpenPath> {
    const { metadata, files } = this.#components
    const { signal, caller } = fetching
    const view = await metadata.read({ stale, onStale, signal })
    const versions = await versionsOfPath(view, path, { signal, mayUse, caller })
    const found = versions.find(({ version }) => version.number === number)
    if (found === undefined) throw noVersion(plainPath(path), number)
    const { entry, name } = found.version
    if (entry.kind !== 'file') {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `version ${number} of ${plainPath(path)} is a ${entry.kind}`,
      )
    }
    const cid = cidOfBytes(entry.fileId)
    const info = { ...pathInfo(view, found.path, { ...entry, name }), cid }
    return Object.assign(await files.open(cid, fetching, info.sizeBytes), { info })
  }

  /**
   * Lists the entries in the trash in pages, newest first.
   *
   * @param options.all also lists the earlier versions of files that were replaced
   */
  async *trash({
    all = false,
    mayUse,
    ...call
  }: CallOptions & PathRights & { all?: boolean } = {}): AsyncGenerator<PastEntry[]> {
    const view = await this.#components.metadata.read(call)
    const listed = async function* () {
      for await (const page of placedVersions(view, { ...call, mayUse })) {
        yield* page.filter(({ version }) => !version.isHistoryOnly && (all || !version.isReplaced))
      }
    }
    // Regroup into fixed-size pages. The state's own page sizes would reveal how many versions of
    // other users lie between the caller's.
    for await (const page of batches(listed(), TRASH_PAGE)) {
      yield page.map((version) => pastEntry(view, version))
    }
  }

  /**
   * Restores a past version of a path. If the caller may only read the version, restores a copy.
   * Unless `to` is another path, shared namesakes are treated as `restore-places.ts` describes.
   *
   * @param options.number the version number, as listed by {@link versions}; defaults to the latest
   *   version
   * @param options.to the path to restore to; defaults to the same path
   */
  async restore(
    path: string,
    {
      number,
      to,
      version: expected,
      mayUse,
      namesakes,
      ...call
    }: CallOptions &
      PathRights &
      ExpectedVersion &
      NamesakeOptions & { number?: number; to?: string } = {},
  ): Promise<RestoredVersion> {
    const { metadata, peerId: by } = this.#components
    const view = await metadata.read(call)
    const reader = call.caller && { ...call.caller, needs: 'read' as const }
    const versions = await versionsOfPath(view, path, { ...call, mayUse, caller: reader })
    const couldRead = pastAccess(view, reader)
    const isWanted = (each: NumberedVersion) =>
      (number === undefined || each.number === number) && couldRead(each.path || '/', endOf(each))
    const found = versions.find(({ version }) => isWanted(version))
    const version = found?.version ?? (await fromEndedFolder(view, path, isWanted, call))
    if (version === undefined) throw noVersion(plainPath(path), number)
    const isWritable =
      mayWrite(view, call.caller, found?.ownPath ?? path, 0) &&
      pastAccess(view, call.caller)(version.path || '/', endOf(version))
    const hasFollowed = found?.path === plainPath(path) && found.ownPath !== found.path
    const wanted = to !== undefined || hasFollowed || !isWritable ? placeOf(to ?? path) : undefined
    const places = new RestorePlaces(view, { ...call, namesakes })
    let { names, detour } =
      to !== undefined && plainPath(to) !== plainPath(path)
        ? { names: wanted!.names, detour: undefined }
        : await places.chooseForVersion(version, wanted?.names)
    if (detour && namesakes === 'ask') return { path: '', version: 0, replaced: false, detour }
    // The name that a moved file once had may belong to another file by now.
    const isTaken = detour && !detour.isFile && names && hasFollowed && entryAt(view, names)
    if (names === undefined || isTaken) throw noSafePlace(detour!)
    // A folder can't replace another entry, so it returns beside it.
    const mayRename =
      version.entry.kind === 'directory' && to === undefined && expected === undefined
    if (mayRename && entryAt(view, names)) names = (await places.unusedName(names)) ?? names
    if (!isWritable) {
      const copy = await this.#restoreCopy(view, version, pathOfNames(names), expected, call)
      return { ...copy, ...(detour && { detour }) }
    }
    if (version.entry.kind === 'directory') await withdrawRemoved(metadata, call)
    const items = [{ past: version.number, expected, place: pinnedPlace(view, names) }]
    const change = onlyChange(await metadata.execute({ type: 'restore', items, by }, call))
    const restored = { version: change.version, replaced: change.replaced }
    return { path: pathOfNames(change.names ?? []), ...restored, ...(detour && { detour }) }
  }

  /** Restores a copy of a version that the caller may only read. The version itself is kept. */
  async #restoreCopy(
    now: View,
    { entry, name, untilIndex: index, endedAtMs: timeMs }: NumberedVersion,
    to: string,
    expected: number | undefined,
    call: CallOptions,
  ): Promise<RestoredVersion> {
    const { metadata, peerId } = this.#components
    const place = placeOf(to)
    const replaced = entryAt(now, place.names) !== undefined
    const version = entry.kind === 'directory' ? 0 : expected
    const source = { metadata, peerId, past: now, now, moment: { index, timeMs } }
    const { failed, failures } = await restoreEntry(
      source,
      { entry: infoOf(now, name, entry), to: place, version },
      call,
    )
    if (failed > 0) {
      const others = failed > 1 ? ` (and ${plural(failed - 1, 'other error')})` : ''
      throw new DpsError('FAILED_PRECONDITION', `${failures[0]}${others}`)
    }
    const restored = statEntry(await metadata.read(call), place)
    return { path: plainPath(to), version: restored.version, replaced }
  }

  /**
   * Undoes the most recent change made through this node: restores the entries that it replaced or
   * removed, removes those that it added, and moves back those that it moved. With `sinceMs`,
   * undoes the changes made through all nodes since that time. Yields the affected entries in
   * pages.
   *
   * @param options.change undoes the change with this number, even if it was made through another
   *   node
   * @param options.path limits the undo to this path and everything under it
   * @param options.mayChange checks whether the caller may change a path. It is needed because
   *   entries may have moved into or out of `path`
   * @param options.intoShared restores into shared namesakes too (see `restore-places.ts`)
   */
  async *undo({
    sinceMs,
    change,
    path = '/',
    intoShared = false,
    ...call
  }: CallOptions & {
    intoShared?: boolean
    sinceMs?: number
    change?: number
    path?: string
    mayChange?: MayChange
  } = {}): AsyncGenerator<UndoneEntry[]> {
    const { metadata, peerId } = this.#components
    const view = await metadata.read(call)
    const below = plainPath(path)
    const by = authorOf(view, call.caller) ?? peerId
    const planned =
      sinceMs === undefined
        ? await planUndo(view, { ...call, ...(change ? { change } : { by }), below })
        : undefined
    const steps = planned?.steps ?? (await planRewind(view, { ...call, timeMs: sinceMs!, below }))
    let explained = 0
    const progress = new UndoProgress(view)
    const places = new RestorePlaces(view, { ...call, namesakes: intoShared ? 'use' : 'avoid' })
    for (const next of batchesOf(steps)) {
      const batch = next.map((step) => progress.resolve(step))
      const moves = batch.filter((step) => step.kind === 'moveBack')
      // Earlier batches may have moved shared files and folders.
      if (moves.length > 0) places.forgetReaders()
      // All destinations are chosen first, because a move of this batch may change who reads them.
      const targets = await Promise.all(moves.map((move) => places.chooseForMove(move)))
      const entries =
        moves.length > 0
          ? await Promise.all(
              moves.map((move, at) => this.#moveBack(move, targets[at]!, progress, call)),
            )
          : await this.#restoreAll(batch, places, progress, call)
      for (const [at, entry] of entries.entries()) {
        const { error } = entry
        if (planned === undefined || error === undefined || !CONFLICTS.has(error.code)) continue
        if (explained++ >= EXPLAINED_MAX) break
        const step = batch[at]!
        // If the destination of a reverted move already exists, the conflict is at that
        // destination.
        const isAtTarget = step.kind === 'moveBack' && error.code === 'ALREADY_EXISTS'
        const path = (isAtTarget && pathAt(view, step.to)) || step.path
        entry.error = await this.#withLaterChange(error, path, planned.index, call)
      }
      yield entries
    }
  }

  /**
   * Replaces a conflict error with one that identifies the later change to the path that must be
   * undone first. Returns the original error if there is no such change.
   */
  async #withLaterChange(
    cause: DpsError,
    path: string,
    refusedIndex: number,
    call: AbortOptions & { mayChange?: MayChange },
  ): Promise<DpsError> {
    const view = await this.#components.metadata.read(call)
    const later = await planUndo(view, { ...call, below: path }).catch((error) => {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
    })
    if (!later || later.index <= refusedIndex) return cause
    const author = authorName(view, later.by)
    return new DpsError(cause.code, `${path} was changed again through ${author}`, {
      hint: `undo that change first: dps-node undo ${shellWord(path)} --change ${later.change}`,
      cause,
    })
  }

  async #restoreAll(
    steps: readonly UndoStep[],
    places: RestorePlaces,
    progress: UndoProgress,
    call: AbortOptions,
  ): Promise<UndoneEntry[]> {
    const outcomes = await this.#applySteps(steps, places, call)
    return steps.map((step): UndoneEntry => {
      if (step.kind === 'keep') return keptEntry(step)
      const { change, detour } = outcomes.get(step)!
      progress.record(step, 'code' in change ? undefined : change.version)
      const error = 'code' in change ? { error: refusal(change) } : {}
      if (step.kind !== 'restore') {
        return { path: step.path, change: 'added', changedAtMs: step.timeMs, ...error }
      }
      const { isReplaced, endedAtMs } = step.past
      const names = 'code' in change ? undefined : change.names
      return {
        path: names === undefined ? step.path : pathOfNames(names),
        change: isReplaced ? 'replaced' : 'removed',
        changedAtMs: endedAtMs,
        ...(detour && { detour }),
        ...error,
      }
    })
  }

  /**
   * Executes the steps that restore or remove entries. A version whose folder is gone is restored
   * by its path, unless that leads into a shared namesake.
   */
  async #applySteps(
    steps: readonly UndoStep[],
    places: RestorePlaces,
    call: AbortOptions,
  ): Promise<Map<UndoStep, StepOutcome>> {
    const { metadata, peerId: by } = this.#components
    const outcomes = new Map<UndoStep, StepOutcome>()
    const isHomeless = (view: View, { directoryId, path }: NumberedVersion) =>
      path !== '' && pathAt(view, { directoryId, names: [] }) === undefined
    // The first step of a round never waits, so the rounds end.
    for (let left = steps; left.length > 0; ) {
      const view = await metadata.read(call)
      // Earlier steps may have moved or restored shared folders.
      places.forgetReaders()
      const sent: { step: UndoStep; item: RestoreItem; detour?: Detour | undefined }[] = []
      const waiting: (UndoStep & { kind: 'restore' })[] = []
      let hasFolders = false
      for (const step of left) {
        if (step.kind === 'remove')
          sent.push({ step, item: { place: step.place, expected: step.expected } })
        if (step.kind !== 'restore') continue
        const { past, expected } = step
        const item = { past: past.number, expected }
        if (!isHomeless(view, past)) {
          // Only a file that is about to take a vacant name can meet the link of another one.
          const isVacant = past.entry.kind === 'file' && !past.isReplaced
          const { names, detour } = isVacant ? await places.chooseForVersion(past) : {}
          if (!detour?.isFile) sent.push({ step, item })
          else if (names) {
            const moved = { expected: 0, place: pinnedPlace(view, names) }
            sent.push({ step, item: { ...item, ...moved }, detour })
          } else outcomes.set(step, { change: noUndoPlace(detour), detour })
        } else if (hasFolders) {
          // An earlier step may bring the folder back. If it doesn't, this one is tried again.
          const place = { directoryId: past.directoryId, names: [past.name] }
          sent.push({ step, item: { ...item, place } })
          waiting.push(step)
        } else {
          const { names, detour } = await places.chooseForVersion(past, namesInPath(past.path))
          // The planned condition is about the namesake, unless it guards against a later change.
          const there = step.follows || past.isReplaced ? expected : 0
          const moved = detour && names && { expected: there, place: pinnedPlace(view, names) }
          if (names) sent.push({ step, item: { ...item, ...moved }, detour })
          else outcomes.set(step, { change: noUndoPlace(detour!), detour })
        }
        hasFolders ||= past.entry.kind === 'directory'
      }
      if (hasFolders) await withdrawRemoved(metadata, call)
      const restore = { type: 'restore' as const, items: sent.map(({ item }) => item), by }
      const changes = sent.length === 0 ? [] : (await metadata.execute(restore, call)).items
      for (const [at, { step, detour }] of sent.entries())
        outcomes.set(step, { change: changes[at] ?? NO_RESULT, detour })
      const failed = waiting.filter((step) => 'code' in outcomes.get(step)!.change)
      const after = failed.length === 0 ? view : await metadata.read(call)
      left = failed.filter(({ past }) => isHomeless(after, past))
    }
    return outcomes
  }

  async #moveBack(
    step: UndoStep & { kind: 'moveBack' },
    { to, detour }: Awaited<ReturnType<RestorePlaces['chooseForMove']>>,
    progress: UndoProgress,
    call: AbortOptions,
  ): Promise<UndoneEntry> {
    const { from, path, timeMs, expected } = step
    const { metadata } = this.#components
    const moved = { change: 'moved' as const, changedAtMs: timeMs, movedTo: path }
    try {
      const expectedFrom = expected === undefined ? {} : { expectedFrom: expected }
      if (detour?.to === '') throw noSafePlace(detour)
      const move = { from, to, into: false, expectedTo: 0, ...expectedFrom }
      const done = await metadata.execute({ type: 'rename', ...move, by: UNDO_AUTHOR }, call)
      progress.record(step, done.version)
    } catch (error) {
      if (!(error instanceof DpsError) || !REFUSALS.has(error.code)) throw error
      progress.record(step, undefined)
      return { path, ...moved, error }
    }
    const now = await metadata.read({ ...call, stale: true })
    return { path: pathAt(now, to) ?? path, ...moved, ...(detour && { detour }) }
  }

  /** Checks whether a quota applies to a path. */
  async hasQuota(path: string, call: CallOptions = {}): Promise<boolean> {
    const view = await this.#components.metadata.read(call)
    const place = placeOf(path)
    const folder = nearestFolder(view, place).directoryId ?? folderOfPlace(view, place)
    return quotasAbove(view, folder).length > 0
  }

  /**
   * Previews what {@link empty} would remove from the trash, and returns the log index at which the
   * preview was computed.
   */
  async planEmpty({
    keepsSealed,
    ...options
  }: TrashSelection & CallOptions & { keepsSealed: boolean }): Promise<{
    items: PastItems
    index: number
  }> {
    const view = await this.#components.metadata.read(options)
    const index = view.appliedIndex
    const versions = await droppable(view, options)
    const { sealed } = await sealedAmong(view, keepsSealed ? versions : [], options)
    const items: PastItems = { count: 0, examples: [] }
    for (const version of versions.reverse()) {
      const stays = sealed.has(version.number) && !isQuotaTrash(view, version)
      if (!stays && !version.isHistoryOnly) addItem(items, view, version)
    }
    return { items, index }
  }

  /** Returns the files that emptying the trash would also remove from retained states. */
  async sealedInTrash(options: TrashSelection & CallOptions = {}): Promise<SealedFiles> {
    const view = await this.#components.metadata.read(options)
    return (await sealedAmong(view, await droppable(view, options), options)).lost
  }

  /**
   * Permanently deletes the entries in the trash. Skips entries that are in a locked history block,
   * and versions that a versioned bucket retains.
   *
   * @param options.sealed how to handle files that are part of retained states. `drop` also removes
   *   the files reported by {@link sealedInTrash} from those states. `keep` leaves them in the
   *   trash or, if a quota applies, only in the history, so that they free up trash space. If
   *   omitted, retained states must not lose any files
   * @returns the number of versions that were deleted
   * @throws FAILED_PRECONDITION if retained states would lose files, in which case nothing is
   *   deleted
   */
  async empty({
    sealed: choice,
    ...options
  }: TrashSelection & CallOptions & { sealed?: 'drop' | 'keep' } = {}): Promise<number> {
    const view = await this.#components.metadata.read(options)
    const versions = await droppable(view, options)
    const { sealed, losing, lost } = await sealedAmong(view, versions, options)
    if (choice === undefined && lost.files > 0) throw takesFromHistory(lost)
    const unsealed = (isListed: boolean) =>
      versions
        .filter(({ number, isHistoryOnly }) => !sealed.has(number) && !isHistoryOnly === isListed)
        .map(({ number }) => number)
    // These versions are not in the trash and no retained state needs them any more, so they are
    // left out of the count.
    await this.#drop(unsealed(false), false, options)
    const forced = choice === 'drop' ? [...losing] : []
    const dropped = await this.#drop([...unsealed(true), ...forced], false, options)
    if (choice === 'keep') {
      const after = await this.#components.metadata.read(options)
      const left = (await droppable(after, options, isQuotaTrash)).map(({ number }) => number)
      return dropped + (await this.#drop(left, true, options))
    }
    // Other files currently have the same data, but they may be removed before the retained states
    // expire, so keep these versions in the history.
    const copied = [...sealed].filter((number) => !losing.has(number))
    return dropped + (await this.#drop(copied, true, options))
  }

  async #drop(numbers: number[], keepsHistory: boolean, call: CallOptions): Promise<number> {
    const { metadata, peerId: by } = this.#components
    let dropped = 0
    for (let at = 0; at < numbers.length; at += PAST_VERSIONS_MAX) {
      for (let versions = numbers.slice(at, at + PAST_VERSIONS_MAX); versions.length > 0; ) {
        const drop = { type: 'dropVersions' as const, versions, expiredOnly: false, keepsHistory }
        const result = await metadata.execute({ ...drop, by }, call)
        // The remaining versions are locked.
        if (result.dropped === 0) break
        dropped += result.dropped
        // A command stops early if it covers many large files, so retry with the versions that are
        // left.
        const after = await metadata.read(call)
        versions = versions.filter((number) => pastVersionOf(after, number) !== undefined)
      }
    }
    return dropped
  }

  /**
   * Returns the space used by past versions, and the cluster's undo window. Reads the local
   * replica.
   */
  async space(call: CallOptions = {}): Promise<PastSpace & { windowMs: number }> {
    const view = await this.#components.metadata.read({ ...call, stale: true })
    const index = view.appliedIndex
    if (this.#counted?.view !== view || this.#counted.index !== index) {
      this.#counted = { view, index, space: await pastSpace(view, call) }
    }
    return { ...this.#counted.space, windowMs: undoWindows(view).clusterMs }
  }

  /**
   * Lists the undo windows: first the cluster's, under the path `/`, and then those of the folders
   * that override it.
   */
  async windows(call: CallOptions = {}): Promise<{ path: string; windowMs: number }[]> {
    const view = await this.#components.metadata.read(call)
    const { clusterMs, folders } = undoWindows(view)
    const own = [...folders].flatMap(([directoryId, windowMs]) => {
      const path = pathAt(view, { directoryId, names: [] })
      return path === undefined ? [] : [{ path, windowMs }]
    })
    own.sort((a, b) => (a.path < b.path ? -1 : 1))
    return [{ path: '/', windowMs: clusterMs }, ...own]
  }

  /**
   * Sets how long past versions under a folder are kept. With a window of 0, files are permanently
   * deleted as soon as they are replaced or removed, even from the retained states that contain
   * them.
   *
   * @param windowMs the undo window in milliseconds, or undefined to inherit it from the parent
   *   folder
   * @param options.force allows a window of 0 even if retained states contain files from this
   *   folder
   * @param options.dryRun reports the effects without changing anything
   * @returns `sealed`, the files that retained states will lose once they are replaced or removed;
   *   and, in a dry run, `shortened`, the past versions that would expire sooner
   * @throws FAILED_PRECONDITION if retained states would lose files, or if a versioned bucket could
   *   no longer keep its versions
   */
  async setWindow(
    windowMs: number | undefined,
    {
      path = '/',
      force = false,
      dryRun = false,
      version: expected,
      ...call
    }: CallOptions & { path?: string; force?: boolean; dryRun?: boolean; version?: number } = {},
  ): Promise<{ sealed: SealedFiles; shortened?: PastItems }> {
    const { metadata } = this.#components
    const view = await metadata.read(call)
    const place = placeOf(path)
    const { directoryId } = statEntry(view, place)
    if (directoryId === undefined)
      throw new DpsError('FAILED_PRECONDITION', `${path} is not a folder`)
    const isRoot = directoryId === ROOT_DIRECTORY
    if (isRoot && windowMs === undefined) {
      throw new DpsError('INVALID_ARGUMENT', 'the root folder has no parent folder to inherit from')
    }
    const after = windowsWith(view, directoryId, windowMs)
    await checkBuckets(view, after, call)
    const isSwitchedOff =
      after.windowMs(directoryId) === 0 && undoWindows(view).windowMs(directoryId) > 0
    const sealed = isSwitchedOff
      ? await sealedBelow(view, { directoryId, names: place.names }, call)
      : { files: 0, sizeBytes: 0, examples: [] }
    if (dryRun) return { sealed, shortened: await shortenedBy(view, after, call) }
    if (sealed.files > 0 && !force) throw takesFromHistory(sealed)
    const window = windowMs === undefined ? {} : { windowMs }
    if (isRoot)
      await metadata.execute({ type: 'setUndoWindow', windowMs: windowMs!, expected }, call)
    else await metadata.execute({ type: 'setFolderWindow', place, ...window, expected }, call)
    return { sealed }
  }
}

/** Summary of the past versions that are about to be deleted, for a confirmation prompt. */
interface PastItems {
  count: number
  /** Paths of the newest versions. */
  examples: string[]
}

/**
 * Maximum number of example paths in a confirmation prompt, chosen so that the prompt fits on one
 * screen.
 */
const EXAMPLES_MAX = 20

function addItem(
  items: PastItems,
  view: View,
  { directoryId, name, path, entry }: NumberedVersion,
): void {
  if (items.count++ >= EXAMPLES_MAX) return
  const shown = pathAt(view, { directoryId, names: [name] }) ?? (path || name)
  items.examples.push(entry.kind === 'directory' ? `${shown}/` : shown)
}

async function shortenedBy(
  view: View,
  after: UndoWindows,
  options: AbortOptions,
): Promise<PastItems> {
  const before = undoWindows(view)
  const items: PastItems = { count: 0, examples: [] }
  for await (const page of pastVersions(view, { ...options, newestFirst: true })) {
    for (const version of page) {
      if (isKeptVersion(versioningOf(view, version.directoryId), version)) continue
      if (after.keptUntilMs(version) < before.keptUntilMs(version)) addItem(items, view, version)
    }
  }
  return items
}

export interface TrashSelection {
  /**
   * Selects only versions that were replaced or removed at or before this log index. 0 means no
   * limit.
   */
  untilIndex?: number
  /** Also selects the earlier versions of files that were replaced. */
  all?: boolean
  /** Selects only entries that the trash lists at or under this path. */
  path?: string
  /**
   * Permission check for a caller whose access is limited to certain folders. If it is set, only
   * versions that count against a quota can be deleted.
   */
  mayUse?: PathRights['mayUse']
}

/** Returns the selected past versions that are eligible for deletion, oldest first. */
async function droppable(
  view: View,
  { all = false, path = '/', untilIndex, mayUse, caller, signal }: TrashSelection & CallOptions,
  // Lock expiry is ignored here, because the command checks it against the cluster's time.
  isWanted = (view: View, version: NumberedVersion) =>
    mayDropEarly(view, version, Number.POSITIVE_INFINITY),
): Promise<NumberedVersion[]> {
  const { names } = placeOf(path)
  const found: NumberedVersion[] = []
  for await (const page of placedVersions(view, { mayUse, caller, signal })) {
    for (const { version, path } of page) {
      if (version.isReplaced && !all) continue
      if (untilIndex && version.untilIndex > untilIndex) continue
      const own = namesInPath(path)
      if (!names.every((name, at) => own[at] === name)) continue
      if (mayUse !== undefined && quotasAbove(view, version.directoryId).length === 0) continue
      if (isWanted(view, version)) found.push(version)
    }
  }
  return found.reverse()
}

/**
 * Checks whether a version counts against a quota's trash space and can be moved out of the trash
 * into the history.
 */
function isQuotaTrash(view: View, version: NumberedVersion): boolean {
  const { isHistoryOnly, directoryId } = version
  if (isHistoryOnly || isKeptVersion(versioningOf(view, directoryId), version)) return false
  return quotasAbove(view, directoryId).length > 0
}

function takesFromHistory({ files, examples }: SealedFiles): DpsError {
  const what = files === 1 ? examples[0] : `${files} files, for example ${examples[0]}`
  return new DpsError('FAILED_PRECONDITION', `the drive's history would lose ${what}`, {
    hint: 'nothing was changed; an admin can force it',
  })
}

function windowsWith(view: View, id: DirectoryId, windowMs: number | undefined): UndoWindows {
  const before = undoWindows(view)
  const folders = new Map(before.folders)
  if (windowMs === undefined) folders.delete(id)
  else if (id !== ROOT_DIRECTORY) folders.set(id, windowMs)
  const clusterMs = id === ROOT_DIRECTORY ? windowMs! : before.clusterMs
  return before.with({ clusterMs, folders })
}

/**
 * Checks that every versioned bucket still has a nonzero undo window under `windows`. Without one,
 * the bucket would lose the versions that it must keep.
 *
 * @throws FAILED_PRECONDITION if a versioned bucket would have a window of 0
 */
async function checkBuckets(
  view: View,
  windows: UndoWindows,
  options: AbortOptions,
): Promise<void> {
  if (windows.shortestMs > 0) return
  for await (const page of listEntries(view, ROOT_DIRECTORY, options)) {
    for (const { name, directoryId } of page) {
      if (directoryId === undefined || versioningOf(view, directoryId) === undefined) continue
      if (windows.windowMs(directoryId) > 0) continue
      throw new DpsError(
        'FAILED_PRECONDITION',
        `${name} has versioning enabled, so it needs version history`,
        {
          hint: `give it its own short retention period: dps-node trash keep 1m ${shellWord(pathOfNames([name]))}`,
        },
      )
    }
  }
}

/** Error codes that affect only a single entry. The undo continues with the remaining entries. */
const REFUSALS: ReadonlySet<string> = new Set([
  'ABORTED',
  'ALREADY_EXISTS',
  'FAILED_PRECONDITION',
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
])

/** Error codes that can be caused by a later change to the same path. */
const CONFLICTS: ReadonlySet<string> = new Set(['ABORTED', 'ALREADY_EXISTS', 'NOT_FOUND'])

/**
 * Maximum number of conflicts per undo for which the later change is looked up. Each lookup may
 * scan all past versions.
 */
const EXPLAINED_MAX = 10

function keptEntry({ path, timeMs, reason }: UndoStep & { kind: 'keep' }): UndoneEntry {
  const [message, advice] =
    reason === 'shared'
      ? [
          `${path} was not removed because it also contains other entries`,
          'to delete it with everything in it, run',
        ]
      : [
          `${path} was not removed because the trash is turned off in its folder`,
          'to delete it permanently, run',
        ]
  const error = new DpsError('FAILED_PRECONDITION', message, {
    hint: `${advice}: dps-node rm -r ${shellWord(path)}`,
  })
  return { path, change: 'added', changedAtMs: timeMs, error }
}

function noUndoPlace(detour: Detour) {
  const { code, message } = noSafePlace(detour)
  return { code, message, hint: 'to restore into it anyway, add --into-shared' }
}

const NO_RESULT = { code: 'INTERNAL', message: 'the cluster returned no result', hint: '' } as const

/**
 * Finds a past version whose folder was removed, even if a new folder now exists at the same path.
 * This is common with S3, where implicit folders are created and removed along with their keys.
 */
async function fromEndedFolder(
  view: View,
  path: string,
  isWanted: (version: NumberedVersion) => boolean,
  options: AbortOptions,
): Promise<NumberedVersion | undefined> {
  const wanted = plainPath(path)
  for await (const page of pastVersions(view, { ...options, newestFirst: true })) {
    for (const version of page) {
      if (version.path !== wanted || version.isHistoryOnly || !isWanted(version)) continue
      if (pathAt(view, { directoryId: version.directoryId, names: [] }) === undefined)
        return version
    }
  }
  return undefined
}

function noVersion(path: string, number: number | undefined): DpsError {
  const what = number === undefined ? 'no earlier versions' : `no version ${number}`
  return new DpsError('NOT_FOUND', `${path} has ${what}`, {
    hint:
      number === undefined
        ? 'list what can be restored: dps-node trash ls'
        : `list its versions: dps-node versions ${shellWord(path)}`,
  })
}

function pastEntry(view: View, { version, path, ownPath }: PlacedVersion): PastEntry {
  const { number, entry, name, change, isReplaced, endedAtMs, endedBy, endedActor } = version
  return {
    number,
    id: entry.kind === 'directory' ? entry.directoryId : entry.id,
    path: path === '' ? name : path,
    ...(ownPath !== path && { formerPath: ownPath }),
    kind: entry.kind,
    sizeBytes: entry.kind === 'file' ? entry.sizeBytes : 0,
    ...(entry.kind === 'file' && { cid: cidOfBytes(entry.fileId) }),
    ...(entry.kind === 'file' && putAuthorOf(entry)),
    ...(entry.kind !== 'directory' && { mtimeNs: entry.attributes.mtimeNs }),
    change,
    isReplaced,
    endedAtMs,
    endedBy,
    ...(endedActor && { endedActor }),
    keptUntilMs: undoWindows(view).keptUntilMs(version),
    historyUntilMs: historyUntilMs(view, version),
  }
}
