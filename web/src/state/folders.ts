/**
 * Listings of folders. A folder that was seen before is shown at once, and read again meanwhile.
 * Visible folders are read again when an entry in them has changed.
 */
import { type Entry, listFolder, parentOf } from '../api/drive'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { Store } from './store'

export interface Folder {
  readonly entries: readonly Entry[]
  /** Only in `/`: the buckets that S3 clients have made. */
  readonly buckets?: readonly Entry[]
  /** False until everything was read once. */
  readonly isComplete: boolean
  readonly error?: ApiError
}

/** Largest number of listings of hidden folders that stay in memory. */
const KEPT_MAX = 40
const UNREAD: Folder = { entries: [], isComplete: false }
/** While a folder keeps changing, this is the shortest time between two readings. */
const PAUSE_MS = 150
const RETRY_MS = 5_000

const folders = new Map<string, Store<Folder>>()
const readings = new Map<string, Promise<void>>()
/** Folders that have changed since their last reading began. */
const changed = new Set<string>()

export function folderStore(path: string): Store<Folder> {
  const store = folders.get(path) ?? new Store(UNREAD)
  // The map is in the order of use, with the most recent folder last.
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
 * Reads a folder. The old listing is shown until the new one is complete. Resolves when the listing
 * has everything that was there at the time of the call.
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
    // A large folder must not keep the node and the browser busy all the time.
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
      // Each update shows twice as many entries as the one before, because sorting them takes time.
      if (!isFirst || entries.length < 2 * shown) continue
      shown = entries.length
      store.set({ entries: [...entries], isComplete: false })
    }
    store.set({ entries, buckets, isComplete: true })
  } catch (thrown) {
    const error = apiErrorOf(thrown)
    // Without a connection, the last listing stays.
    const known = error.code === 'offline' ? store.value : { entries: [], isComplete: true }
    store.set({ ...known, error })
    // No change is reported when the other machines are back.
    if (error.code === 'unavailable')
      setTimeout(() => store.isFollowed && readFolder(path), RETRY_MS)
  }
}

/** Changes a listing before the node has answered, so that the app reacts at once. */
export function changeListing(path: string, change: (entries: readonly Entry[]) => Entry[]): void {
  const store = folders.get(path)
  if (store !== undefined) store.set({ ...store.value, entries: change(store.value.entries) })
}

/** Call this when entries have changed. Without paths, anything may have changed. */
export function refresh(paths?: readonly string[]): void {
  for (const [folder, store] of folders) {
    // Changes further down matter too: they change the sizes of the folders above.
    const below = folder === '/' ? '' : `${folder}/`
    const isTouched = (path: string) => path.startsWith(below) || below.startsWith(`${path}/`)
    if (paths !== undefined && !paths.some(isTouched)) continue
    if (store.isFollowed) void readFolder(folder)
    else folders.delete(folder)
  }
}

/** Reads the folders again in which these entries are. */
export async function refreshAround(paths: readonly string[]): Promise<void> {
  await Promise.all([...new Set(paths.map(parentOf))].map(readFolder))
}
