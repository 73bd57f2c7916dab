/**
 * Plans an undo: decides which entries to restore, remove and move back, and in which order.
 * Planning only reads the state; `past-versions.ts` executes the steps.
 *
 * The input is two records in the replicated state. Change notes describe what each command added
 * or moved, and past versions describe what it replaced or removed. They are merged into one stream
 * of events, newest first, and the resulting steps must be executed in that same order.
 *
 * There are two modes. {@link planUndo} undoes a single change and must not disturb later ones.
 * Each of its steps therefore expects the version that the change left behind and fails if the
 * entry has changed since, and a folder that has gained other entries is kept. {@link planRewind}
 * rewinds everything to a point in time, so the step for an older event supersedes a newer step for
 * the same name.
 *
 * Entries are identified by their parent directory's ID and their name (a "slot") instead of by
 * path, because folders may have been moved since the event.
 *
 * An undo does not destroy data: whatever it removes becomes a past version, and an entry whose
 * folder has no trash is left in place. It also never touches a path that the caller is not allowed
 * to change. The whole plan is held in memory, so its number of steps is limited.
 */
import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import {
  type CallerOptions,
  type ChangeNote,
  changeNotes,
  type DirectoryId,
  type EntryInfo,
  type Expected,
  endOf,
  entryIn,
  identityOf,
  infoOf,
  joinPath,
  lastIrreversible,
  type NotedEntry,
  type NumberedVersion,
  PAST_VERSIONS_MAX,
  type Place,
  pastAccess,
  pastVersions,
  pathAt,
  placeOf,
  ROOT_DIRECTORY,
  readDirectory,
  UNDO_AUTHOR,
  undoWindows,
  type View,
  versionsAt,
} from '../../metadata/index.js'
import { ThinnedGaps } from './thinned-gaps.js'

/** Maximum number of steps in a plan. It bounds the memory used by one undo. */
const STEPS_MAX = 1_000_000
/** Maximum number of a path's versions to search for a replaced entry. */
const VERSIONS_MAX = 100

interface Condition {
  /** Expected version of the entry. The step fails if a later change has replaced the entry. */
  expected: Expected
  /**
   * True if an earlier undo step puts the entry in place. This step then expects the version that
   * the earlier step produced, and falls back to `expected` only if that step failed.
   */
  follows?: boolean
}

export type UndoStep =
  | ({ kind: 'restore'; past: NumberedVersion; path: string } & Condition)
  /**
   * Removes an entry. `folderId` is set for a folder that must be kept if an entry that was moved
   * into it cannot be moved back.
   */
  | ({
      kind: 'remove'
      place: Place
      path: string
      timeMs: number
      folderId?: DirectoryId
    } & Condition)
  | ({ kind: 'moveBack'; from: Place; to: Place; path: string; timeMs: number } & Condition)
  /**
   * Leaves an entry in place, either because it is a folder that contains entries from other
   * changes, or because its folder has no trash.
   */
  | { kind: 'keep'; path: string; timeMs: number; reason: 'shared' | 'noTrash' }

interface Options extends AbortOptions, CallerOptions {
  /** Limits the undo to this path and everything under it. */
  below: string
  /**
   * Checks whether the caller may change a path. Paths that fail the check are left unchanged.
   *
   * @default true
   */
  mayChange?: MayChange | undefined
}

export type MayChange = (path: string) => boolean

interface PlannedChange {
  steps: UndoStep[]
  /** The change number. */
  change: number
  /** Log index of the change's last command. */
  index: number
  /** The author of the change. */
  by: string
}

/**
 * Plans the undo of a single change. It selects the change with the given number if there is one,
 * or else the most recent change, optionally limited to the given author. Changes that have already
 * been undone are skipped, so repeated calls step back through the history.
 *
 * @throws NOT_FOUND if there is no such change; FAILED_PRECONDITION if the author has made a later
 *   change that cannot be undone, unless `below` specifies a path
 */
