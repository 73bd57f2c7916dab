/**
 * `publish` for files that the node can't read itself. Their bytes are sent over the API. A folder is created
 * from its entries, after these are stored.
 */

import { createReadStream } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { bytesOfName, isText, localPath, nameOfBytes, readableName } from '../../content/index.js'
import {
  DIRECTORY_BYTES_MAX,
  DIRECTORY_ENTRIES_MAX,
  type PublishEvent,
} from '../../contract/index.js'
import { type FoundEntry, listFolder, readTarget } from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import { unfinished } from '../api/unfinished.js'
import type { PathSource } from '../local/sources.js'
import { grouped, humanBytes } from '../output/format.js'

/** In a request, the most bytes of an entry without its name and target, and of the options. */
const ENTRY_BYTES = 96
const OPTIONS_BYTES = 8192

export interface WireOptions {
  chunkSizeBytes: number
  chunker: string
  onlyHash: boolean
  noPin: boolean
  replicate: number
  ttlMs: number
  name: string
}

interface NewEntry {
  /** In the form of `nameOfBytes`, because not all names are text. */
  name: string
  kind: string
  cid: string
  sizeBytes: number
  target: string
}

/**
 * Publishes one path and yields the events. The `added` events of a folder's entries come at the end, because
 * nothing protects the entries before the folder is pinned.
 */
export async function* uploadPath(
  context: CommandContext,
  client: ApiClient,
  source: PathSource,
  options: WireOptions,
): AsyncGenerator<PublishEvent> {
  const name = basename(source.path)
  const upload = new PathUpload(context, client, options)
  if (!source.isDirectory) {
    yield* upload.file(source.path, name, true)
    return
  }
  await checkFolders(source.path, context.signal)
  const added: PublishEvent[] = []
  for await (const event of upload.folder(source.path, name, true)) {
    if (event.event.case === 'added') added.push(event)
    else if (event.event.case === 'summary') yield* [...added, event]
    else yield event
  }
}

/**
 * The entries of a folder must fit into one request, which is sent after all its files. The upload reports what can't be read.
 *
 * @throws RESOURCE_EXHAUSTED
 */
async function checkFolders(folder: string, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted()
  const listing = readdir(localPath(folder), { encoding: 'buffer', withFileTypes: true })
  const children = await listing.catch(() => [])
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
      throw tooLarge(folder, `the list of its entries exceeds ${humanBytes(DIRECTORY_BYTES_MAX)}`)
    }
    if (child.isDirectory()) await checkFolders(path, signal)
  }
}

/** See {@link entryToWire}. */
function wireBytes(name: string): number {
  return Buffer.byteLength(readableName(name)) + (isText(name) ? 0 : bytesOfName(name).byteLength)
}

function tooLarge(folder: string, why: string): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `${readableName(folder)} can't be uploaded: ${why}`, {
    hint: "nothing of it was sent; divide it into subfolders, or publish it on the node's own machine",
  })
}

class PathUpload {
  readonly #context: CommandContext
  readonly #client: ApiClient
  readonly #options: WireOptions
  #files = 0
  #sizeBytes = 0
  #newBytes = 0
  #failed = 0

  constructor(context: CommandContext, client: ApiClient, options: WireOptions) {
    this.#context = context
    this.#client = client
    this.#options = options
  }

  /** @param isRoot true for the path that was given. Only this one is pinned, copied and named as requested */
  async *file(path: string, name: string, isRoot: boolean): AsyncGenerator<PublishEvent> {
    const { signal, progressHz } = this.#context
    const bytes = createReadStream(localPath(path), { highWaterMark: 1024 * 1024 })
    const options = { ...this.#optionsFor(name, isRoot), progressHz, signal }
    const events = this.#client.upload(bytes, options)
    yield* this.#named(events, name, isRoot)
  }

  async *folder(path: string, name: string, isRoot: boolean): AsyncGenerator<PublishEvent> {
    const { signal } = this.#context
    const entries: NewEntry[] = []
    for await (const page of await listFolder(path, { signal })) {
      for (const child of page) {
        signal.throwIfAborted()
        try {
          if ('error' in child) throw child.error
          yield* this.#child(child, `${name}/${child.name}`, entries)
        } catch (error) {
          if (!isUnreadable(error)) throw error
          this.#context.noteAsIs(`note: ${readableName(child.path)} left out: permission denied`)
          this.#failed++
        }
      }
    }
    const request = { entries: entries.map(entryToWire), options: this.#optionsFor(name, isRoot) }
    const events = this.#client.content.publishDirectory(request, { signal })
    yield* this.#named(events, name, isRoot)
  }

  async *#child(
    { name: child, path, stats }: FoundEntry,
    name: string,
    entries: NewEntry[],
  ): AsyncGenerator<PublishEvent> {
    if (stats.isSymbolicLink()) {
      const target = await readTarget(path)
      entries.push({ name: child, kind: 'symlink', cid: '', sizeBytes: 0, target })
      return
    }
    if (!stats.isDirectory() && !stats.isFile()) {
      this.#context.noteAsIs(`note: ${readableName(path)} is neither file, folder nor symlink`)
      return
    }
    const events = stats.isDirectory()
      ? this.folder(path, name, false)
      : this.file(path, name, false)
    let found: NewEntry | undefined
    for await (const event of events) {
      // The last `added` event of a folder is that of the folder itself.
      if (event.event.case === 'added') {
        const { cid, kind, sizeBytes } = event.event.value
        found = { name: child, kind, cid, sizeBytes, target: '' }
      }
      yield event
    }
    if (found === undefined) throw unfinished()
    entries.push(found)
  }

  #optionsFor(name: string, isRoot: boolean): WireOptions {
    const options = this.#options
    if (isRoot) return { ...options, name: options.name === '' ? readableName(name) : options.name }
    // The pin of the root also protects its parts.
    return { ...options, name: readableName(name), noPin: true, replicate: 0, ttlMs: 0 }
  }

  /** Replaces names in events by those that the user knows. Only the root has a summary, with all sums. */
  async *#named(
    events: AsyncIterable<PublishEvent>,
    name: string,
    isRoot: boolean,
  ): AsyncGenerator<PublishEvent> {
    let added = false
    for await (const event of events) {
      const { event: inner } = event
      if (inner.case === 'added') {
        added = true
        inner.value.name = readableName(name)
      } else if (inner.case === 'summary') {
        this.#files += inner.value.files
        this.#sizeBytes += inner.value.sizeBytes
        this.#newBytes += inner.value.newBytes
        if (!isRoot) continue
        inner.value.files = this.#files
        inner.value.sizeBytes = this.#sizeBytes
        inner.value.newBytes = this.#newBytes
        inner.value.failed = this.#failed
      }
      yield event
    }
    if (!added) throw new DpsError('UNAVAILABLE', `the node did not confirm that it stored ${name}`)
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

/** Whether this process isn't allowed to read a file. The other files are still published. */
function isUnreadable(error: unknown): boolean {
  const cause = error instanceof DpsError ? error.cause : error
  if (!(cause instanceof Error && 'syscall' in cause)) return false
  return toDpsError(cause).code === 'PERMISSION_DENIED'
}
