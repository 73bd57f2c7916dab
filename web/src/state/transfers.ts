/**
 * All uploads, in one list. They continue while the user opens other folders. A few files are sent at a time, and a lost
 * connection only makes them wait. An upload is done only when the node has confirmed each item of its first listing.
 */
import { type ApiError, apiErrorOf } from '../api/rpc'
import { nextName } from './actions'
import { guardLeaving } from './leaving'
import { Store } from './store'
import type { Destination } from './uploads/destination'
import { mayReopen, reopen } from './uploads/handles'
import { findUnfinished, JournalEntry } from './uploads/journal'
import {
  type MissingItems,
  missingOf,
  type Progress,
  progressOf,
  type TransferState,
} from './uploads/summary'
import {
  addItems,
  attachFiles,
  identityOf,
  isAtHand,
  UNREADABLE,
  type Upload,
  type UploadItem,
} from './uploads/upload'

/** One line in the list: a file, a folder, or several files that were added together. */
export interface Transfer extends Progress {
  readonly id: number
  readonly name: string
  readonly isFolder: boolean
  readonly state: TransferState
  /** Files whose names are taken by others. */
  readonly conflicts: number
  /** Files that the drive had already, so that they were not sent. */
  readonly knownFiles: number
  /** Empty unless the state is `incomplete`. */
  readonly missing: readonly MissingItems[]
  /** True if the upload can continue only after the person has chosen the files again. */
  readonly needsFiles: boolean
  /** True if the upload is from before a reload, and has not sent anything since. */
  readonly isFromEarlier: boolean
  /** True for transfers that ended a while ago. They count in the totals, but have no line of their own. */
  readonly isFolded: boolean
}

export interface Transfers {
  readonly list: readonly Transfer[]
  /** Speed of all running transfers. 0 while it is unknown. */
  readonly bytesPerSecond: number
}

interface Work {
  readonly id: number
  readonly upload: Upload
  readonly entry: JournalEntry
  state: TransferState
  /** Each start and each resumption prepares the upload before it sends. */
  phase: 'unprepared' | 'preparing' | 'sending'
  /** Items that must still be sent. The last one is sent next. */
  waiting: UploadItem[]
  readonly running: Map<UploadItem, AbortController>
  readonly conflicts: Set<UploadItem>
  /** The bytes that were sent of unfinished items. */
  readonly partial: Map<UploadItem, number>
  knownFiles: number
  /** The error that has stopped the whole upload, as a sentence. */
  stoppedBy: string
  /** Whether the handles of the upload may still lead to files that the page can't read now. */
  canReopen: boolean
  /** Set when the person continues the upload. What has arrived earlier may have been deleted since. */
  mustRecheck: boolean
  isFromEarlier: boolean
  isFolded: boolean
}

const RETRY_MS = 2_000
const FOLD_MS = 5_000
/** The list changes at most this often. */
const PUBLISH_MS = 100
const SPEED_WINDOW_MS = 5_000
/** These errors pass by themselves, or with a new login. */
const TEMPORARY = new Set(['offline', 'unavailable', 'deadline_exceeded', 'unauthenticated'])
/** After these errors, the other files would fail too. */
const STOPPING = new Set([...TEMPORARY, 'resource_exhausted'])

export const transfers = new Store<Transfers>({ list: [], bytesPerSecond: 0 })

const works = new Map<number, Work>()
let destination: Destination
let lastId = 0
let running = 0
let isPublishing = false
const speeds: { at: number; bytes: number }[] = []

/** Sets where the uploads of this page go, and restores the unfinished ones. Only the first call has an effect. */
export function openTransfers(to: Destination): void {
  if (destination !== undefined) return
  destination = to
  guardLeaving(() => [...works.values()].some(isUnderWay))
  void findUnfinished(to.sender, (upload, entry) => add(upload, entry, { isFromEarlier: true }))
}

/** Starts an upload. If it repeats an incomplete one, it continues that one instead. */
export function startUpload(upload: Upload): void {
  const repeated = [...works.values()].find((work) => isRepeatedBy(work, upload))
  if (repeated === undefined) {
    add(upload, JournalEntry.create(destination.sender, upload), { isFromEarlier: false })
    return
  }
  addItems(repeated.upload, attachFiles(repeated.upload.items, upload.items))
  repeated.upload.handles = [...upload.handles]
  resume(repeated)
}

function isRepeatedBy({ state, upload }: Work, again: Upload): boolean {
  if (state !== 'incomplete' || upload.folder !== again.folder) return false
  // The name of a folder proves nothing: every camera has one called DCIM.
  const files = upload.items.filter(
    ({ kind, isDone }) => kind === 'file' && (upload.isFolder || !isDone),
  )
  const known = new Set(files.map(identityOf))
  return again.items.some((item) => known.has(identityOf(item)))
}

/**
 * Continues an incomplete upload with files that the person has chosen again. It ignores those that are not missing.
 *
 * @returns false if none of them was missing
 */
