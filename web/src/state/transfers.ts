/**
 * The upload queue. It schedules all of the page's uploads and publishes their progress in
 * {@link transfers}. The queue lives outside React, so uploads continue while the user navigates.
 *
 * An upload is the list of items that the user dropped or picked. It is done only when the node has
 * confirmed every item on that list. An item that fails or can't be read is never skipped silently:
 * the upload becomes `incomplete` and reports what is missing and why.
 *
 * Every start or resume first prepares the upload by working out which items still need to be sent.
 * Folders are sent first and concurrently, and a file waits only for its own folder. Files that
 * failed before are sent last, so that they can't block the others. One {@link UploadWindow} limits
 * the concurrent requests of all uploads.
 *
 * After a temporary error, such as a lost connection, the upload retries automatically, but only if
 * the destination is idempotent. Guest links are not, because a retry could store a file twice.
 * Name conflicts wait for the user's decision while the other files continue.
 *
 * Progress is saved to a journal in IndexedDB, so unfinished uploads reappear after a reload. The
 * reload loses access to the files themselves, so they are reopened through file system handles
 * where the browser supports that, and otherwise the user has to pick them again.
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
  canSend,
  identityOf,
  UNREADABLE,
  type Upload,
  type UploadItem,
} from './uploads/upload'
import { UploadWindow } from './uploads/window'

/** One row in the transfer panel: a file, a folder, or several files that were added together. */
export interface Transfer extends Progress {
  readonly id: number
  readonly name: string
  readonly isFolder: boolean
  readonly state: TransferState
  /** Number of files that conflict with an existing entry of the same name. */
  readonly conflicts: number
  /** Number of files that were skipped because the drive already had their content. */
  readonly knownFiles: number
  /**
   * The items that were not uploaded, grouped by reason. Empty unless the state is `incomplete`.
   */
  readonly missing: readonly MissingItems[]
  /** True if the user must select the files again before the upload can continue. */
  readonly needsFiles: boolean
  /** True if the upload was restored after a page reload and has not sent anything since. */
  readonly isFromEarlier: boolean
  /**
   * True if the transfer finished a while ago. It still counts towards the totals, but no longer
   * has its own row.
   */
  readonly isFolded: boolean
}

export interface Transfers {
  readonly list: readonly Transfer[]
  /** Combined speed of all running transfers, or 0 while it is unknown. */
  readonly bytesPerSecond: number
}

interface Work {
  readonly id: number
  readonly upload: Upload
  readonly entry: JournalEntry
  state: TransferState
  /** Current phase of the upload. It is prepared again every time it starts or resumes. */
  phase: 'unprepared' | 'preparing' | 'sending'
  /** Items that are queued for sending, in reverse order: the last one is sent next. */
  waiting: UploadItem[]
  readonly running: Map<UploadItem, AbortController>
  readonly conflicts: Set<UploadItem>
  /** Number of bytes sent so far for each unfinished item. */
  readonly partial: Map<UploadItem, number>
  knownFiles: number
  /** User-facing message for the error that stopped the whole upload. */
  stoppedBy: string
  /**
   * Whether the upload's file system handles might restore access to files that the page can't
   * currently read.
   */
  canReopen: boolean
  /**
   * True when the user resumes an incomplete upload, because items uploaded earlier may have been
   * deleted since.
   */
  mustRecheck: boolean
  isFromEarlier: boolean
  isFolded: boolean
}

const RETRY_MS = 2_000
const FOLD_MS = 5_000
/** Minimum interval between updates of the published transfer list. */
const PUBLISH_MS = 100
const SPEED_WINDOW_MS = 5_000
/** Codes of errors that resolve on their own, or after the user logs in again. */
const TEMPORARY = new Set(['offline', 'unavailable', 'deadline_exceeded', 'unauthenticated'])
/** Codes of errors that stop the whole upload, because the remaining files would fail too. */
const STOPPING = new Set([...TEMPORARY, 'resource_exhausted'])

export const transfers = new Store<Transfers>({ list: [], bytesPerSecond: 0 })

const works = new Map<number, Work>()
let destination: Destination
let lastId = 0
const inFlight = new UploadWindow()
let isPublishing = false
const speeds: { at: number; bytes: number }[] = []

/**
 * Sets the destination for this page's uploads, and restores unfinished uploads from the journal.
 * Only the first call has any effect.
 */
export function openTransfers(to: Destination): void {
  if (destination !== undefined) return
  destination = to
  guardLeaving(() => [...works.values()].some(isUnderWay))
  void findUnfinished(to.sender, (upload, entry) => add(upload, entry, { isFromEarlier: true }))
}

/** Starts an upload. If it repeats an incomplete upload, resumes that upload instead. */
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
  // Compare the files, because a folder's name isn't enough: every camera has one called DCIM.
  const files = upload.items.filter(
    ({ kind, isDone }) => kind === 'file' && (upload.isFolder || !isDone),
  )
  const known = new Set(files.map(identityOf))
  return again.items.some((item) => known.has(identityOf(item)))
}

/**
 * Resumes an incomplete upload with files that the user has selected again. Files that aren't
 * missing are ignored.
 *
 * @returns false if the selection contains none of the missing files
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

/**
 * Pauses a transfer that is running or waiting for a connection, and aborts its in-flight requests.
 */
