/**
 * Keeps the lists of unfinished uploads in IndexedDB, so that the page knows after a reload what is missing. It keeps
 * names, sizes and handles, but no contents. If the browser refuses to store them, uploads work without the journal.
 */
import type { Upload } from './upload'

const STORE = 'unfinished'
/** While an upload runs, its progress is saved at most this often. */
const SAVE_MS = 500
/** A long list is saved less often, because that blocks the page. */
const SAVE_MS_PER_ITEM = 0.2

/** The sender, and an id that begins with the time. */
type Key = [sender: string, id: string]

/** The place of one upload in the journal. Only one tab has it at a time. */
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

  static create(sender: string, upload: Upload): JournalEntry {
    const key: Key = [sender, `${Date.now()} ${Math.random()}`]
    const locked = lock(key)
    const entry = new JournalEntry(key, upload, () => void locked.then((unlock) => unlock()))
    entry.save()
    return entry
  }

  save(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#isRemoved) return
    const items = this.#upload.items.map(({ file: _, ...item }) => item)
    void transact('readwrite', (store) => store.put({ ...this.#upload, items }, this.#key))
  }

  saveSoon(): void {
    const delayMs = Math.max(SAVE_MS, this.#upload.items.length * SAVE_MS_PER_ITEM)
    this.#timer ??= setTimeout(() => this.save(), delayMs)
  }

  remove(): void {
    this.#isRemoved = true
    void transact('readwrite', (store) => store.delete(this.#key)).then(this.#unlock)
  }
}

/** Reports each unfinished upload of a sender. One that runs in another tab is reported when that tab is closed. */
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

/** Waits until no other tab has the entry. Pages without TLS have no locks, so there each tab shows the upload. */
function lock(key: Key): Promise<() => void> {
  return new Promise((resolve) => {
    const hold = () => new Promise<void>((unlock) => resolve(unlock))
    if (navigator.locks === undefined) void hold()
    else navigator.locks.request(`upload ${key.join(' ')}`, hold).catch(hold)
  })
}

let database: Promise<IDBDatabase> | undefined

function openDatabase(): Promise<IDBDatabase> {
  // Version 0.2.0 kept the handles of dropped files there.
  indexedDB.deleteDatabase('uploads')
  const opening = indexedDB.open('upload-journal', 1)
  opening.onupgradeneeded = () => opening.result.createObjectStore(STORE)
  return resultOf(opening)
}

/** Runs one request, in the order of the calls. Returns undefined if it fails. */
async function transact<T>(
  mode: IDBTransactionMode,
  work: (store: IDBObjectStore) => IDBRequest<T>,
): Promise<T | undefined> {
  try {
    database ??= openDatabase()
    return await resultOf(work((await database).transaction(STORE, mode).objectStore(STORE)))
  } catch {
    // Safari closes the databases of pages in the background.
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