export function supplyFiles(id: number, listed: readonly UploadItem[]): boolean {
  const work = works.get(id)
  if (work === undefined) return false
  const { upload } = work
  const unlisted = upload.items.filter(({ kind }) => kind === 'unlisted')
  const wasUnlisted = (item: UploadItem) =>
    unlisted.some(({ path }) => `${item.path}/`.startsWith(`${path}/`))
  addItems(upload, attachFiles(upload.items, listed).filter(wasUnlisted))
  if (!hasFilesToSend(work)) return false
  resume(work)
  return true
}

export function pauseTransfer(id: number): void {
  const work = works.get(id)
  if (work?.state === 'running' || work?.state === 'offline') halt(work, 'paused')
}

/** Call it after a click, because the browser may have to ask for access to the files. */
export async function resumeTransfer(id: number): Promise<void> {
  const work = works.get(id)
  if (work === undefined || work.state === 'done') return
  if (work.canReopen && lostItems(work).length > 0) {
    work.canReopen = await mayReopen(work.upload, { asks: true })
  }
  resume(work)
}

export function pauseAll(): void {
  for (const id of works.keys()) pauseTransfer(id)
}

export function resumeAll(): void {
  for (const work of works.values()) if (work.state === 'paused') resume(work)
}

/** Continues a transfer after the user has decided about files whose names are taken. */
export function resolveConflicts(id: number, choice: 'replace' | 'both'): void {
  const work = works.get(id)
  if (work === undefined) return
  for (const item of work.conflicts) {
    item.replacedVersion = choice === 'replace' ? (item.conflictVersion ?? 0) : 0
    if (choice === 'both') item.newPath = nextName(item.newPath ?? item.path)
  }
  work.conflicts.clear()
  resume(work)
}

/** Cancels a transfer if it is unfinished, and removes it from the list. Files that have arrived stay. */
export function dropTransfer(id: number): void {
  const work = works.get(id)
  if (work === undefined) return
  works.delete(id)
  halt(work, 'paused')
  work.entry.remove()
  const { folder, items } = work.upload
  const unfinished = items.filter(({ isDone }) => !isDone)
  destination.abandon(folder, unfinished)
}

/** Cancels the transfers that are under way. Incomplete ones stay listed. */
export function dropAll(): void {
  for (const work of works.values()) if (work.state !== 'incomplete') dropTransfer(work.id)
}

function add(upload: Upload, entry: JournalEntry, { isFromEarlier }: { isFromEarlier: boolean }) {
  const id = ++lastId
  works.set(id, {
    id,
    upload,
    entry,
    state: 'running',
    phase: 'unprepared',
    waiting: [],
    running: new Map(),
    conflicts: new Set(),
    partial: new Map(),
    knownFiles: 0,
    stoppedBy: '',
    canReopen: upload.handles.length > 0,
    mustRecheck: false,
    isFromEarlier,
    isFolded: false,
  })
  publishSoon()
  next()
}

function isUnderWay({ state }: Work): boolean {
  return state !== 'done' && state !== 'incomplete'
}

function hasFilesToSend({ upload }: Work): boolean {
  return upload.items.some((item) => !item.isDone && isAtHand(item))
}

/** The missing files that the page can't read. */
function lostItems({ upload }: Work): UploadItem[] {
  return upload.items.filter((item) => item.kind === 'file' && !item.isDone && !isAtHand(item))
}

function resume(work: Work): void {
  if (!works.has(work.id)) return
  work.mustRecheck ||= work.state === 'incomplete'
  work.state = 'running'
  if (work.phase === 'sending') work.phase = 'unprepared'
  work.entry.saveSoon()
  publishSoon()
  next()
}

function halt(work: Work, state: TransferState): void {
  work.state = state
  for (const controller of work.running.values()) controller.abort()
  work.entry.save()
  publishSoon()
}

function next(): void {
  for (const work of works.values()) {
    if (work.state !== 'running') continue
    if (work.phase === 'unprepared' && work.running.size === 0) void prepare(work)
    if (work.phase !== 'sending') continue
    // Files need their folders.
    const isCreatingFolder = () => [...work.running.keys()].some(({ kind }) => kind === 'folder')
    while (running < destination.runningMax && work.waiting.length > 0 && !isCreatingFolder()) {
      void send(work, work.waiting.pop()!)
    }
    if (work.waiting.length === 0 && work.running.size === 0) finish(work)
  }
}

