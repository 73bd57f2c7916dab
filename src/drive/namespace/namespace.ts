/** The namespace, which the API calls: maps paths to contents. */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  Limit,
  nowNs,
  RunningOperations,
  type WallClock,
} from '../../base/index.js'
import { cidOfBytes, type HashPool, SlabPool, type WholeFile } from '../../content/index.js'
import type { UploadPart } from '../../contract/index.js'
import { type KnownFiles, type PublishSource, SLAB_BYTES } from '../../ingest/index.js'
import {
  type Attributes,
  type ChangeFeed,
  contentOf,
  currentPathOf,
  type EntryFilter,
  type EntryInfo,
  type FeedPage,
  FolderSizes,
  fileAt,
  filesWith,
  fileWithId,
  filterEntries,
  type History,
  hasPublicFiles,
  historyUntilMs,
  isBucketName,
  isForS3Only,
  isInScope,
  isShown,
  joinPath,
  listEntries,
  type MetadataClient,
  type NumberedVersion,
  newestFiles,
  type PublicPaths,
  pastVersions,
  pathOfNames,
  placeOf,
  plainPath,
  policyAt,
  publicPaths,
  purgeOf,
  ROOT_DIRECTORY,
  type ScopeOptions,
  searchEntries,
  statEntry,
  undoWindows,
  unsetAttributes,
  type View,
} from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { CallOptions, ContentOpenOptions } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
import type { ChunkStore } from '../../store/index.js'
import { putOne, type Writes } from '../../write/index.js'
import { ChunkedUploads } from './chunked-uploads.js'
import type { ContentHasher } from './content-hasher.js'
import { type CopiedPath, type CopyOptions, copyPath } from './copier.js'
import { Drafts } from './drafts.js'
import { type FollowOptions, followChanges } from './follow.js'
import { type JoinedFile, type JoinedItem, joinFiles } from './joined-files.js'
import { isLargeFolder } from './large-folder.js'
import { type NamedContent, nameContent } from './named-content.js'
import { PastVersions } from './past-versions.js'
import { copiesOf, namingBucket, pathInfo, putAuthorOf, statInScope } from './paths.js'
import { type PutComponents, putParts, putPath, putStream } from './put.js'
import { type PutFileResult, putFile } from './put-file.js'
import { type PlanObject, putObject } from './put-object.js'
import { type GarbageBudget, RunningPuts } from './quotas.js'
import { beginningOf, planAttempt } from './repeated-put.js'
import { ResumableUploads } from './resumable-uploads.js'
import { Sha1Hasher } from './sha1-hasher.js'
import { Stars } from './stars.js'
import { Sync } from './sync.js'
import { entryAt } from './sync-plan.js'
import type {
  ExpectedVersion,
  ListPathOptions,
  OpenPath,
  PathInfo,
  PathStat,
  PutEvent,
  PutFileOptions,
  PutOptions,
  ReadPathOptions,
  RepeatedPut,
} from './types.js'
import { type UploadDraft, Uploads } from './uploads.js'

/** Number of slabs (4 MiB each) for puts. They limit the memory, however many puts run. */
const SLABS = 8
/** Number of folders whose sizes are added up at the same time. Each of them mostly waits for the disk. */
const FOLDERS_AT_ONCE = 8

export interface NamespaceComponents {
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: WallClock
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  writes: Pick<Writes, 'begin' | 'commitSmall' | 'nodes' | 'loader' | 'isIntact' | 'copiesOnline'>
  files: Pick<FilesService, 'open' | 'complete'>
  store: Pick<ChunkStore, 'put' | 'get'>
  known: KnownFiles
  garbageBudget: GarbageBudget
  hasher: Pick<ContentHasher, 'add'>
  feed: Pick<ChangeFeed, 'read'>
  history: Pick<History, 'stateAt' | 'sealBefore'>
  hashes: HashPool
  /** Peer id of this node. */
  peerId: string
}

