/**
 * The state of one running publish. A root is reported as `added` once it is durable and pinned.
 * The files in a folder are reported together with their root, because until then the garbage
 * collector could free them.
 */

import type { CID } from 'multiformats/cid'
import { DpsError, type EventQueue, joinLabel } from '../base/index.js'
import {
  type Chunking,
  type DirectoryEntry,
  DirectoryTreeBuilder,
  digestOf,
  formatCid,
  type HashPool,
  type LoadManifest,
  type ManifestBlock,
  readableName,
  type SlabPool,
  walkFolder,
} from '../content/index.js'
import {
  type AddedEvent,
  type CopyResult,
  type EntryKind,
  type ExcludedEntries,
  FolderWalker,
  Ingest,
  type KnownFiles,
  type LocalEntry,
  type LocalFile,
  LocalFiles,
  type NameStatus,
  ProgressReporter,
  type PublishEvent,
  PublishFilter,
  type PublishOptions,
  SmallReads,
} from '../ingest/index.js'
import { type FilesNetwork, longerPinNotice, type NewDirectoryEntry } from '../read/index.js'
import type { ChunkStore, Lease, PinClaim, References } from '../store/index.js'
import type { CopyKeeper } from './copies/keeper.js'

/**
 * How long a publish waits for its roots to be announced. After that, the announcement queue
 * continues in the background.
 */
const ANNOUNCE_WAIT_MS = 10_000
/**
 * Maximum number of file announcements to defer. The files in a folder are normally announced after
 * the publish, which makes it faster; beyond this many, announcing starts earlier.
 */
const UNANNOUNCED_MAX = 20_000

type Item = { cid: CID; kind: EntryKind; sizeBytes: number; chunks: number; newBytes: number }
/** A directory entry and its stored item. A symlink has no item. */
type Child = { entry: DirectoryEntry; item?: Item }
export type Push = EventQueue<PublishEvent>['push']

export interface PublishRunComponents {
  store: Pick<ChunkStore, 'put' | 'has' | 'get' | 'barrier'>
  references: Pick<References, 'pin' | 'share'>
  known: Pick<KnownFiles, 'find' | 'add' | 'flush'>
  hashes: HashPool
  slabs: SlabPool
  /**
   * The network on which to announce content. If no node is running, nothing is announced until the
   * next startup.
   */
  network: FilesNetwork
  /** Keeps copies on other peers. If omitted, none are made. */
  orders?: Pick<CopyKeeper, 'issue' | 'reachableHolders' | 'names'> | undefined
  /** Called with each manifest that is not stored because of `onlyHash`. */
  onManifest?: ((block: ManifestBlock) => void) | undefined
}

export interface PublishRunInit {
  options: PublishOptions
  chunking: Chunking
  push: Push
  signal: AbortSignal
  /**
   * The lease that protects the stored chunks from garbage collection. Undefined if nothing is
   * stored.
   */
  lease: Lease | undefined
}

/**
 * Carries out one publish: stores its files and folders, pins and announces its roots, and emits
 * its events.
 */
export class PublishRun {
  readonly ingest: Ingest
  readonly progress: ProgressReporter
  readonly #components: PublishRunComponents
  readonly #init: PublishRunInit
  readonly #files: LocalFiles
  readonly #walker: FolderWalker
  readonly #smallReads = new SmallReads()
  readonly #roots: Item[] = []
  readonly #unannounced: CID[] = []
  readonly #excluded: ExcludedEntries = { ignored: 0, hidden: 0, paths: [] }
  /**
   * Chunk count and new bytes of each item below the next root, in reporting order. Everything else
   * is read from the manifests when the items are reported, so a million files need only 16 MB.
   */
  #below: number[] = []
  #sizeBytes = 0
  #newBytes = 0
  #named: NameStatus | undefined

  constructor(components: PublishRunComponents, init: PublishRunInit) {
    const { options, chunking, push, lease } = init
    this.#components = components
    this.#init = init
    this.#walker = new FolderWalker({ signal: init.signal, notify: push })
    this.progress = new ProgressReporter(push)
    this.ingest = new Ingest(components, {
      chunking,
      onlyHash: options.onlyHash ?? false,
      ...(lease && { lease }),
      onRead: (bytes) => this.progress.read(bytes),
    })
    this.#files = new LocalFiles(
      { ingest: this.ingest, known: components.known, smallReads: this.#smallReads },
      {
        chunking,
        lease,
        forceRead: options.forceRead ?? false,
        onKnown: (bytes) => this.progress.skipped(bytes),
      },
    )
  }