export async function planUndo(
  view: View,
  { by, change: wanted, below, mayChange, ...abort }: Options & { by?: string; change?: number },
): Promise<PlannedChange> {
  const plan = new Plan(view, below, { mayChange, caller: abort.caller })
  const changes = wanted === undefined ? new Set<number>() : await commandsOf(view, wanted, abort)
  let oldest = wanted ?? 0
  let newest = 0
  let author = ''
  for await (const event of newestEvents(view, abort)) {
    const { index, note, past } = event
    if (index < oldest) break
    plan.pass(event)
    const made = note ?? { by: past.endedBy, change: past.change }
    const isWanted = changes.size === 0 || changes.has(made.change) || changes.has(index)
    if (!isWanted || (by !== undefined && made.by !== by)) continue
    // Skip changes made by an undo. Otherwise repeated calls could keep undoing each other.
    if (wanted === undefined && made.by === UNDO_AUTHOR) continue
    const isDone = note ? await plan.undoNote(note, abort) : plan.undoEnd(past)
    if (!isDone) continue
    newest ||= index
    author ||= made.by
    changes.add(made.change)
    oldest = wanted === undefined ? made.change : Math.min(oldest, made.change)
  }
  const steps = plan.steps(true)
  const [first] = steps
  if (first !== undefined) {
    if (by === undefined || below !== '/' || lastIrreversible(view, by) <= newest)
      return { steps, change: oldest, index: newest, by: author }
    throw new DpsError(
      'FAILED_PRECONDITION',
      "the last change can't be undone: it deleted files permanently, or the trash is turned off for its folder",
      {
        hint: `nothing was changed; to undo an earlier change, specify its path: dps-node undo ${shellWord(first.path)}`,
      },
    )
  }
  const message =
    wanted === undefined
      ? `this ${by?.match(/^(device|user) /)?.[1] ?? 'node'} has no changes that can be undone`
      : `change ${wanted} has nothing left that can be undone`
  throw new DpsError('NOT_FOUND', message, {
    hint: 'list what can be restored: dps-node trash ls --all',
  })
}

/**
 * Returns the steps that restore the namespace to its state at `timeMs`. If a file's version of
 * that time was thinned, the file goes back to the last one that was kept before it.
 */
export async function planRewind(
  view: View,
  { timeMs, below, mayChange, ...abort }: Options & { timeMs: number },
): Promise<UndoStep[]> {
  const plan = new Plan(view, below, { mayChange, caller: abort.caller })
  const gaps = new ThinnedGaps(view, timeMs)
  for await (const event of newestEvents(view, abort)) {
    const { index, note, past } = event
    const eventMs = note?.timeMs ?? past!.endedAtMs
    if (eventMs < timeMs) {
      if (!gaps.reaches(index, eventMs)) break
      if (note !== undefined) for (const first of gaps.firstVersions(note)) plan.rewindEnd(first)
      else if (gaps.precedesGap(past)) plan.rewindEnd(past)
      continue
    }
    gaps.passLater(index, past)
    plan.pass(event)
    if (note !== undefined) plan.rewindNote(note)
    else if (beganAtMs(past.entry) < timeMs) plan.rewindEnd(past)
  }
  return plan.steps(false)
}

/**
 * Returns the log indexes of all commands that make up one change. Copying a folder takes several
 * commands, each of which refers to the command that created its parent folder.
 */
async function commandsOf(view: View, first: number, abort: AbortOptions): Promise<Set<number>> {
  const later: ChangeNote[] = []
  for await (const note of flat(changeNotes(view, abort))) {
    if (note.index <= first) break
    later.push(note)
  }
  const commands = new Set([first])
  for (const { index, change } of later.reverse()) if (commands.has(change)) commands.add(index)
  return commands
}

type Event = { index: number } & (
  | { note: ChangeNote; past?: undefined }
  | { past: NumberedVersion; note?: undefined }
)

/**
 * Merges change notes and past versions into one stream, newest first. For the same command, the
 * note is yielded before the entries that the command replaced or removed.
 */
async function* newestEvents(view: View, abort: AbortOptions): AsyncGenerator<Event> {
  const notes = flat(changeNotes(view, abort))
  let next = await notes.next()
  try {
    for await (const page of pastVersions(view, { ...abort, newestFirst: true })) {
      for (const past of page) {
        if (past.isHistoryOnly) continue
        for (; !next.done && next.value.index >= past.untilIndex; next = await notes.next()) {
          yield { index: next.value.index, note: next.value }
        }
        yield { index: past.untilIndex, past }
      }
    }
    for (; !next.done; next = await notes.next())
      yield { index: next.value.index, note: next.value }
  } finally {
    await notes.return(undefined)
  }
}