/**
 * Files and folders by path. A path begins with a slash, like `/photos/a.jpg`. Symlinks are not followed.
 *
 * Common errors: INVALID_ARGUMENT for a malformed path, NOT_FOUND if an entry or its folder is missing, and
 * FAILED_PRECONDITION if a name before the last one is no folder. A change that requires a version fails with ABORTED
 * if the entry has another one, and with ALREADY_EXISTS if it requires 0. A change that exceeds a quota fails with
 * RESOURCE_EXHAUSTED.
 *
 * Failures: reads may be repeated. A change that fails with UNAVAILABLE or DEADLINE_EXCEEDED may have been made, at
 * most once. After any other error it was not made. A failed put leaves nothing in the namespace except the files that
 * were reported as `added`. The other chunks that it stored are freed by garbage collection.
 */
export class Namespace {
  readonly serviceId = 'namespace'
  readonly #components: NamespaceComponents
  readonly #putComponents: PutComponents
  /** Lists and restores replaced and removed entries. */
  readonly past: PastVersions
  readonly stars: Stars
  readonly sha1: Sha1Hasher
  /** Serves clients that keep a local folder equal to one of the cluster. */
  readonly sync: Sync
  /** Receives the long uploads of sync and `put`, and keeps their progress. */
  readonly uploads: Uploads
  /** Receives files in chunks that their sender names. */
  readonly chunked: ChunkedUploads
  /** Receives files from the byte at which they were interrupted. */
  readonly resumable: ResumableUploads
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #running = new RunningOperations()