  /**
   * Stores a local file and returns its item. Emits a notice if the file changed while it was being
   * read.
   */
  async file(file: LocalFile): Promise<Item> {
    const { ingested, changed } = await this.#files.store(file, { signal: this.#init.signal })
    if (changed) {
      const path = readableName(file.path)
      const message = `${path} changed while it was being read`
      this.#init.push({ type: 'notice', code: 'CHANGED', message, path })
    }
    const { cid, sizeBytes, chunks, newBytes } = ingested
    return { kind: 'file', cid, sizeBytes, chunks, newBytes }
  }

  /** Starts computing the total size of the sources, for progress events. */
  expect(sources: readonly LocalFile[]): void {
    this.progress.expect(sources, (root) => this.#filterOf(root))
  }

  /** Stores a source folder recursively, skipping the entries that its filter excludes. */
  directory(path: string, name: string): Promise<Item> {
    return this.#directory(path, name, this.#filterOf(path, { excluded: this.#excluded }))
  }

  #filterOf(root: string, report: { excluded?: ExcludedEntries } = {}): PublishFilter | undefined {
    const { hidden, unfiltered } = this.#init.options
    return unfiltered ? undefined : new PublishFilter(root, { hidden, ...report })
  }

  /**
   * Stores a folder and everything below it.
   *
   * @param name the folder's path starting at the root, as used in `added` events
   */
  async #directory(path: string, name: string, filter: PublishFilter | undefined): Promise<Item> {
    const { signal } = this.#init
    const builder = this.directoryBuilder()
    const childOf = (name: string, item: Item): Child => {
      const { kind, cid, sizeBytes } = item
      return { entry: { name, kind, cid, sizeBytes }, item }
    }
    await this.#walker.walk<LocalEntry, Child>(await this.#files.list(path, { signal, filter }), {
      file: async (child) => childOf(child.name, await this.file(child)),
      folder: async (child) =>
        childOf(child.name, await this.#directory(child.path, `${name}/${child.name}`, filter)),
      symlink: async ({ name }, target) => ({
        entry: { name, kind: 'symlink', target, sizeBytes: 0 },
      }),
      add: async ({ entry, item }) => {
        if (item !== undefined) await this.#added(item, `${name}/${entry.name}`)
        await builder.add(entry)
      },
    })
    return builder.finish()
  }

  /**
   * Rejects directory entries whose content is not stored, because pinning a directory must also
   * keep its entries. After this check, the lease protects their chunks.
   */
  async refuseMissing(entries: readonly NewDirectoryEntry[]): Promise<void> {
    const named = entries.flatMap((entry) => (entry.kind === 'symlink' ? [] : [entry]))
    const here = await this.#components.store.has(
      named.map(({ cid }) => digestOf(cid)),
      this.#storing(),
    )
    const missing = named.find((_, i) => !here[i])
    if (missing === undefined) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `'${readableName(missing.name)}' is not stored on this node: ${formatCid(missing.cid)}`,
      { hint: 'upload it again, then create the directory' },
    )
  }

  /** Returns a builder that stores a directory's manifests as entries are added in name order. */
  directoryBuilder(): { add(entry: DirectoryEntry): Promise<void>; finish(): Promise<Item> } {
    let newBytes = 0
    const builder = new DirectoryTreeBuilder(async (block: ManifestBlock) => {
      if (this.#init.options.onlyHash) return this.#components.onManifest?.(block)
      const chunks = [{ ...block, kind: 'manifest' as const }]
      const [put] = await this.#components.store.put(chunks, this.#storing())
      if (put?.stored) newBytes += block.bytes.length
    })
    return {
      add: async (entry) => builder.add(entry),
      finish: async () => {
        const { cid, sizeBytes } = await builder.finish()
        this.#newBytes += newBytes
        return { cid, kind: 'directory', sizeBytes, chunks: 0, newBytes }
      },
    }
  }

  /** Completes one root: makes it durable, pins it, then reports it and everything below it. */
  async root(item: Item, name: string): Promise<void> {
    const { store, references } = this.#components
    const { options, signal, push } = this.#init
    this.#count(item)
    this.#roots.push(item)
    if (!options.onlyHash) {
      await store.barrier({ signal })
      if (options.noPin) {
        if (!options.isPart) await references.share([item.cid])
      } else if (options.label !== undefined) {
        this.#named = await this.#moveName(options.label, item, options.name ?? name)
      } else {
        const earlier = await references.pin(item.cid, {
          name: options.name ?? name,
          isIntended: true,
          ...(this.#init.lease && { lease: this.#init.lease }),
          ...(options.ttlMs ? { ttlMs: options.ttlMs } : {}),
        })
        if (earlier) await push(longerPinNotice(name || formatCid(item.cid), earlier))
      }
      await this.#reportBelow(item, name)
    }
    await push(addedEvent(item, name))
  }

  #moveName(label: string, { cid, sizeBytes }: Item, name: string): Promise<NameStatus> {
    const { references, orders } = this.#components
    const { options, signal, lease } = this.#init
    const copies = options.replicate || (options.clearsReplicate ? 0 : undefined)
    const ttlMs = options.ttlMs || (options.clearsTtl ? 0 : undefined)
    const pin = (claim: PinClaim) =>
      references.pin(cid, { name, claim, isIntended: true, ...(lease && { lease }) })
    const wish = { label, cid, sizeBytes, copies, ttlMs, friends: options.friends }
    return orders!.names.publish(wish, pin, { signal })
  }

  /** Announces the roots, replicates them to peers if requested, and emits the summary event. */
  async finish(): Promise<void> {
    const cids = this.#roots.map(({ cid }) => cid)
    const root = cids.at(-1)
    const { network, orders } = this.#components
    const { options, signal, push } = this.#init
    const live = !options.onlyHash && root !== undefined
    const announced = live && (await network.announce(cids, ANNOUNCE_WAIT_MS, signal))
    const named = this.#named
    const copiesWanted = named?.copies ?? options.replicate ?? 0
    const copies: CopyResult[] = []
    if (live && copiesWanted > 0 && orders !== undefined) {
      const { ttlMs = 0, friends } = options
      const wish = { copies: copiesWanted, ttlMs, friends, label: named && joinLabel(named) }
      for (const { cid, sizeBytes } of this.#roots)
        copies.push(...(await orders.issue({ ...wish, cid, sizeBytes }, { signal })))
    }
    const holders = live ? cids.flatMap((cid) => orders?.reachableHolders(cid) ?? []) : []
    await push({
      type: 'summary',
      root: root === undefined ? '' : formatCid(root),
      files: this.progress.files,
      sizeBytes: this.#sizeBytes,
      newBytes: this.#newBytes,
      failed: this.#walker.failed,
      ...(this.#excluded.paths.length > 0 && { excluded: this.#excluded }),
      announced,
      copies,
      copiesWanted,
      ...(named && { named }),
      ...(holders.length > 0 && { holders }),
    })
  }

  async #added(item: Item, name: string): Promise<void> {
    this.#count(item)
    if (this.#init.options.onlyHash) await this.#init.push(addedEvent(item, name))
    else this.#below.push(item.chunks, item.newBytes)
  }

  async #reportBelow(root: Item, name: string): Promise<void> {
    const below = this.#below
    this.#below = []
    if (below.length === 0) return
    const { store } = this.#components
    const { signal, push } = this.#init
    const load: LoadManifest = async (cid) => {
      const found = await store.get(digestOf(cid), { signal })
      if (found !== undefined) return found.bytes
      throw new DpsError('DATA_LOSS', `${formatCid(cid)} was stored but is now missing`)
    }
    let next = 0
    for await (const { entry, folder } of walkFolder(root.cid, load, { signal, isTrusted: true })) {
      if (entry.kind === 'symlink') continue
      const [chunks = 0, newBytes = 0] = below.slice(next, next + 2)
      next += 2
      await push(addedEvent({ ...entry, chunks, newBytes }, `${name}/${folder}${entry.name}`))
      if (this.#unannounced.push(entry.cid) === UNANNOUNCED_MAX) this.#announceFiles()
    }
  }

  #announceFiles(): void {
    this.#components.network.announceLater(this.#unannounced.splice(0))
  }

  /**
   * Releases this publish's resources and queues the remaining file announcements. Always call this
   * at the end, even after an error.
   */
  close(): void {
    this.progress.end()
    this.#smallReads.close()
    if (this.#unannounced.length > 0) setImmediate(() => this.#announceFiles())
  }

  #count(item: Item): void {
    if (item.kind === 'directory') return
    this.progress.files++
    this.#sizeBytes += item.sizeBytes
    this.#newBytes += item.newBytes
  }

  #storing(): { signal: AbortSignal; lease?: Lease } {
    const { signal, lease } = this.#init
    return { signal, ...(lease && { lease }) }
  }
}

function addedEvent(item: Item, name: string): AddedEvent {
  return {
    type: 'added',
    cid: formatCid(item.cid),
    name: readableName(name),
    kind: item.kind,
    sizeBytes: item.sizeBytes,
    chunks: item.chunks,
    newBytes: item.newBytes,
  }
}
