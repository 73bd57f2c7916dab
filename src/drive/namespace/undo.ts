/** Plans how to undo changes: which entries are restored, removed and moved back, and in which order. */
import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import {
  type ChangeNote,
  changeNotes,
  type DirectoryId,
  type EntryInfo,
  type Expected,
  entryIn,
  identityOf,
  infoOf,
  joinPath,
  lastIrreversible,
  type NotedEntry,
  type NumberedVersion,
  PAST_VERSIONS_MAX,
  type Place,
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

/** Limits the memory of one undo. */
const STEPS_MAX = 1_000_000
/** Versions of one path in which a replaced entry is searched. */
const VERSIONS_MAX = 100

interface Condition {
  /** The version that must still be at the place. If a later change replaced it, the step fails. */
  expected: Expected
  /** Set if an earlier step puts the entry there. Its version counts then, and `expected` only if that step has failed. */
  follows?: boolean
}

export type UndoStep =
  | ({ kind: 'restore'; past: NumberedVersion; path: string } & Condition)
  /** `folderId` is set for a folder that must stay unless the entries that were moved into it go back. */
  | ({
      kind: 'remove'
      place: Place
      path: string
      timeMs: number
      folderId?: DirectoryId
    } & Condition)
  | ({ kind: 'moveBack'; from: Place; to: Place; path: string; timeMs: number } & Condition)
  /** An entry that stays: a folder that contains entries of other changes, or an entry whose folder has no trash. */
  | { kind: 'keep'; path: string; timeMs: number; reason: 'shared' | 'noTrash' }

interface Options extends AbortOptions {
  /** Only this path, and everything below it. */
  below: string
  /** Whether the caller may change this path. Other paths stay as they are. @default true */
  mayChange?: MayChange | undefined
}

export type MayChange = (path: string) => boolean

interface PlannedChange {
  steps: UndoStep[]
  /** The number of the change. */
  change: number
  /** The log index of its last command. */
  index: number
  /** Its author. */
  by: string
}

/**
 * Plans to undo one change. This is the change with the given number, or the last one by the given author, or the
 * last one of all. Changes that were already undone are skipped, so repeated calls go back step by step.
 *
 * @throws NOT_FOUND if there is none; FAILED_PRECONDITION if a later change of the author can't be undone, unless
 * `below` names a path
 */
export async function oneChange(
  view: View,
  { by, change: wanted, below, mayChange, ...abort }: Options & { by?: string; change?: number },
): Promise<PlannedChange> {
  const plan = new Plan(view, below, mayChange)
  const changes = wanted === undefined ? new Set<number>() : await commandsOf(view, wanted, abort)
  let oldest = wanted ?? 0
  let newest = 0
  let author = ''
  for await (const { index, note, past } of newestEvents(view, abort)) {
    if (index < oldest) break
    plan.pass(note)
    const made = note ?? { by: past.endedBy, change: past.change }
    const isWanted = changes.size === 0 || changes.has(made.change) || changes.has(index)
    if (!isWanted || (by !== undefined && made.by !== by)) continue
    // Otherwise the last change of all could be an undo, and repeated calls would go in a circle.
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
      "the last change can't be undone: it destroyed files for good, or its folder has no trash",
      {
        hint: `nothing was changed; to undo an earlier change, name its path: dps-node undo ${shellWord(first.path)}`,
      },
    )
  }
  const message =
    wanted === undefined
      ? `no change of this ${by?.match(/^(device|user) /)?.[1] ?? 'node'} can be undone`
      : `nothing of change ${wanted} can be undone any more`
  throw new DpsError('NOT_FOUND', message, {
    hint: 'list what can be restored: dps-node trash ls --all',
  })
}

/** Returns the steps that bring back the state at this time. */
export async function stateAt(
  view: View,
  { timeMs, below, mayChange, ...abort }: Options & { timeMs: number },
): Promise<UndoStep[]> {
  const plan = new Plan(view, below, mayChange)
  for await (const { note, past } of newestEvents(view, abort)) {
    if ((note?.timeMs ?? past!.endedAtMs) < timeMs) break
    plan.pass(note)
    if (note !== undefined) plan.rewindNote(note)
    else if (beganAtMs(past.entry) < timeMs) plan.rewindEnd(past)
  }
  return plan.steps(false)
}

/**
 * Returns the log indexes of all commands of one change. Copying a folder takes several, and each names the command
 * that has created the folder above.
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

/** Merges notes and past versions. The end of an entry is after the note of the command that ended it. */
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

/** When the content was put here. 0 if it is not known, for example of folders. */
function beganAtMs(entry: NumberedVersion['entry']): number {
  if (entry.kind === 'symlink') return Number(entry.ctimeNs / 1_000_000n)
  return entry.kind === 'file' ? (entry.origin?.timeMs ?? 0) : 0
}