  constructor(components: NamespaceComponents) {
    this.#components = components
    const [slabs, running] = [this.#slabs, this.#running]
    const shared = { ...components, slabs, running, puts: new RunningPuts() }
    const drafts = new Drafts({ ...shared, namespace: this })
    this.uploads = new Uploads({ ...shared, drafts })
    this.sync = new Sync({ ...shared, uploads: this.uploads })
    this.#putComponents = { ...shared, drafts, uploads: this.uploads }
    this.past = new PastVersions(components)
    this.stars = new Stars(components.metadata)
    const { metadata, files } = components
    this.sha1 = new Sha1Hasher({ metadata, files, running, namespace: this })
    this.chunked = new ChunkedUploads({ metadata, files, namespace: this })
    this.resumable = new ResumableUploads({ metadata, namespace: this }, components.clock)
  }

  /** Cancels running calls (UNAVAILABLE) and waits for their end. */
  async stop(): Promise<void> {
    await this.#running.stop()
    this.#slabs.close()
  }

  /** Puts a file or folder from this node's own file system. See {@link putPath}. */
  putPath(
    source: PublishSource,
    path: string,
    options: PutOptions & RepeatedPut & { recursive?: boolean } = {},
    call: CallOptions = {},
  ): AsyncIterable<PutEvent> {
    return putPath(this.#putComponents, source, path, options, call)
  }

  /** Puts a file that is the concatenation of stored files. See {@link joinFiles}. */
  join(
    item: JoinedItem,
    files: readonly WholeFile[],
    { signal, caller, ...call }: CallOptions = {},
  ): Promise<JoinedFile> {
    return this.#running.run(signal, (signal) =>
      joinFiles(this.#components, item, files, { caller, signal, ...requestIdsOf(call) }),
    )
  }

  /** Gives a published file or folder a path. See {@link nameContent}. */
  async putContent(
    cid: CID,
    path: string,
    options: { policy?: string; ttlMs?: number } & ExpectedVersion = {},
    { signal, caller }: CallOptions = {},
  ): Promise<NamedContent> {
    return this.#running.run(signal, (signal) =>
      nameContent(this.#components, cid, path, { ...options, caller, signal }),
    )
  }

  /** Puts one file from a stream of bytes. See {@link putFile}. */
  putFile(
    source: AsyncIterable<Uint8Array>,
    path: string,
    options: PutFileOptions = {},
    call: CallOptions = {},
  ): Promise<PutFileResult> {
    return putFile(this.#putComponents, source, path, options, call)
  }

  /** Puts an object of a program, and returns its version. See {@link putObject}. */
  putObject(
    source: AsyncIterable<Uint8Array>,
    plan: PlanObject,
    call: CallOptions & Pick<PutFileOptions, 'sha256'> = {},
  ): Promise<number> {
    return putObject(this.#putComponents, source, plan, call)
  }

  /** Like `putFile`, but yields events. See {@link putStream}. */
  putStream(
    source: AsyncIterable<Uint8Array>,
    path: string,
    options: PutFileOptions = {},
    call: CallOptions = {},
  ): AsyncIterable<PutEvent> {
    return putStream(this.#putComponents, source, path, options, call)
  }

  /** Like `putStream`, for an upload that keeps its progress. See {@link putParts}. */
  putParts(
    parts: AsyncIterable<UploadPart>,
    path: string,
    options: PutOptions & RepeatedPut & UploadDraft,
    call: CallOptions = {},
  ): AsyncIterable<PutEvent> {
    return putParts(this.#putComponents, parts, path, options, call)
  }

  /**
   * Follows the changes of all entries until the signal aborts. See {@link ChangeFeed}.
   *
   * @throws UNAVAILABLE at the start without a quorum, unless `onStale` is set. A sync client would take the silence for "no changes"
   */
  follow(options: FollowOptions = {}): AsyncIterable<FeedPage> {
    return followChanges(this.#components, options)
  }

  /**
   * Creates a directory. With `parents`, also the missing ones above it, like `mkdir -p`.
   *
   * @param options.ttlMs the new directory expires after this time; one that exists stays as it is
   * @param options.hasImplicitParents the parents that are created are removed with their last S3 key
   * @throws ALREADY_EXISTS unless `parents`, NOT_FOUND for a missing parent
   */
  async mkdir(
    path: string,
    options: {
      parents?: boolean
      hasImplicitParents?: boolean
      attributes?: Partial<Attributes>
      ttlMs?: number
    } = {},
    call: CallOptions = {},
  ): Promise<{ path: string; version: number; created: boolean }> {
    const { parents = false, ttlMs } = options
    const mtimeNs = nowNs(this.#components.clock)
    const attributes = { ...unsetAttributes('directory', mtimeNs), ...options.attributes }
    const place = placeOf(path)
    // `put` says who makes the change, so that it can be undone. `mkdir` doesn't.
    const item = {
      place,
      content: { kind: 'directory' as const },
      attributes,
      parents,
      ...(ttlMs !== undefined && { ttlMs }),
      ...(options.hasImplicitParents && { hasImplicitParents: true }),
    }
    const { version, replaced } = await putOne(
      this.#components,
      parents ? item : { ...item, expected: 0 },
      call,
    )
    if (replaced && !parents) throw new DpsError('ALREADY_EXISTS', `${plainPath(path)} exists`)
    return { path: plainPath(path), version, created: !replaced }
  }

  /** Creates a symbolic link, which may point to anything. Replaces an existing file or link. */
  async symlink(
    target: string,
    path: string,
    options: { attributes?: Partial<Attributes> } & ExpectedVersion & RepeatedPut = {},
    call: CallOptions = {},
  ): Promise<{ path: string; version: number; replaced: boolean; unchanged?: boolean }> {
    const mtimeNs = nowNs(this.#components.clock)
    const attributes = { ...unsetAttributes('symlink', mtimeNs), ...options.attributes }
    const at = { place: placeOf(path), path: plainPath(path) }
    let expected = options.version
    if (options.since !== undefined) {
      const { metadata } = this.#components
      const view = await metadata.read(call)
      const since = beginningOf(metadata, view, options)
      const { done, version } = planAttempt(view, at, { target }, { since, version: expected })
      if (done) return { path: at.path, version: done.version, replaced: true, unchanged: true }
      expected = version
    }
    const content = { kind: 'symlink' as const, target }
    const item = { place: at.place, content, attributes }
    const { version, replaced, unchanged } = await putOne(
      this.#components,
      expected === undefined ? item : { ...item, expected },
      call,
    )
    return { path: plainPath(path), version, replaced, ...(unchanged && { unchanged }) }
  }

  /**
   * Moves an entry atomically, and replaces an existing file. If `to` is a directory, the entry is moved into it.
   *
   * @param options.exactly `to` is always the new name itself. An empty directory there is replaced by a directory
   * @param options.versionFrom the version that the source must have
   * @param options.versionTo the version that the target must have; 0: it must not exist
   * @throws INVALID_ARGUMENT if a directory would move into itself; FAILED_PRECONDITION if the replaced directory is
   * not empty, or the moved one has a quota
   */
  async move(
    from: string,
    to: string,
    options: { exactly?: boolean; versionFrom?: number; versionTo?: number } = {},
    call: CallOptions = {},
  ): Promise<{ path: string; version: number; replaced: boolean }> {
    const { exactly = false, versionFrom, versionTo } = options
    const target = placeOf(to)
    if (to.endsWith('/') && !exactly) await this.#mustBeDirectory(to, call)
    const {
      version,
      replaced,
      names = target.names,
    } = await this.#components.metadata.execute(
      {
        type: 'rename',
        from: placeOf(from),
        to: target,
        into: !exactly,
        by: this.#components.peerId,
        ...(versionFrom !== undefined && { expectedFrom: versionFrom }),
        ...(versionTo !== undefined && { expectedTo: versionTo }),
      },
      call,
    )
    return { path: pathOfNames(names), version, replaced }
  }

  /**
   * Gives one of the versions of a sync conflict the path of the original, and makes past versions of the others, in one
   * change. Each must still have its `version`.
   *
   * @returns the number of the change, for `undo`
   * @throws INVALID_ARGUMENT unless all are in the folder of `path`; FAILED_PRECONDITION if that has no trash
   */
  settleConflict<Side extends { path: string; version: number }>(
    path: string,
    { kept, others }: { kept: Side; others: readonly Side[] },
    call: CallOptions = {},
  ): Promise<{ change: number }> {
    const { metadata, peerId: by } = this.#components
    const sideOf = ({ path, version }: Side) => ({ place: placeOf(path), expected: version })
    const sides = { kept: sideOf(kept), others: others.map(sideOf) }
    return metadata.execute({ type: 'settleConflict', place: placeOf(path), ...sides, by }, call)
  }

  /**
   * Copies an entry, with everything below it. No bytes are copied. If `to` is a directory, the copy is created in it.
   * If a folder fails in the middle, the entries that were copied until then stay.
   *
   * @throws INVALID_ARGUMENT if an entry would be copied onto or into itself
   */
  copy(
    from: string,
    to: string,
    options: Omit<CopyOptions, 'signal' | 'caller'> = {},
    { signal, caller }: CallOptions = {},
  ): Promise<CopiedPath> {
    const { metadata, peerId: by } = this.#components
    return copyPath(metadata, from, to, { ...options, by, caller, ...abortOf(signal) })
  }

  async #mustBeDirectory(path: string, call: CallOptions): Promise<void> {
    const { kind } = await this.stat(path, call)
    if (kind === 'directory') return
    throw this.#notDirectory(path)
  }

  #notDirectory(path: string): DpsError {
    return new DpsError('FAILED_PRECONDITION', `${plainPath(path)} is not a directory`)
  }

  /**
   * Removes an entry. It becomes a past version. If the path ends with a slash, it must be a directory.
   *
   * @returns the number of the change, until when it can be undone (0 if it can't), and until when the history may keep
   * the contents (0 if it doesn't). `mayStayPublic`: the directory had public files, or was too large to check
   * @throws FAILED_PRECONDITION for a directory that has a quota, or that is not empty without `recursive`
   */
  async remove(
    path: string,
    options: { recursive?: boolean } & ExpectedVersion = {},
    call: CallOptions = {},
  ): Promise<{
    change: number
    keptUntilMs: number
    historyUntilMs: number
    mayStayPublic: boolean
  }> {
    const { metadata, peerId: by } = this.#components
    const { recursive = false, version: expected } = options
    if (path.endsWith('/')) await this.#mustBeDirectory(path, call)
    let mayStayPublic = false
    if (recursive) {
      const view = await this.#read(call)
      const { directoryId } = statEntry(view, placeOf(path))
      const isLarge = await isLargeFolder(view, directoryId, abortOf(call.signal))
      mayStayPublic = isLarge || (await hasPublicFiles(view, directoryId, abortOf(call.signal)))
      if (isLarge) await this.#components.history.sealBefore(call)
    }
    const command = { type: 'remove' as const, place: placeOf(path), recursive, by }
    const { change } = await metadata.execute(
      { ...command, ...(expected !== undefined && { expected }) },
      call,
    )
    const view = await metadata.read({ stale: true })
    const version = await versionEndedBy(view, change)
    const keptUntilMs = version === undefined ? 0 : undoWindows(view).keptUntilMs(version)
    return {
      change,
      mayStayPublic,
      keptUntilMs: keptUntilMs > (version?.endedAtMs ?? 0) ? keptUntilMs : 0,
      historyUntilMs: version === undefined ? 0 : historyUntilMs(view, version),
    }
  }

  /** Changes the given attributes of an entry, and keeps the others. */
  async setAttributes(
    path: string,
    options: Partial<Attributes> & ExpectedVersion,
    call: CallOptions = {},
  ): Promise<{ version: number }> {
    const { version: expected, ...attributes } = options
    const { version } = await this.#components.metadata.execute(
      {
        type: 'setAttributes',
        place: placeOf(path),
        ...attributes,
        ...(expected !== undefined && { expected }),
      },
      call,
    )
    return { version }
  }

  /**
   * Sets after which time an entry is removed, with everything below it. It then becomes a past version.
   *
   * @param ttlMs 0: never
   * @returns when it expires, by the cluster's time; 0: never
   * @throws INVALID_ARGUMENT for the root, or for more than 100 years
   */
  setExpiry(
    path: string,
    ttlMs: number,
    { version: expected, ...call }: CallOptions & ExpectedVersion = {},
  ): Promise<{ expiresAtMs: number }> {
    const command = { type: 'setExpiry' as const, place: placeOf(path), ttlMs, expected }
    return this.#components.metadata.execute(command, call)
  }

  /**
   * Describes an entry, with its policy and its holders. With a scope, no holders are named: equal contents share them,
   * so they would reveal what other users have stored.
   */
  async stat(
    path: string,
    { scope, ...options }: ReadPathOptions & ScopeOptions = {},
  ): Promise<PathStat> {
    const then = await this.#read(options)
    const entry = statInScope(then, path, scope)
    const info = pathInfo(then, plainPath(path), entry, scope)
    if (!isInScope(scope, path)) return { ...info, policy: '', holders: [], pendingHolders: [] }
    // A sealed state doesn't contain placements, so the current state is read.
    const view = options.at ? await this.#read({ ...options, at: 0 }) : then
    const { policy, from } = policyAt(then, placeOf(path))
    const policyFrom = from === undefined ? {} : { policyFrom: from }
    const notKept = options.at && info.cid && whyNotKept(view, info.path, info.cid)
    return {
      ...info,
      policy,
      ...policyFrom,
      ...putAuthorOf(entry),
      ...copiesOf(view, scope ? undefined : info.cid),
      ...(notKept && { notKept }),
    }
  }

  /**
   * Lists a directory in pages, in byte order of the names. A file or symlink lists itself. With a scope, no
   * holders are named, as in {@link stat}.
   */
  async *list(path: string, options: ListPathOptions = {}): AsyncGenerator<PathInfo[]> {
    const { after, limit, changedSince = 0, folderSizes = false, signal, scope } = options
    const copies = options.copies === true && scope === undefined
    const view = await this.#read(options)
    const now = options.at ? await this.#read({ ...options, at: 0, stale: true }) : undefined
    const above = plainPath(path)
    const place = placeOf(path)
    const sizes = new FolderSizes(view, { hasUsage: !options.at })
    const isBucket = ({ name }: { name: string }) => above === '/' && isBucketName(name)
    const isListed = (info: PathInfo) =>
      isBucket(info) ? options.buckets : !isForS3Only(info.path) || isForS3Only(above)
    let left = limit ?? Number.POSITIVE_INFINITY
    const checkId = () => {
      if (options.id === undefined || entryAt(view, place.names)?.id === options.id) return
      throw new DpsError('ABORTED', `${above} was moved, removed or replaced`)
    }
    for (let wasReplaced = true; wasReplaced; ) {
      wasReplaced = false
      const info = statInScope(view, path, scope)
      checkId()
      if (info.kind !== 'directory') {
        yield [pathInfo(view, above, info, scope)]
        return
      }
      const pages = listEntries(view, info.directoryId ?? ROOT_DIRECTORY, {
        ...abortOf(signal),
        scope,
        ...(after !== undefined && { after }),
        // Entries of the root may be hidden. Clients take a short answer for the end of the folder.
        ...(limit !== undefined && changedSince === 0 && above !== '/' && { limit }),
        isThere: () => {
          checkId()
          wasReplaced = statEntry(view, place).directoryId !== info.directoryId
          return !wasReplaced
        },
      })
      for await (const page of pages) {
        checkId()
        const infos = page
          .filter(({ version }) => version > changedSince)
          .map((entry) => {
            const path = isBucket(entry) ? entry.name : joinPath(above, entry.name)
            return pathInfo(view, path, entry, scope)
          })
          .filter(isListed)
          .slice(0, left)
        left -= infos.length
        const sized = folderSizes ? infos : infos.filter(isBucket)
        if (sized.length > 0) {
          const limit = new Limit(FOLDERS_AT_ONCE)
          const addSize = async (info: PathInfo, { directoryId }: EntryInfo) => {
            const isOwn = isInScope(scope, info.path)
            // The size of a bucket that is only partly the caller's is unknown, and must not look like 0.
            if (!isOwn && isBucket(info)) info.sizeIsPartial = true
            if (directoryId === undefined || !isOwn) return
            const size = await limit.run(() => sizes.below(directoryId, abortOf(signal)))
            Object.assign(info, size)
          }
          const entries = new Map(page.map((entry) => [entry.name, entry]))
          await Promise.all(sized.map((info) => addSize(info, entries.get(info.name)!)))
        }
        if (copies) {
          for (const info of infos) if (info.cid) info.copies = copiesOf(view, info.cid)
        }
        if (now !== undefined) {
          for (const each of infos) {
            const currentPath = currentPathOf(now, each, info.id)
            // An entry that has left the scope looks removed.
            if (currentPath === undefined || !isShown(scope, { ...each, path: currentPath }))
              continue
            each.currentPath = currentPath
          }
        }
        if (infos.length > 0 || changedSince === 0) yield infos
        if (left === 0) return
      }
    }
  }

  /**
   * Finds entries below a directory whose paths match `text`: words or glob patterns, see `searchMatcher`.
   *
   * @param options.limit the largest number of results
   * @param options.newest yields the files that changed last instead, whatever their names are
   * @param options.cid yields the files with this content instead
   * @param options.filter yields the entries that it accepts instead
   * @throws FAILED_PRECONDITION if `path` is no directory
   */
  async *search(
    text: string,
    path: string,
    {
      limit,
      newest = false,
      cid,
      filter,
      scope,
      ...options
    }: ReadPathOptions &
      ScopeOptions & { limit: number; newest?: boolean; cid?: CID; filter?: EntryFilter },
  ): AsyncGenerator<PathInfo[]> {
    const view = await this.#read(options)
    const { directoryId: below } = statInScope(view, path, scope)
    if (below === undefined) throw this.#notDirectory(path)
    const search = { below, limit, scope, ...abortOf(options.signal) }
    const pages = newest
      ? [await newestFiles(view, search)]
      : filter !== undefined
        ? filterEntries(view, filter, search)
        : cid === undefined
          ? searchEntries(view, text, search)
          : filesWith(view, cid.bytes, search)
    const isHidden = (info: { path: string }) => isForS3Only(info.path) && !isForS3Only(path)
    for await (const page of pages) {
      yield page
        .filter((info) => !isHidden(info))
        .map((info) => pathInfo(view, info.path, info, scope))
    }
  }

  /**
   * Opens the content that a file has now, or had in a block. The caller must close it.
   * @throws FAILED_PRECONDITION for a directory or a symlink, NOT_FOUND also if the cluster no longer keeps
   * the content
   */
  async open(path: string, options: ReadPathOptions & ContentOpenOptions = {}): Promise<OpenPath> {
    const { stale: _, onStale: _onStale, at = 0, ...fetching } = options
    const { cid, info } = await this.#fileAt(path, options)
    if (at > 0) {
      const why = whyNotKept(await this.#read({ ...options, at: 0 }), info.path, cid)
      if (why !== undefined) throw new DpsError('NOT_FOUND', why)
    }
    const handle = await this.#components.files.open(cid, fetching, info.sizeBytes)
    return Object.assign(handle, { info: { ...info, cid } })
  }

  /** Finds a file by its id. Slow, because it may read the whole namespace or scope. */
  async pathOfFile(
    id: number,
    { scope, ...options }: ReadPathOptions & ScopeOptions = {},
  ): Promise<string | undefined> {
    const search = { below: ROOT_DIRECTORY, scope, ...abortOf(options.signal) }
    return (await fileWithId(await this.#read(options), id, search))?.path
  }

  async #fileAt(path: string, options: ReadPathOptions): Promise<{ cid: CID; info: PathInfo }> {
    const view = await this.#read(options)
    const found = namingBucket(view, path, undefined, () => fileAt(view, placeOf(path)))
    return { cid: cidOfBytes(found.fileId), info: pathInfo(view, plainPath(path), found) }
  }

  /** The paths that everybody may read because of their policy. */
  async publicPaths(options: ReadPathOptions & ScopeOptions = {}): Promise<PublicPaths> {
    return publicPaths(await this.#read(options), options)
  }

  #read({ stale = false, at = 0, signal, onStale }: ReadPathOptions): Promise<View> {
    if (at > 0) return this.#components.history.stateAt(at, abortOf(signal))
    return this.#components.metadata.read({ stale, onStale, ...abortOf(signal) })
  }
}

/** The past version that this removal has made, if it made one. Others may have ended since. */
async function versionEndedBy(view: View, change: number): Promise<NumberedVersion | undefined> {
  for (let limit = 10; ; limit *= 10) {
    const latest: NumberedVersion[] = []
    for await (const page of pastVersions(view, { newestFirst: true, limit })) latest.push(...page)
    const listed = latest.filter(({ isHistoryOnly }) => !isHistoryOnly)
    const found = listed.find((each) => each.change === change)
    if (found || latest.length < limit || listed.some((each) => each.untilIndex < change))
      return found
  }
}

/** Undefined if the cluster still keeps this content of a sealed state. */
function whyNotKept(now: View, path: string, cid: CID): string | undefined {
  if (contentOf(now, cid.bytes) !== undefined) return undefined
  const purge = purgeOf(now, cid.bytes)
  return purge === undefined
    ? `the cluster no longer keeps this version of ${path}`
    : `this version of ${path} was purged on ${new Date(purge.timeMs).toISOString().slice(0, 10)}`
}

function abortOf(signal: AbortSignal | undefined): AbortOptions {
  return signal === undefined ? {} : { signal }
}
