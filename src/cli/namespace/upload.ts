/**
 * The fallback for `publish` when the node can't read the files itself: this process reads them and
 * uploads them over the API. Each folder is created after all of its entries have been stored.
 */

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
  DpsError,
  type EventQueue,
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
  PublishFilter,
  readTarget,
  skippedNotice,
} from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import type { PathSource } from '../local/sources.js'
import { grouped, humanBytes } from '../output/format.js'

/**
 * Upper bounds, in bytes, on the encoded size of one folder entry (excluding its name and target)
 * and of the options in a request.
 */
const ENTRY_BYTES = 96
const OPTIONS_BYTES = 8192

export interface WireOptions {
  chunkSizeBytes: number
  chunker: Chunker
  onlyHash: boolean
  noPin: boolean
  replicate: number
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
      await upload[source.isDirectory ? 'folder' : 'file'](source.path, name, true)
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
  readonly #walker: FolderWalker
  readonly #filter: PublishFilter
  readonly #excluded: ExcludedEntries = { ignored: 0, hidden: 0, paths: [] }
  readonly #added: PublishEvent[] = []
  readonly #sums = { files: 0, sizeBytes: 0, newBytes: 0 }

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
    this.#walker = new FolderWalker({
      signal: context.signal,
      notify: ({ message }) => context.noteAsIs(`note: ${message}`),
      noticeOf: (path, error) => {
        if (!isUnreadable(error)) throw error
        return skippedNotice(path, error)
      },
      isSerial: true,
    })
  }

  /**
   * Uploads one file and returns its folder entry.
   *
   * @param isRoot true for the path that the user gave. Pinning, replication and the custom name
   *   apply only to that path
   */
  file(path: string, name: string, isRoot = false): Promise<NewEntry> {
    const { signal, progressHz } = this.#context
    const bytes = createReadStream(localPath(path), { highWaterMark: 1024 * 1024 })
    const options = { ...this.#optionsFor(name, isRoot), progressHz, signal }
    return this.#follow(name, isRoot, (onEvent) =>
      this.#client.publish(bytes, { ...options, onEvent }),
    )
  }

  async folder(path: string, name: string, isRoot = false): Promise<NewEntry> {
    const { signal } = this.#context
    const entries: NewEntry[] = []
    const children = await folderEntries(path, { signal, filter: this.#filter })
    await this.#walker.walk<FoundEntry, NewEntry>(children, {
      file: (child) => this.file(child.path, `${name}/${child.name}`),
      folder: (child) => this.folder(child.path, `${name}/${child.name}`),
      symlink: async ({ name }, target) => ({
        name,
        kind: 'symlink',
        cid: '',
        sizeBytes: 0,
        target,
      }),
      add: (entry) => void entries.push(entry),
    })
    const request = { entries: entries.map(entryToWire), options: this.#optionsFor(name, isRoot) }
    return this.#follow(name, isRoot, async (onEvent) => {
      for await (const event of this.#client.content.publishDirectory(request, { signal }))
        await onEvent(event)
    })
  }

  #optionsFor(name: string, isRoot: boolean): WireOptions {
    const options = this.#options
    if (isRoot) return { ...options, name: options.name === '' ? readableName(name) : options.name }
    // Pinning the root also protects everything below it.
    const { chunkSizeBytes, chunker, onlyHash } = options
    const chunking = { chunkSizeBytes, chunker, onlyHash }
    return { ...chunking, name: readableName(name), noPin: true, replicate: 0, ttlMs: 0 }
  }

  /**
   * Runs one publish call and returns the new entry. The names in its events are replaced with the
   * local paths that the user recognizes. Only the root emits a summary, which has the totals for
   * the whole tree.
   */
  async #follow(
    name: string,
    isRoot: boolean,
    call: (onEvent: (event: PublishEvent) => Promise<void>) => Promise<unknown>,
  ): Promise<NewEntry> {
    let entry: NewEntry | undefined
    await call(async (event) => {
      const { case: type, value } = event.event
      if (type === 'added') {
        const { cid, kind, sizeBytes } = value
        entry = { name: name.slice(name.lastIndexOf('/') + 1), kind, cid, sizeBytes, target: '' }
        value.name = readableName(name)
        this.#added.push(event)
      } else if (type === 'summary') {
        for (const key of ['files', 'sizeBytes', 'newBytes'] as const) this.#sums[key] += value[key]
        if (!isRoot) return
        Object.assign(value, this.#sums, { failed: this.#walker.failed })
        if (this.#excluded.paths.length > 0) value.excluded = this.#excluded
        for (const each of [...this.#added, event]) await this.#push(each)
      } else {
        await this.#push(event)
      }
    })
    if (entry !== undefined) return entry
    throw new DpsError('UNAVAILABLE', `the node did not confirm that it stored ${name}`)
  }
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
