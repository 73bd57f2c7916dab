/**
 * Journals unfinished uploads in IndexedDB, so that the page knows what is missing after a reload.
 * It stores names, sizes and handles, but no file contents. If the browser denies storage, uploads
 * still work without the journal.
 */
import type { Upload } from './upload'

const STORE = 'unfinished'
/** Minimum interval between saves of a running upload's progress. */
const SAVE_MS = 500
/**
 * Save interval, in milliseconds per item. Large uploads are saved less often, because saving
 * blocks the page.
 */
const SAVE_MS_PER_ITEM = 0.2

/** Key of a journal record: the sender, and an id that starts with a timestamp. */
type Key = [sender: string, id: string]

/** The journal record of one upload. A lock ensures that only one tab owns it at a time. */
export class JournalEntry {
  readonly #key: Key
  readonly #upload: Upload
  readonly #unlock: () => void
  #timer: ReturnType<typeof setTimeout> | undefined
  #isRemoved = false

  constructor(key: Key, upload: Upload, unlock: () => void) {
    this.#key = key
    this.#upload = upload
    this.#unlock = unlock
  }

  /** Creates, locks and saves the journal record for a new upload. */
  static create(sender: string, upload: Upload): JournalEntry {
    const key: Key = [sender, `${Date.now()} ${Math.random()}`]
    const locked = lock(key)
    const entry = new JournalEntry(key, upload, () => void locked.then((unlock) => unlock()))
    entry.save()
    return entry
  }

  /**
   * Starts saving the upload's current state, without its `File` objects. Does nothing after
   * {@link remove}.
   */
  save(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#isRemoved) return
    const items = this.#upload.items.map(({ file: _, ...item }) => item)
    void transact('readwrite', (store) => store.put({ ...this.#upload, items }, this.#key))
  }

  /** Schedules a save, unless one is already scheduled. */
  saveSoon(): void {
    const delayMs = Math.max(SAVE_MS, this.#upload.items.length * SAVE_MS_PER_ITEM)
    this.#timer ??= setTimeout(() => this.save(), delayMs)
  }

  /** Deletes the record from the journal and releases its lock. */
  remove(): void {
    this.#isRemoved = true
    void transact('readwrite', (store) => store.delete(this.#key)).then(this.#unlock)
  }
}

/**
 * Calls `onFound` for each of a sender's unfinished uploads. An upload that another tab owns is
 * reported once that tab closes.
 */
export async function findUnfinished(
  sender: string,
  onFound: (upload: Upload, entry: JournalEntry) => void,
): Promise<void> {
  const range = IDBKeyRange.bound([sender], [sender, []])
  const keys = (await transact('readonly', (store) => store.getAllKeys(range))) ?? []
  const take = async (key: Key) => {
    const unlock = await lock(key)
    const upload = await transact<Upload>('readonly', (store) => store.get(key))
    if (upload === undefined) unlock()
    else onFound(upload, new JournalEntry(key, upload, unlock))
  }
  for (const key of keys) void take(key as Key)
}

/**
 * Acquires the cross-tab lock for a journal record, and returns a function that releases it. Web
 * Locks are unavailable without TLS, in which case every tab shows the upload.
 */
function lock(key: Key): Promise<() => void> {
  return new Promise((resolve) => {
    const hold = () => new Promise<void>((unlock) => resolve(unlock))
    if (navigator.locks === undefined) void hold()
    else navigator.locks.request(`upload ${key.join(' ')}`, hold).catch(hold)
  })
}

let database: Promise<IDBDatabase> | undefined

function openDatabase(): Promise<IDBDatabase> {
  // A browser may still have this obsolete database, with the handles of dropped files.
  indexedDB.deleteDatabase('uploads')
  const opening = indexedDB.open('upload-journal', 1)
  opening.onupgradeneeded = () => opening.result.createObjectStore(STORE)
  return resultOf(opening)
}

/**
 * Runs one IndexedDB request in its own transaction. Requests run in call order. Returns undefined
 * on failure.
 */
async function transact<T>(
  mode: IDBTransactionMode,
  work: (store: IDBObjectStore) => IDBRequest<T>,
): Promise<T | undefined> {
  try {
    database ??= openDatabase()
    return await resultOf(work((await database).transaction(STORE, mode).objectStore(STORE)))
  } catch {
    // Reopen the database next time, because Safari closes the databases of background tabs.
    database = undefined
    return undefined
  }
}

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result)
    request.onerror = () => reject(request.error)
  })
}
