/**
 * The fallback for `publish` when the node can't read the files itself: this process reads them and
 * uploads them over the API, several at a time. Each folder is created after all of its entries
 * have been stored.
 */

import { setMaxListeners } from 'node:events'
import { createReadStream } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import {
  type Chunker,
  DIRECTORY_BYTES_MAX,
  DIRECTORY_ENTRIES_MAX,
  type EntryKind,
  type PublishEvent,
} from '../../api-protocol/index.js'
import {
  childController,
  DpsError,
  type EventQueue,
  Limit,
  RunningOperations,
  streamEvents,
  toDpsError,
} from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { bytesOfName, isText, localPath, nameOfBytes, readableName } from '../../content/index.js'
import {
  type ExcludedEntries,
  FolderWalker,
  type FoundEntry,
  folderEntries,
  type Notice,
  PublishFilter,
  readTarget,
  skippedNotice,
} from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import type { PathSource } from '../local/sources.js'
import { grouped, humanBytes } from '../output/format.js'
import { PendingEntries } from './pending-entries.js'

/**
 * Upper bounds, in bytes, on the encoded size of one folder entry (excluding its name and target)
 * and of the options in a request.
 */
const ENTRY_BYTES = 96
const OPTIONS_BYTES = 8192
/** Number of concurrent requests. Each one has its own connection, which later ones reuse. */
const REQUESTS_AT_ONCE = 16

export interface WireOptions {
  chunkSizeBytes: number
  chunker: Chunker
  onlyHash: boolean
  noPin: boolean
  isPart?: boolean
  replicate: number
  friends?: string[]
  ttlMs: number
  name: string
  label?: string
  clearsReplicate?: boolean
  clearsTtl?: boolean
}

interface NewEntry {
  /** The entry's name, encoded with `nameOfBytes` because not every name is valid UTF-8. */
  name: string
  kind: EntryKind
  cid: string
  sizeBytes: number
  target: string
}

interface UploadedEntry {
  entry: NewEntry
  /** The `added` events of everything below the entry in name order, and then its own. */
  added: PublishEvent[]
}

/** An entry whose upload is under way. Its result is undefined if it was skipped or cancelled. */
interface StartedEntry {
  result: Promise<UploadedEntry | undefined>
}

/**
 * Uploads and publishes one local path, and yields the resulting events. The `added` events for a
 * folder's entries are held back until the end, because the entries are not protected from garbage
 * collection until the folder is pinned.
 */
export function uploadPath(
  context: CommandContext,
  client: ApiClient,
  source: PathSource,
  { hidden, ...options }: WireOptions & { hidden: boolean },
): AsyncGenerator<PublishEvent> {
  const name = basename(source.path)
  return streamEvents<PublishEvent>(
    async (push) => {
      const upload = new PathUpload(context, client, options, push, { root: source.path, hidden })
      if (source.isDirectory) {
        await checkFolders(source.path, new PublishFilter(source.path, { hidden }), context.signal)
      }
      await upload.run(source, name)
    },
    context.signal,
    new RunningOperations(),
  )
}

/**
 * Checks that each folder's listing fits into a single request. This is done before uploading
 * anything, because a listing is sent only after all of the folder's files. Unreadable folders are
 * ignored here and reported by the upload.
 *
 * @throws RESOURCE_EXHAUSTED if a listing is too large; errors from the filter are passed on
 */
async function checkFolders(
  folder: string,
  filter: PublishFilter,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted()
  const listing = readdir(localPath(folder), { encoding: 'buffer', withFileTypes: true })
  const all = await listing.catch(() => [])
  const isWanted = await filter.open(
    folder,
    all.map(({ name }) => nameOfBytes(name)),
  )
  const children = all.filter((child) => isWanted(nameOfBytes(child.name), child.isDirectory()))
  if (children.length > DIRECTORY_ENTRIES_MAX) {
    throw tooLarge(folder, `it has more than ${grouped(DIRECTORY_ENTRIES_MAX)} entries`)
  }
  let bytes = OPTIONS_BYTES
  for (const child of children) {
    const name = nameOfBytes(child.name)
    const path = join(folder, name)
    const target = child.isSymbolicLink() ? await readTarget(path).catch(() => '') : ''
    bytes += ENTRY_BYTES + wireBytes(name) + wireBytes(target)
    if (bytes > DIRECTORY_BYTES_MAX) {
      throw tooLarge(folder, `its listing exceeds ${humanBytes(DIRECTORY_BYTES_MAX)}`)
    }
    if (child.isDirectory()) await checkFolders(path, filter, signal)
  }
}