type Slot = Pick<NotedEntry, 'directoryId' | 'name'>

/** Not the number of a step. */
const NO_STEP = -1
/** Stands for the version that a symlink had before it was moved, which is not known. */
const MOVED_LINK = -1

const keyOf = ({ directoryId, name }: Slot) => `${directoryId}/${name}`
const placeAt = ({ directoryId, name }: Slot): Place => ({ directoryId, names: [name] })

/** Collects steps from the newest event to the oldest. They are carried out in the same order. */
class Plan {
  readonly #view: View
  /** The chosen path, and the paths of today of the folders that are moved back to it. */
  readonly #below: string[]
  readonly #mayChange: MayChange
  readonly #steps = new Map<number, { step: UndoStep; slot: Slot }>()
  #next = 0
  /** The latest step for each name. The next step for this name replaces it. */
  readonly #latest = new Map<string, number>()
  /** Whether an entry has this name after the steps that no later step can replace. Else it is as in the view. */
  readonly #settled = new Map<string, boolean>()
  /** For one change: what the steps so far leave at a name. A change may use a name several times. */
  readonly #planned = new Map<string, { slot: Slot; entry: EntryInfo | undefined }>()
  readonly #folderPaths = new Map<DirectoryId, string | undefined>([[ROOT_DIRECTORY, '/']])
  /** The folders that are removed, each after the folders in it, with their steps. Some are gone already. */
  readonly #removed = new Map<DirectoryId, number>()
  /** The folders that were moved to the caller. What happened in them before that is not the caller's. */
  readonly #movedIn = new Set<DirectoryId>()

  constructor(view: View, below: string, mayChange: MayChange = () => true) {
    this.#view = view
    this.#below = [below]
    this.#mayChange = mayChange
  }

