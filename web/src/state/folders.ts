/**
 * Cache of folder listings. A folder that was visited before is shown immediately and refreshed in
 * the background. Visible folders are refreshed whenever one of their entries changes.
 */
import { type Entry, listFolder, parentOf } from '../api/drive'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { Store } from './store'

export interface Folder {
  readonly entries: readonly Entry[]
  /** The buckets that S3 clients have created. Set only in the listing of `/`. */
  readonly buckets?: readonly Entry[]
  /** False until the folder has been fully loaded for the first time. */
  readonly isComplete: boolean
  readonly error?: ApiError
}

/** Maximum number of cached listings. Only listings that aren't on screen are evicted. */
const KEPT_MAX = 40
const UNREAD: Folder = { entries: [], isComplete: false }
/** Minimum delay between two refreshes of a folder that keeps changing. */
const PAUSE_MS = 150
const RETRY_MS = 5_000

const folders = new Map<string, Store<Folder>>()
const readings = new Map<string, Promise<void>>()
/** Folders that have changed since their current refresh started. */
const changed = new Set<string>()

/**
 * Returns the store for a folder's listing, creating an empty one if it isn't cached. Call
 * {@link readFolder} to load it.
 */
export function folderStore(path: string): Store<Folder> {
  const store = folders.get(path) ?? new Store(UNREAD)
  // Keep the map in LRU order, with the most recently used folder last.
  folders.delete(path)
  folders.set(path, store)
  if (folders.size > KEPT_MAX) dropOldest()
  return store
}

function dropOldest(): void {
  for (const [path, store] of folders) {
    if (store.isFollowed) continue
    folders.delete(path)
    return
  }
}

/**
 * Loads or refreshes a folder's listing. The old listing stays visible until the new one is
 * complete. Resolves once the listing reflects all changes made before the call.
 */
export async function readFolder(path: string): Promise<void> {
  const running = readings.get(path)
  if (running !== undefined) {
    changed.add(path)
    return running
  }
  const reading = readUntilUnchanged(path).finally(() => readings.delete(path))
  readings.set(path, reading)
  return reading
}

async function readUntilUnchanged(path: string): Promise<void> {
  while (true) {
    changed.delete(path)
    const startedAt = performance.now()
    await readOnce(path)
    if (!changed.has(path)) return
    // Back off in proportion to the load time, so that a large folder doesn't keep the node and the
    // browser constantly busy.
    const pauseMs = Math.max(PAUSE_MS, 3 * (performance.now() - startedAt))
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
}

async function readOnce(path: string): Promise<void> {
  const store = folderStore(path)
  const isFirst = !store.value.isComplete
  const entries: Entry[] = []
  const buckets: Entry[] = []
  let shown = 0
  try {
    for await (const page of listFolder(path)) {
      for (const entry of page) (entry.path.startsWith('/') ? entries : buckets).push(entry)
      // Publish partial results only when the count has doubled, because each update has to be
      // sorted.
      if (!isFirst || entries.length < 2 * shown) continue
      shown = entries.length
      store.set({ entries: [...entries], isComplete: false })
    }
    store.set({ entries, buckets, isComplete: true })
  } catch (thrown) {
    const error = apiErrorOf(thrown)
    // Keep the last listing while the node is unreachable.
    const known = error.code === 'offline' ? store.value : { entries: [], isComplete: true }
    store.set({ ...known, error })
    // Poll, because no change event is sent when the other machines come back online.
    if (error.code === 'unavailable')
      setTimeout(() => store.isFollowed && readFolder(path), RETRY_MS)
  }
}

/** Updates a cached listing optimistically, so that the UI reacts before the node responds. */
export function changeListing(path: string, change: (entries: readonly Entry[]) => Entry[]): void {
  const store = folders.get(path)
  if (store !== undefined) store.set({ ...store.value, entries: change(store.value.entries) })
}

/**
 * Refreshes the visible listings that changes to `paths` affect, and evicts the other affected
 * listings. If `paths` is omitted, all listings are affected.
 */
export function refresh(paths?: readonly string[]): void {
  for (const [folder, store] of folders) {
    // Changes in subfolders matter too, because they affect the sizes of their ancestors.
    const below = folder === '/' ? '' : `${folder}/`
    const isTouched = (path: string) => path.startsWith(below) || below.startsWith(`${path}/`)
    if (paths !== undefined && !paths.some(isTouched)) continue
    if (store.isFollowed) void readFolder(folder)
    else folders.delete(folder)
  }
}

/** Refreshes the listings of the folders that contain these paths. */
export async function refreshAround(paths: readonly string[]): Promise<void> {
  await Promise.all([...new Set(paths.map(parentOf))].map(readFolder))
}