/** Finds out what is still missing, and queues the items that the page can read. */
async function prepare(work: Work): Promise<void> {
  const { upload } = work
  work.phase = 'preparing'
  try {
    await destination.prepare()
    if (work.mustRecheck) await recheck(work)
    if (work.canReopen && (await mayReopen(upload, { asks: false }))) {
      await reopen(upload, lostItems(work))
      work.canReopen = false
    }
    const queue = upload.items.filter(
      (item) => !item.isDone && isAtHand(item) && !work.conflicts.has(item),
    )
    // Files that have failed come last, so that one which is too large doesn't block the others.
    const rank = ({ kind, problem }: UploadItem) => (kind === 'folder' ? 0 : problem ? 2 : 1)
    work.waiting = queue.sort((a, b) => rank(a) - rank(b)).reverse()
  } catch (error) {
    stop(work, apiErrorOf(error))
  }
  work.phase = 'sending'
  publishSoon()
  next()
}

/** Marks the finished items that have been deleted from the destination as missing again. */
async function recheck(work: Work): Promise<void> {
  const done = work.upload.items.filter(({ isDone }) => isDone)
  const remaining = new Set(await destination.findRemaining(work.upload.folder, done))
  for (const item of done) item.isDone = remaining.has(item)
  work.mustRecheck = false
}

async function send(work: Work, item: UploadItem): Promise<void> {
  const controller = new AbortController()
  work.running.set(item, controller)
  running++
  delete item.problem
  let isContinued = false
  try {
    const isKnown = await destination.send(work.upload.folder, item, {
      signal: controller.signal,
      onProgress: (sentBytes) => {
        // The first progress event may include bytes that an earlier attempt has sent.
        if (isContinued) countSpeed(sentBytes - (work.partial.get(item) ?? 0))
        isContinued = true
        work.partial.set(item, sentBytes)
        publishSoon()
      },
    })
    item.isDone = true
    work.isFromEarlier = false
    work.knownFiles += isKnown ? 1 : 0
    work.partial.delete(item)
    if (destination.isIdempotent) work.entry.saveSoon()
    else work.entry.save()
  } catch (error) {
    if (!controller.signal.aborted) await handleFailure(work, item, apiErrorOf(error))
  } finally {
    work.running.delete(item)
    running--
    publishSoon()
    next()
  }
}

async function handleFailure(work: Work, item: UploadItem, error: ApiError): Promise<void> {
  // The browser reports a file that it can't read like a lost connection.
  if (item.file !== undefined && !(await isReadable(item.file))) {
    delete item.file
    item.problem = UNREADABLE
    work.canReopen = work.upload.handles.length > 0
  } else if (error.code === 'already_exists' && item.kind === 'file' && destination.isIdempotent) {
    work.conflicts.add(item)
  } else {
    if (!TEMPORARY.has(error.code)) item.problem = destination.explain(error)
    if (STOPPING.has(error.code)) stop(work, error)
  }
}

function isReadable(file: File): Promise<boolean> {
  // An empty slice doesn't touch the disk.
  return (file.size === 0 ? file : file.slice(0, 1)).arrayBuffer().then(
    () => true,
    () => false,
  )
}

function stop(work: Work, error: ApiError): void {
  if (work.state !== 'running') return
  if (destination.isIdempotent && TEMPORARY.has(error.code)) {
    halt(work, 'offline')
    setTimeout(() => work.state === 'offline' && resume(work), RETRY_MS)
  } else {
    work.stoppedBy = destination.explain(error)
    halt(work, 'incomplete')
  }
}

function finish(work: Work): void {
  if (work.conflicts.size > 0) halt(work, 'exists')
  else if (work.upload.items.some(({ isDone }) => !isDone)) halt(work, 'incomplete')
  else {
    work.entry.remove()
    halt(work, 'done')
    setTimeout(() => {
      work.isFolded = true
      publishSoon()
    }, FOLD_MS)
  }
}

function countSpeed(bytes: number): void {
  const at = performance.now()
  if (bytes > 0) speeds.push({ at, bytes })
  while (speeds.length > 0 && speeds[0]!.at < at - SPEED_WINDOW_MS) speeds.shift()
}

function speed(): number {
  countSpeed(0)
  const first = speeds[0]
  if (first === undefined) return 0
  const seconds = Math.max(1, (performance.now() - first.at) / 1000)
  return speeds.reduce((sum, { bytes }) => sum + bytes, 0) / seconds
}

function transferOf(work: Work): Transfer {
  const { id, upload, state, knownFiles, isFromEarlier, isFolded } = work
  const isIncomplete = state === 'incomplete'
  return {
    ...progressOf(upload, work.partial),
    id,
    name: upload.name,
    isFolder: upload.isFolder,
    state,
    conflicts: work.conflicts.size,
    knownFiles,
    missing: isIncomplete ? missingOf(upload, work.stoppedBy) : [],
    needsFiles:
      isIncomplete && !hasFilesToSend(work) && !(work.canReopen && lostItems(work).length > 0),
    isFromEarlier,
    isFolded,
  }
}

function publishSoon(): void {
  if (isPublishing) return
  isPublishing = true
  setTimeout(() => {
    isPublishing = false
    transfers.set({ list: [...works.values()].map(transferOf), bytesPerSecond: speed() })
  }, PUBLISH_MS)
}