  /** Call it for each event, also for those that aren't undone. */
  pass(note: ChangeNote | undefined): void {
    if (note?.movedFrom === undefined || this.#wasOwn(note.movedFrom)) return
    for (const { isDirectory, identity } of note.added) if (isDirectory) this.#movedIn.add(identity)
  }

  /** Whether the caller may change a name now, and could also at the time of the event. */
  #wasOwn(slot: Slot): boolean {
    let id: DirectoryId | undefined = slot.directoryId
    while (this.#movedIn.size > 0 && id !== undefined && id !== ROOT_DIRECTORY) {
      if (this.#movedIn.has(id)) return false
      id = readDirectory(this.#view, id)?.parentId
    }
    return this.#mayChange(this.#pathOf(slot) ?? '/')
  }

  /** Undoes what one command has added or moved. @returns false if nothing of it is left */
  async undoNote(note: ChangeNote, abort: AbortOptions): Promise<boolean> {
    const { movedFrom, timeMs } = note
    let isDone = false
    // A folder was added before its entries, so it is removed after them.
    for (const noted of [...note.added].reverse()) {
      const now = this.#afterSteps(noted)
      const path = this.#pathOf(noted)
      if (now === undefined || path === undefined || !this.#isWanted(noted, movedFrom)) continue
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
   * @param isSame whether the name has what the command left there. Otherwise the step must fail
   * @param index of that command. The entry has another version then
   */
  #condition(slot: Slot, isSame: boolean, index: number): Condition {
    const version = this.#afterSteps(slot)?.version
    if (!isSame) return { expected: index }
    if (version === undefined || !this.#planned.has(keyOf(slot))) return { expected: version ?? 0 }
    return { expected: index, follows: true }
  }

  /** Whether another change replaced this entry. Otherwise it was removed before the current one was added. */
  async #wasReplaced(noted: NotedEntry, abort: AbortOptions): Promise<boolean> {
    if (pathAt(this.#view, placeAt(noted)) === undefined) return false
    const options = { ...abort, limit: VERSIONS_MAX }
    const versions = await versionsAt(this.#view, placeAt(noted), options)
    const version = versions.find(({ entry }) => identityOf(entry) === noted.identity)
    return version?.isReplaced === true && !version.isUndone
  }

  /** Restores an entry that one change has ended. @returns false if that was undone already */
  undoEnd(past: NumberedVersion): boolean {
    if (past.isUndone || !this.#isWantedEnd(past)) return false
    const { untilIndex, isReplaced } = past
    // An implicit directory ends with its last key. A version of it is restored by its path.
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

  /** Goes back to the time before one command. */
  rewindNote({ added, movedFrom, timeMs }: ChangeNote): void {
    for (const noted of [...added].reverse()) {
      if (!this.#isWanted(noted, movedFrom)) continue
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

  /** Goes back to the time before an entry ended. */
  rewindEnd(past: NumberedVersion): void {
    const { entry } = past
    const path = this.#endedAt(past)
    if (entry.kind === 'directory') this.#folderPaths.set(entry.directoryId, path)
    if (!this.#isWantedEnd(past)) return
    const now = this.#now(past)
    const isFolder = entry.kind === 'directory' || now?.kind === 'directory'
    // A file can replace the entry that was added. A folder can't, so that entry is removed first.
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

  /** The steps for this name stay, whatever follows. */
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
    throw new DpsError('RESOURCE_EXHAUSTED', 'more than 1,000,000 entries have changed', {
      hint: 'undo the changes of one folder after the other',
    })
  }

  #latestStep(slot: Slot): UndoStep | undefined {
    return this.#steps.get(this.#latest.get(keyOf(slot)) ?? NO_STEP)?.step
  }

  /**
   * Returns the steps. A removed folder takes its entries with it, as one past version.
   *
   * @param isCareful keeps folders that contain entries of other changes
   */
  steps(isCareful: boolean): UndoStep[] {
    const inside = new Map<DirectoryId, number[]>()
    for (const [number, { step, slot }] of this.#steps) {
      if (step.kind === 'moveBack' || !this.#removed.has(slot.directoryId)) continue
      // Later steps, and the next undo, count on the others.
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

  /** Undefined after a step that gives the name to an entry with an unknown version. */
  #expected(slot: Slot, now = this.#now(slot)): Expected {
    const isThere = this.#settled.get(keyOf(slot))
    return isThere === undefined ? (now?.version ?? 0) : isThere ? undefined : 0
  }

  #isWanted(slot: Slot, movedFrom: Slot | undefined): boolean {
    const slots = [slot, ...(movedFrom ? [movedFrom] : [])]
    return (
      slots.some((each) => this.#isChosen(this.#pathOf(each))) &&
      slots.every((each) => this.#wasOwn(each))
    )
  }

  #isChosen(path: string | undefined): boolean {
    return this.#below.some((folder) => isBelow(path, folder))
  }

  /** Its folder may have moved since. Then both the former path and that of today name it. */
  #isWantedEnd(past: NumberedVersion): boolean {
    const path = this.#endedAt(past)
    const isOwn = this.#mayChange(path) && this.#mayChange(past.path || '/')
    return isOwn && (this.#isChosen(path) || this.#isChosen(past.path))
  }

  /** The path at which a version would come back. */
  #endedAt(past: NumberedVersion): string {
    return this.#pathOf(past) ?? past.path
  }

  /** Undefined if the folder was removed, unless a step restores it. */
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

/** The most entries that are moved back at the same time. */
const MOVES_MAX = 64

/** The name that a step changes. For a move also the name to which it goes. */
function namesOf(step: UndoStep): string[] {
  if (step.kind === 'keep') return []
  if (step.kind === 'restore') return [keyOf(step.past)]
  const places = step.kind === 'remove' ? [step.place] : [step.from, step.to]
  return places.map(({ directoryId, names }) => keyOf({ directoryId, name: names[0]! }))
}

/** What the steps so far have done, as far as later steps depend on it. */
export class UndoProgress {
  readonly #view: View
  /** The versions that steps have left, by name. */
  readonly #versions = new Map<string, number>()
  /** The folders with an entry that couldn't be moved out, and those above them. */
  readonly #occupied = new Set<DirectoryId>()

  constructor(view: View) {
    this.#view = view
  }

  /** The step as it must be carried out now. */
  resolve(step: UndoStep): UndoStep {
    if (step.kind === 'keep') return step
    if (step.kind === 'remove' && this.#occupied.has(step.folderId ?? ROOT_DIRECTORY)) {
      return { kind: 'keep', path: step.path, timeMs: step.timeMs, reason: 'shared' }
    }
    const version = step.follows ? this.#versions.get(namesOf(step)[0]!) : undefined
    return version === undefined ? step : { ...step, expected: version }
  }

  /** @param version that the step has given its entry. Undefined if it has failed */
  note(step: UndoStep, version: number | undefined): void {
    const names = namesOf(step)
    for (const name of names) this.#versions.delete(name)
    if (version) this.#versions.set(names.at(-1)!, version)
    if (version !== undefined || step.kind !== 'moveBack') return
    let id: DirectoryId | undefined = step.from.directoryId
    for (; id !== undefined && id !== ROOT_DIRECTORY; id = readDirectory(this.#view, id)?.parentId)
      this.#occupied.add(id)
  }
}

/** Divides steps into batches whose order doesn't matter. Moves are in batches of their own. */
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