async function* flat<T>(pages: AsyncIterable<readonly T[]>): AsyncGenerator<T, undefined> {
  for await (const page of pages) yield* page
}

function isBelow(path: string | undefined, folder: string): boolean {
  return folder === '/' || path === folder || path?.startsWith(`${folder}/`) === true
}

/**
 * Returns the time at which an entry's content was written, or 0 if it is unknown. Always 0 for
 * folders.
 */
function beganAtMs(entry: NumberedVersion['entry']): number {
  if (entry.kind === 'symlink') return Number(entry.ctimeNs / 1_000_000n)
  return entry.kind === 'file' ? (entry.origin?.timeMs ?? 0) : 0
}

type Slot = Pick<NotedEntry, 'directoryId' | 'name'>

/** Sentinel that never matches a step number. */
const NO_STEP = -1
/** Sentinel for the unknown version that a symbolic link had before it was moved. */
const MOVED_LINK = -1

const keyOf = ({ directoryId, name }: Slot) => `${directoryId}/${name}`
const placeAt = ({ directoryId, name }: Slot): Place => ({ directoryId, names: [name] })

/**
 * Builds the steps of an undo from events that are visited newest first. The steps are executed in
 * the same order.
 */
class Plan {
  readonly #view: View
  /**
   * The paths to undo: the requested path, plus the current paths of the folders that will be moved
   * back into it.
   */
  readonly #below: string[]
  readonly #mayChange: MayChange
  /** Checks a path against the folders that the caller had at a log index. */
  readonly #couldChange: (path: string, index: number) => boolean
  readonly #steps = new Map<number, { step: UndoStep; slot: Slot }>()
  #next = 0
  /**
   * The most recently planned step for each slot. The next step for the same slot supersedes it.
   */
  readonly #latest = new Map<string, number>()
  /**
   * Whether each slot is occupied once the finalized steps have run. For slots that are not listed,
   * the view applies.
   */
  readonly #settled = new Map<string, boolean>()
  /**
   * The entry that each slot will hold after the steps planned so far. Used when undoing a single
   * change, which may touch a slot several times.
   */
  readonly #planned = new Map<string, { slot: Slot; entry: EntryInfo | undefined }>()
  readonly #folderPaths = new Map<DirectoryId, string | undefined>([[ROOT_DIRECTORY, '/']])
  /**
   * The folders to remove, children before parents, with their step numbers. Some of them may no
   * longer exist.
   */
  readonly #removed = new Map<DirectoryId, number>()
  /**
   * Where the folders that have been moved or removed since the current event were at that time.
   * The caller must not undo changes that were made outside of their reach.
   */
  readonly #formerSlots = new Map<DirectoryId, Slot>()
  readonly #formerPaths = new Map<DirectoryId, string | undefined>()

  constructor(
    view: View,
    below: string,
    { mayChange = () => true, caller }: Pick<Options, 'mayChange' | 'caller'>,
  ) {
    this.#view = view
    this.#below = [below]
    this.#mayChange = mayChange
    this.#couldChange = caller === undefined ? mayChange : pastAccess(view, caller)
  }

  /**
   * Tracks where folders were before an event. Must be called for every event, even if the event is
   * not undone.
   */
  pass({ note, past }: Event): void {
    const [moved] = note?.added ?? []
    if (note?.movedFrom && moved?.isDirectory) this.#formerSlots.set(moved.identity, note.movedFrom)
    else if (past?.entry.kind === 'directory') this.#formerSlots.set(past.entry.directoryId, past)
    else return
    this.#formerPaths.clear()
  }

  /**
   * Checks whether the caller may change a slot now, and could also have changed it just before the
   * command at a log index.
   */
  #wasOwn(slot: Slot, index: number): boolean {
    if (!this.#mayChange(this.#pathOf(slot) ?? '/')) return false
    return this.#couldChange(this.#formerPathOf(slot) ?? '/', index)
  }