/** Returns the number of bytes that {@link entryToWire} sends for a name or symlink target. */
function wireBytes(name: string): number {
  return Buffer.byteLength(readableName(name)) + (isText(name) ? 0 : bytesOfName(name).byteLength)
}

function tooLarge(folder: string, why: string): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `${readableName(folder)} can't be uploaded: ${why}`, {
    hint: 'nothing was uploaded; split it into subfolders, or publish it on the machine where the node runs',
  })
}

class PathUpload {
  readonly #context: CommandContext
  readonly #client: ApiClient
  readonly #options: WireOptions
  readonly #push: EventQueue<PublishEvent>['push']
  readonly #controller: ReturnType<typeof childController>
  readonly #walker: FolderWalker
  readonly #pending: PendingEntries
  readonly #requests = new Limit(REQUESTS_AT_ONCE)
  readonly #filter: PublishFilter
  readonly #excluded: ExcludedEntries = { ignored: 0, hidden: 0, paths: [] }
  readonly #sums = { files: 0, sizeBytes: 0, newBytes: 0 }
  #doneBytes = 0
  /** Number of files that could not be opened after the walk had passed them. */
  #unreadable = 0

  constructor(
    context: CommandContext,
    client: ApiClient,
    options: WireOptions,
    push: EventQueue<PublishEvent>['push'],
    { root, hidden }: { root: string; hidden: boolean },
  ) {
    this.#filter = new PublishFilter(root, { hidden, excluded: this.#excluded })
    this.#context = context
    this.#client = client
    this.#options = options
    this.#push = push
    this.#controller = childController(context.signal)
    const { signal } = this.#controller
    setMaxListeners(0, signal)
    this.#pending = new PendingEntries(signal, (error) => this.#controller.abort(error))
    this.#walker = new FolderWalker({
      signal,
      notify: ({ message }) => context.noteAsIs(`note: ${message}`),
      noticeOf,
    })
  }

  /**
   * Uploads the path that the user gave. Pinning, replication and the custom name apply only to it,
   * and not to the entries below it.
   */
  async run({ path, isDirectory }: PathSource, name: string): Promise<void> {
    try {
      if (!isDirectory) return void (await this.#file(path, name, true))
      await this.#pending.during(async () => void (await this.#folder(path, name, true)))
    } finally {
      this.#controller.dispose()
    }
  }

  #file(path: string, name: string, isRoot = false): Promise<UploadedEntry> {
    const { signal } = this.#controller
    const options = {
      ...this.#optionsFor(name, isRoot),
      progressHz: this.#context.progressHz,
      signal,
    }
    return this.#follow(name, isRoot, [], (onEvent) => {
      const bytes = createReadStream(localPath(path), { highWaterMark: 1024 * 1024 })
      return this.#client.publish(bytes, { ...options, onEvent })
    })
  }

  /** Walks a folder, and starts the uploads of its entries and then of the folder itself. */
  async #folder(path: string, name: string, isRoot = false): Promise<StartedEntry> {
    const { signal } = this.#controller
    const started: StartedEntry[] = []
    const children = await folderEntries(path, { signal, filter: this.#filter })
    await this.#walker.walk<FoundEntry, StartedEntry>(children, {
      file: (child) =>
        this.#pending.start(() =>
          this.#file(child.path, `${name}/${child.name}`).catch((error) => {
            this.#context.noteAsIs(`note: ${noticeOf(child.path, error).message}`)
            this.#unreadable++
            return undefined
          }),
        ),
      folder: (child) => this.#folder(child.path, `${name}/${child.name}`),
      symlink: async ({ name }, target) => {
        const entry = { name, kind: 'symlink' as const, cid: '', sizeBytes: 0, target }
        return { result: Promise.resolve({ entry, added: [] }) }
      },
      add: (each) => void started.push(each),
    })
    return await this.#pending.start(async () => {
      const results = await Promise.all(started.map(({ result }) => result))
      const uploaded = results.filter((each) => each !== undefined)
      const entries = uploaded.map(({ entry }) => entryToWire(entry))
      const request = { entries, options: this.#optionsFor(name, isRoot) }
      const below = uploaded.flatMap(({ added }) => added)
      return await this.#follow(name, isRoot, below, async (onEvent) => {
        for await (const event of this.#client.content.publishDirectory(request, { signal }))
          await onEvent(event)
      })
    })
  }

  #optionsFor(name: string, isRoot: boolean): WireOptions {
    const options = this.#options
    if (isRoot) return { ...options, name: options.name === '' ? readableName(name) : options.name }
    // Pinning the root also protects everything below it.
    const { chunkSizeBytes, chunker, onlyHash } = options
    const chunking = { chunkSizeBytes, chunker, onlyHash }
    return {
      ...chunking,
      name: readableName(name),
      noPin: true,
      isPart: true,
      replicate: 0,
      ttlMs: 0,
    }
  }

  /**
   * Runs one publish call and returns the new entry. The names in its events are replaced with the
   * local paths that the user recognizes. Only the root emits a summary, which has the totals for
   * the whole tree.
   *
   * @param added the `added` events of everything below the entry. Its own event is appended
   */
  async #follow(
    name: string,
    isRoot: boolean,
    added: PublishEvent[],
    call: (onEvent: (event: PublishEvent) => Promise<void>) => Promise<unknown>,
  ): Promise<UploadedEntry> {
    let entry: NewEntry | undefined
    let doneBytes = 0
    const reach = (bytes: number) => {
      this.#doneBytes += bytes - doneBytes
      doneBytes = bytes
    }
    const onEvent = async (event: PublishEvent) => {
      const { case: type, value } = event.event
      if (type === 'added') {
        const { cid, kind, sizeBytes } = value
        entry = { name: name.slice(name.lastIndexOf('/') + 1), kind, cid, sizeBytes, target: '' }
        value.name = readableName(name)
        added.push(event)
        if (kind === 'file') reach(sizeBytes)
      } else if (type === 'summary') {
        for (const key of ['files', 'sizeBytes', 'newBytes'] as const) this.#sums[key] += value[key]
        if (!isRoot) return
        Object.assign(value, this.#sums, { failed: this.#walker.failed + this.#unreadable })
        if (this.#excluded.paths.length > 0) value.excluded = this.#excluded
        for (const each of [...added, event]) await this.#push(each)
      } else {
        if (type === 'progress' && !isRoot) {
          reach(value.doneBytes)
          Object.assign(value, {
            doneBytes: this.#doneBytes,
            totalBytes: 0,
            files: this.#sums.files,
          })
        }
        await this.#push(event)
      }
    }
    await this.#requests.run(async () => {
      // A folder must not be published without the entries that a failure has cancelled.
      this.#controller.signal.throwIfAborted()
      await call(onEvent)
    })
    if (entry !== undefined) return { entry, added }
    throw new DpsError('UNAVAILABLE', `the node did not confirm that it stored ${name}`)
  }
}

function noticeOf(path: string, error: unknown): Notice {
  if (!isUnreadable(error)) throw error
  return skippedNotice(path, error)
}

function entryToWire({ name, target, ...rest }: NewEntry) {
  return {
    ...rest,
    name: readableName(name),
    target: readableName(target),
    ...(!isText(name) && { nameBytes: bytesOfName(name) }),
    ...(!isText(target) && { targetBytes: bytesOfName(target) }),
  }
}

/**
 * Checks whether an error means that this process has no permission to read a file. Such a file is
 * skipped, and the others are still published.
 */
function isUnreadable(error: unknown): boolean {
  const cause = error instanceof DpsError ? error.cause : error
  if (!(cause instanceof Error && 'syscall' in cause)) return false
  return toDpsError(cause).code === 'PERMISSION_DENIED'
}