export function pauseTransfer(id: number): void {
  const work = works.get(id)
  if (work?.state === 'running' || work?.state === 'offline') halt(work, 'paused')
}

/**
 * Resumes a paused or incomplete transfer. Call this from a click handler, because the browser may
 * need to ask for permission to read the files.
 */
export async function resumeTransfer(id: number): Promise<void> {
  const work = works.get(id)
  if (work === undefined || work.state === 'done') return
  if (work.canReopen && lostItems(work).length > 0) {
    work.canReopen = await mayReopen(work.upload, { asks: true })
  }
  resume(work)
}

/** Pauses all transfers that are running or waiting for a connection. */
export function pauseAll(): void {
  for (const id of works.keys()) pauseTransfer(id)
}

/** Resumes all paused transfers. */
export function resumeAll(): void {
  for (const work of works.values()) if (work.state === 'paused') resume(work)
}

/**
 * Resumes a transfer after the user has chosen to replace conflicting files or to keep both
 * versions.
 */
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

/**
 * Removes a transfer from the list, cancelling it if it is unfinished. Files that were already
 * uploaded are kept.
 */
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

/**
 * Cancels all active transfers and clears the finished ones. Incomplete transfers stay in the list.
 */
export function dropAll(): void {
  for (const work of works.values()) if (work.state !== 'incomplete') dropTransfer(work.id)
}

function add(upload: Upload, entry: JournalEntry, { isFromEarlier }: { isFromEarlier: boolean }) {
  if (![...works.values()].some(isUnderWay)) inFlight.restore()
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
  return upload.items.some((item) => !item.isDone && canSend(item))
}

/** Returns the files that still need uploading but that the page can no longer read. */
function lostItems({ upload }: Work): UploadItem[] {
  return upload.items.filter((item) => item.kind === 'file' && !item.isDone && !canSend(item))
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
    while (inFlight.hasRoom(destination.window) && isNextReady(work)) {
      void send(work, work.waiting.pop()!)
    }
    if (work.waiting.length === 0 && work.running.size === 0) finish(work)
  }
}

/**
 * Returns whether there is a next item, and its folder isn't still being created. A folder never
 * waits, because it creates its missing parents.
 */
function isNextReady({ waiting, running }: Work): boolean {
  const item = waiting.at(-1)
  if (item?.kind !== 'file') return item !== undefined
  const parent = item.path.replace(/\/?[^/]*$/, '')
  return ![...running.keys()].some(({ kind, path }) => kind === 'folder' && path === parent)
}

/** Works out which items still need uploading, and queues those that the page can read. */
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
      (item) => !item.isDone && canSend(item) && !work.conflicts.has(item),
    )
    // Queue previously failed files last, so that an oversized file doesn't block the others.
    const rank = ({ kind, problem }: UploadItem) => (kind === 'folder' ? 0 : problem ? 2 : 1)
    work.waiting = queue.sort((a, b) => rank(a) - rank(b)).reverse()
  } catch (error) {
    stop(work, apiErrorOf(error))
  }
  work.phase = 'sending'
  publishSoon()
  next()
}

/** Marks uploaded items as missing again if they have since been deleted from the destination. */
async function recheck(work: Work): Promise<void> {
  const done = work.upload.items.filter(({ isDone }) => isDone)
  const remaining = new Set(await destination.findRemaining(work.upload.folder, done))
  for (const item of done) item.isDone = remaining.has(item)
  work.mustRecheck = false
}

async function send(work: Work, item: UploadItem): Promise<void> {
  const controller = new AbortController()
  work.running.set(item, controller)
  const leave = inFlight.enter(item.sizeBytes)
  delete item.problem
  let isContinued = false
  try {
    const isKnown = await destination.send(work.upload.folder, item, {
      signal: controller.signal,
      onProgress: (sentBytes) => {
        // Leave the first progress event out of the speed, because it may include bytes from an
        // earlier attempt.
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
    leave()
    publishSoon()
    next()
  }
}

async function handleFailure(work: Work, item: UploadItem, error: ApiError): Promise<void> {
  if (error.isBusy && inFlight.shrink()) {
    // A folder must stay ahead of all files, and a file behind all folders.
    const files = work.waiting.filter(({ kind }) => kind === 'file').length
    work.waiting.splice(files, 0, item)
  } else if (item.file !== undefined && !(await isReadable(item.file))) {
    // Browsers report an unreadable file as a network error.
    delete item.file
    item.problem = UNREADABLE
    work.canReopen = work.upload.handles.length > 0
  } else if (error.code === 'already_exists' && item.kind === 'file' && destination.isIdempotent) {
    work.conflicts.add(item)
  } else {
    if (!isTemporary(error)) item.problem = destination.explain(error)
    if (STOPPING.has(error.code)) stop(work, error)
  }
}

function isTemporary({ code, isBusy }: ApiError): boolean {
  return isBusy || TEMPORARY.has(code)
}

function isReadable(file: File): Promise<boolean> {
  // Read one byte, because an empty slice wouldn't touch the disk.
  return (file.size === 0 ? file : file.slice(0, 1)).arrayBuffer().then(
    () => true,
    () => false,
  )
}

function stop(work: Work, error: ApiError): void {
  if (work.state !== 'running') return
  if (destination.isIdempotent && isTemporary(error)) {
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