  /** Returns the path that a slot had at the time of the event that was passed last. */
  #formerPathOf({ directoryId: id, name }: Slot): string | undefined {
    if (id !== ROOT_DIRECTORY && !this.#formerPaths.has(id)) {
      const record = readDirectory(this.#view, id)
      const now = record && { directoryId: record.parentId, name: record.name }
      const slot = this.#formerSlots.get(id) ?? now
      // A move that left no note can make the slots form a cycle, which this entry ends.
      this.#formerPaths.set(id, undefined)
      this.#formerPaths.set(id, slot && this.#formerPathOf(slot))
    }
    const folder = id === ROOT_DIRECTORY ? '/' : this.#formerPaths.get(id)
    return folder && joinPath(folder, name)
  }

  /**
   * Plans the steps that undo what one command added or moved.
   *
   * @returns false if none of the command's effects are left to undo
   */
  async undoNote(note: ChangeNote, abort: AbortOptions): Promise<boolean> {
    const { movedFrom, timeMs } = note
    let isDone = false
    // A folder is added before its entries, so it must be removed after them.
    for (const noted of [...note.added].reverse()) {
      const now = this.#afterSteps(noted)
      const path = this.#pathOf(noted)
      if (now === undefined || path === undefined || !this.#isWanted(noted, note)) continue
      const isNoted = now.version === MOVED_LINK || isSame(now, noted)
      if (!isNoted && !(await this.#wasReplaced(noted, abort))) continue
      isDone = true
      const step = { path, timeMs, ...this.#condition(noted, isNoted, note.index) }
      this.#latest.delete(keyOf(noted))
      if (movedFrom) {
        this.#moveBack(noted, movedFrom, step)
        const isLink = isNoted && now.kind === 'symlink'
        this.#leave(movedFrom, isLink ? { ...now, version: MOVED_LINK } : now)
      } else
        this.#remove(noted, { ...step, ...(noted.isDirectory && { folderId: noted.identity }) })
      if (this.#latestStep(noted)?.kind !== 'keep') this.#leave(noted, undefined)
    }
    return isDone
  }

  #afterSteps(slot: Slot): EntryInfo | undefined {
    const planned = this.#planned.get(keyOf(slot))
    return planned === undefined ? this.#now(slot) : planned.entry
  }

  #leave(slot: Slot, entry: EntryInfo | undefined): void {
    this.#planned.set(keyOf(slot), { slot, entry })
  }

  /**
   * Returns the version precondition for a step on a slot.
   *
   * @param isSame whether the slot still holds what the command left there. If not, the step must
   *   fail
   * @param index the log index of that command. Expecting it makes the step fail, because a changed
   *   entry has a different version
   */
  #condition(slot: Slot, isSame: boolean, index: number): Condition {
    const version = this.#afterSteps(slot)?.version
    if (!isSame) return { expected: index }
    if (version === undefined || !this.#planned.has(keyOf(slot))) return { expected: version ?? 0 }
    return { expected: index, follows: true }
  }

  /**
   * Checks whether the entry in a change note was replaced by another change, as opposed to being
   * removed before the current entry was added.
   */
  async #wasReplaced(noted: NotedEntry, abort: AbortOptions): Promise<boolean> {
    if (pathAt(this.#view, placeAt(noted)) === undefined) return false
    const options = { ...abort, limit: VERSIONS_MAX }
    const versions = await versionsAt(this.#view, placeAt(noted), options)
    const version = versions.find(({ entry }) => identityOf(entry) === noted.identity)
    return version?.isReplaced === true && !version.isUndone
  }

  /**
   * Plans the restore of an entry that the change replaced or removed.
   *
   * @returns false if that has already been undone, or the entry is not selected
   */
  undoEnd(past: NumberedVersion): boolean {
    if (past.isUndone || !this.#isWantedEnd(past)) return false
    const { untilIndex, isReplaced } = past
    // An implicit directory is removed with its last key, so a version that was inside it is
    // restored by path.
    const hasEnded = readDirectory(this.#view, past.directoryId) === undefined
    const isPlanned = this.#planned.has(keyOf(past))
    const isByPath = hasEnded && !isPlanned
    const now = isByPath ? this.#nowAt(past.path) : this.#afterSteps(past)
    const isSame =
      now === undefined
        ? !isReplaced || isPlanned
        : isReplaced &&
          (now.version === MOVED_LINK || [now.version, now.origin?.index].includes(untilIndex))
    const condition =
      isByPath && isSame
        ? { expected: now?.version ?? 0 }
        : this.#condition(past, isSame, untilIndex)
    const path = this.#endedAt(past)
    this.#latest.delete(keyOf(past))
    this.#set(past, { kind: 'restore', past, path, ...condition })
    this.#leave(past, infoOf(this.#view, past.name, past.entry))
    if (past.entry.kind === 'directory') this.#folderPaths.set(past.entry.directoryId, path)
    return true
  }

  /** Plans the steps that rewind what one command added or moved. */
  rewindNote(note: ChangeNote): void {
    const { added, movedFrom, timeMs } = note
    for (const noted of [...added].reverse()) {
      if (!this.#isWanted(noted, note)) continue
      const step = {
        path: this.#pathOf(noted) ?? noted.name,
        timeMs,
        expected: this.#expected(noted),
      }
      const latest = this.#latestStep(noted)
      const isThere = this.#isThere(noted)
      if (movedFrom === undefined) {
        if (isThere) this.#remove(noted, step)
        else {
          this.#steps.delete(this.#latest.get(keyOf(noted)) ?? NO_STEP)
          if (noted.isDirectory) this.#removed.set(noted.identity, NO_STEP)
        }
      } else if (latest === undefined ? isThere : latest.kind === 'restore') {
        const expected = latest === undefined ? step.expected : undefined
        this.#moveBack(noted, movedFrom, { ...step, expected })
        if (noted.isDirectory && !this.#isChosen(step.path)) this.#below.push(step.path)
      }
    }
  }

  /** Plans the step that restores an entry to its state before it was replaced or removed. */
  rewindEnd(past: NumberedVersion): void {
    const { entry } = past
    const path = this.#endedAt(past)
    if (entry.kind === 'directory') this.#folderPaths.set(entry.directoryId, path)
    if (!this.#isWantedEnd(past)) return
    const now = this.#now(past)
    const isFolder = entry.kind === 'directory' || now?.kind === 'directory'
    // A restored file can replace the entry that was added, but a folder cannot, so that entry must
    // be removed first.
    if (isFolder && this.#latestStep(past)?.kind === 'remove') this.#settle(past, false)
    this.#set(past, { kind: 'restore', past, path, expected: this.#expected(past, now) })
  }

  #remove(noted: NotedEntry, step: Omit<UndoStep & { kind: 'remove' }, 'kind' | 'place'>): void {
    if (undoWindows(this.#view).windowMs(noted.directoryId) === 0) {
      this.#set(noted, { kind: 'keep', path: step.path, timeMs: step.timeMs, reason: 'noTrash' })
      return
    }
    const number = this.#set(noted, { kind: 'remove', place: placeAt(noted), ...step })
    if (noted.isDirectory) this.#removed.set(noted.identity, number)
  }

  #moveBack(
    from: Slot,
    to: Slot,
    step: Omit<UndoStep & { kind: 'moveBack' }, 'kind' | 'from' | 'to'>,
  ): void {
    this.#settle(from, false)
    this.#settle(to, true)
    this.#set(from, { kind: 'moveBack', from: placeAt(from), to: placeAt(to), ...step })
    this.#latest.delete(keyOf(from))
  }

  /** Makes the steps planned so far for a slot final, so that no later step supersedes them. */
  #settle(slot: Slot, isThere: boolean): void {
    this.#latest.delete(keyOf(slot))
    this.#settled.set(keyOf(slot), isThere)
  }

  #set(slot: Slot, step: UndoStep): number {
    const key = keyOf(slot)
    this.#steps.delete(this.#latest.get(key) ?? NO_STEP)
    const number = this.#next++
    this.#steps.set(number, { step, slot })
    this.#latest.set(key, number)
    if (this.#steps.size <= STEPS_MAX) return number
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      'too many changes to undo at once: more than 1,000,000 entries have changed',
      {
        hint: 'undo the changes one folder at a time',
      },
    )
  }

  #latestStep(slot: Slot): UndoStep | undefined {
    return this.#steps.get(this.#latest.get(keyOf(slot)) ?? NO_STEP)?.step
  }

  /**
   * Returns the final list of steps. Removing a folder turns it and its entries into a single past
   * version, so the steps for those entries are dropped.
   *
   * @param isCareful keeps folders that contain entries from other changes
   */
  steps(isCareful: boolean): UndoStep[] {
    const inside = new Map<DirectoryId, number[]>()
    for (const [number, { step, slot }] of this.#steps) {
      if (step.kind === 'moveBack' || !this.#removed.has(slot.directoryId)) continue
      // Only the last step for a slot may be dropped, because later steps and the next undo rely on
      // the others.
      const isLast = step.kind !== 'restore' && this.#latest.get(keyOf(slot)) === number
      if (isCareful && !isLast) continue
      const numbers = inside.get(slot.directoryId)
      if (numbers === undefined) inside.set(slot.directoryId, [number])
      else numbers.push(number)
    }
    const gained = new Map<DirectoryId, number>()
    for (const { slot, entry } of this.#planned.values()) {
      const more = (entry ? 1 : 0) - (this.#now(slot) ? 1 : 0)
      gained.set(slot.directoryId, (gained.get(slot.directoryId) ?? 0) + more)
    }
    for (const [id, number] of this.#removed) {
      const { step, slot } = this.#steps.get(number) ?? {}
      const numbers = inside.get(id) ?? []
      const isKept = numbers.some((each) => this.#steps.get(each)?.step.kind === 'keep')
      const left = (readDirectory(this.#view, id)?.entries ?? 0) + (gained.get(id) ?? 0)
      const isWhole = !isKept && left === 0
      if (isCareful && !isWhole && step?.kind === 'remove') {
        const { path, timeMs } = step
        this.#steps.set(number, {
          step: { kind: 'keep', path, timeMs, reason: 'shared' },
          slot: slot!,
        })
      } else for (const each of numbers) this.#steps.delete(each)
    }
    return [...this.#steps.values()].map(({ step }) => step)
  }

  #now({ directoryId, name }: Slot): EntryInfo | undefined {
    return entryIn(this.#view, directoryId, name)
  }

  #nowAt(path: string): EntryInfo | undefined {
    let entry: EntryInfo | undefined
    let directoryId: DirectoryId | undefined = ROOT_DIRECTORY
    for (const name of placeOf(path).names) {
      if (directoryId === undefined) return undefined
      entry = this.#now({ directoryId, name })
      directoryId = entry?.directoryId
    }
    return entry
  }

  #isThere(slot: Slot): boolean {
    return this.#settled.get(keyOf(slot)) ?? this.#now(slot) !== undefined
  }

  /**
   * Returns the version that a step should expect in a slot, or undefined if an earlier step leaves
   * an entry with an unknown version there.
   */
  #expected(slot: Slot, now = this.#now(slot)): Expected {
    const isThere = this.#settled.get(keyOf(slot))
    return isThere === undefined ? (now?.version ?? 0) : isThere ? undefined : 0
  }

  #isWanted(slot: Slot, { movedFrom, index, isRestored }: ChangeNote): boolean {
    if (isRestored) return false
    const slots = [slot, ...(movedFrom ? [movedFrom] : [])]
    return (
      slots.some((each) => this.#isChosen(this.#pathOf(each))) &&
      // The caller's permissions may have moved with a folder, so check its new slot afterwards.
      this.#wasOwn(slot, index + 1) &&
      (movedFrom === undefined || this.#wasOwn(movedFrom, index))
    )
  }

  #isChosen(path: string | undefined): boolean {
    return this.#below.some((folder) => isBelow(path, folder))
  }

  /**
   * Checks whether a past version is selected and the caller may restore it. Its folder may have
   * moved, in which case both its former and its current path select it.
   */
  #isWantedEnd(past: NumberedVersion): boolean {
    const path = this.#endedAt(past)
    const isOwn = this.#mayChange(path) && this.#couldChange(past.path || '/', endOf(past))
    return isOwn && (this.#isChosen(path) || this.#isChosen(past.path))
  }

  /** Returns the path at which a past version would be restored. */
  #endedAt(past: NumberedVersion): string {
    return this.#pathOf(past) ?? past.path
  }

  /** Returns the path of a slot, or undefined if its folder was removed and no step restores it. */
  #pathOf({ directoryId, name }: Slot): string | undefined {
    const folder = this.#folderPath(directoryId)
    return folder && joinPath(folder, name)
  }

  #folderPath(id: DirectoryId): string | undefined {
    if (!this.#folderPaths.has(id)) {
      const record = readDirectory(this.#view, id)
      const path = record && this.#pathOf({ directoryId: record.parentId, name: record.name })
      this.#folderPaths.set(id, path)
    }
    return this.#folderPaths.get(id)
  }
}

function isSame(now: EntryInfo, { isDirectory, identity }: NotedEntry): boolean {
  if (isDirectory) return now.directoryId === identity
  return now.kind !== 'directory' && (now.origin?.index ?? now.version) === identity
}

/** Maximum number of entries that are moved back concurrently. */
const MOVES_MAX = 64

/**
 * Returns the keys of the slots that a step changes. For a move, these are the source and the
 * destination.
 */
function namesOf(step: UndoStep): string[] {
  if (step.kind === 'keep') return []
  if (step.kind === 'restore') return [keyOf(step.past)]
  const places = step.kind === 'remove' ? [step.place] : [step.from, step.to]
  return places.map(({ directoryId, names }) => keyOf({ directoryId, name: names[0]! }))
}

/**
 * Tracks the results of the undo steps executed so far, for the later steps that depend on them.
 */
export class UndoProgress {
  readonly #view: View
  /** The versions produced by the executed steps, by slot. */
  readonly #versions = new Map<string, number>()
  /** Folders that still contain an entry that could not be moved back, and their ancestors. */
  readonly #occupied = new Set<DirectoryId>()

  constructor(view: View) {
    this.#view = view
  }

  /**
   * Adjusts a planned step to the results of the earlier steps, and returns the step to execute.
   */
  resolve(step: UndoStep): UndoStep {
    if (step.kind === 'keep') return step
    if (step.kind === 'remove' && this.#occupied.has(step.folderId ?? ROOT_DIRECTORY)) {
      return { kind: 'keep', path: step.path, timeMs: step.timeMs, reason: 'shared' }
    }
    const version = step.follows ? this.#versions.get(namesOf(step)[0]!) : undefined
    return version === undefined ? step : { ...step, expected: version }
  }

  /**
   * Records the result of an executed step.
   *
   * @param version the version that the step gave its entry, or undefined if the step failed
   */
  record(step: UndoStep, version: number | undefined): void {
    const names = namesOf(step)
    for (const name of names) this.#versions.delete(name)
    if (version) this.#versions.set(names.at(-1)!, version)
    if (version !== undefined || step.kind !== 'moveBack') return
    let id: DirectoryId | undefined = step.from.directoryId
    for (; id !== undefined && id !== ROOT_DIRECTORY; id = readDirectory(this.#view, id)?.parentId)
      this.#occupied.add(id)
  }
}

/**
 * Splits the steps into consecutive batches. The steps within a batch can run in any order, and
 * moves are never batched with other kinds of step.
 */
export function* batchesOf(steps: readonly UndoStep[]): Generator<UndoStep[]> {
  let batch: UndoStep[] = []
  let places = new Set<string>()
  for (const step of steps) {
    const isMove = step.kind === 'moveBack'
    const used = namesOf(step)
    const dependsOn = isMove || (step.kind !== 'keep' && step.follows) ? used : []
    const isFull = batch.length === (isMove ? MOVES_MAX : PAST_VERSIONS_MAX)
    const isOther = batch.length > 0 && isMove !== (batch[0]!.kind === 'moveBack')
    if (isFull || isOther || dependsOn.some((place) => places.has(place))) {
      yield batch
      batch = []
      places = new Set()
    }
    batch.push(step)
    for (const place of used) places.add(place)
  }
  if (batch.length > 0) yield batch
}
