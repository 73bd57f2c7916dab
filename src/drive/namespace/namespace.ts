/**
 * The namespace service maps paths to files, folders and symbolic links. It is the path-based
 * interface through which the APIs and protocol gateways use the drive.
 *
 * The tree itself lives in the replicated state, and this class keeps no copy of it. A read takes a
 * view of that state: linearizable by default, the local replica with `stale`, or a sealed history
 * block with `at`. A change is a command that the state machine validates and applies. Version
 * conditions are part of the command, so they hold even if several nodes write concurrently.
 *
 * File data takes a separate path. A put first stores the chunks on their holders through a write,
 * and only then commits the entry, so the entry of a partly written file is never visible. All puts
 * share one slab pool, which bounds their memory use. Copies and moves change only metadata.
 *
 * The class is mostly a facade. Puts, sync, the various upload protocols, version history and stars
 * each have their own file in this folder, and are wired together here so that they share the slab
 * pool and can be cancelled together by `stop`.
 *
 * For callers that are restricted to a scope, reads hide entries outside of that scope, and omit
 * the holders of files, which could reveal what other users have stored.
 */

import type { CID } from 'multiformats/cid'
import type { UploadPart } from '../../api-protocol/index.js'
import {
  type AbortOptions,
  DpsError,
  Limit,
  nowNs,
  RunningOperations,
  type WallClock,
} from '../../base/index.js'
import { cidOfBytes, type HashPool, SlabPool, type WholeFile } from '../../content/index.js'
import { type KnownFiles, type PublishSource, SLAB_BYTES } from '../../ingest/index.js'
import {
  type Attributes,
  type ChangeFeed,
  type CommandOf,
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
  historyUntilMs,
  isBucketName,
  isForS3Only,
  isInScope,
  isShown,
  joinPath,
  leadsToScope,
  listEntries,
  type MetadataClient,
  type NumberedVersion,
  newestFiles,
  outsidePastScope,
  type PublicPaths,
  pastScope,
  pastVersions,
  pathOfNames,
  placeOf,
  plainPath,
  policyAt,
  publicPaths,
  purgeOf,
  ROOT_DIRECTORY,
  type Scope,
  type ScopeOptions,
  searchEntries,
  statEntry,
  undoWindows,
  unsetAttributes,
  type View,
} from '../../metadata/index.js'
import type { UserDelays } from '../../observability/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { CallOptions, ContentOpenOptions } from '../../read/index.js'
import type { ChunkStore } from '../../store/index.js'
import { putOne, type Writes } from '../../write/index.js'
import { ChunkedUploads } from './chunked-uploads.js'
import type { ContentHasher } from './content-hasher.js'
import { type CopiedPath, type CopyOptions, copyPath } from './copier.js'
import { Drafts } from './drafts.js'
import { type FollowOptions, followChanges } from './follow.js'
import { HiddenContents } from './hidden-contents.js'
import { type JoinedFile, type JoinedItem, joinFiles } from './joined-files.js'
import { isLargeFolder } from './large-folder.js'
import { keepingRedundancy } from './moved-redundancy.js'
import { type NamedContent, putByCid } from './named-content.js'
import { PastVersions } from './past-versions.js'
import { copiesOf, pathInfo, putAuthorOf, statInScope, withBucketHint } from './paths.js'
import { type PutComponents, putParts, putPath, putStream } from './put.js'
import { type PutFileResult, putFile } from './put-file.js'
import { type PlanObject, putObject } from './put-object.js'
import { type GarbageBudget, RunningPuts } from './quotas.js'
import { planAttempt, startIndexOf } from './repeated-put.js'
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

/**
 * Number of slabs (4 MiB buffers) shared by all puts. This bounds memory use regardless of how many
 * puts are running.
 */
const SLABS = 8
/**
 * Number of folder sizes to compute concurrently. Each computation spends most of its time waiting
 * for the disk.
 */
const FOLDERS_AT_ONCE = 8

export interface NamespaceComponents {
  /**
   * Source of the cluster's wall-clock time, used for the timestamps of new files.
   *
   * @default the local clock
   */
  clock?: WallClock
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  writes: Pick<
    Writes,
    | 'begin'
    | 'putSmall'
    | 'readyForSmall'
    | 'reserveForSmall'
    | 'clusterId'
    | 'nodes'
    | 'loader'
    | 'isIntact'
    | 'isKept'
    | 'copiesOnline'
  >
  files: Pick<FilesService, 'open' | 'complete' | 'isPublic'>
  store: Pick<ChunkStore, 'put' | 'get'>
  known: KnownFiles
  garbageBudget: GarbageBudget
  hasher: Pick<ContentHasher, 'add'>
  feed: Pick<ChangeFeed, 'read'>
  history: Pick<History, 'stateAt' | 'sealBefore'>
  hashes: HashPool
  userDelays?: UserDelays | undefined
  /** Peer ID of this node. */
  peerId: string
}

/**
 * Reads and modifies files and folders by path. Paths start with a slash, as in `/photos/a.jpg`.
 * Symbolic links are not followed.
 *
 * Common errors are INVALID_ARGUMENT for a malformed path, NOT_FOUND if an entry or its parent
 * folder is missing, and FAILED_PRECONDITION if an intermediate path component is not a folder. A
 * conditional change fails with ABORTED if the entry is at a different version, or with
 * ALREADY_EXISTS if the expected version is 0. A change that would exceed a quota fails with
 * RESOURCE_EXHAUSTED.
 *
 * Reads are safe to retry. A change that fails with UNAVAILABLE or DEADLINE_EXCEEDED may or may not
 * have been applied, but never more than once. After any other error, the change was not applied. A
 * failed put leaves nothing in the namespace except the files that were reported as `added`, and
 * garbage collection frees the other chunks that it stored.
 */
export class Namespace {
  readonly serviceId = 'namespace'
  readonly #components: NamespaceComponents
  readonly #putComponents: PutComponents
  /** Lists and restores entries that were replaced or deleted. */
  readonly past: PastVersions
  readonly hidden: HiddenContents
  readonly stars: Stars
  readonly sha1: Sha1Hasher
  /** Serves clients that keep a local folder in sync with a folder of the drive. */
  readonly sync: Sync
  /** Receives long uploads from sync and `put`, and saves their progress. */
  readonly uploads: Uploads
  /** Receives files that are uploaded as chunks with client-chosen names. */
  readonly chunked: ChunkedUploads
  /** Receives uploads that can be resumed from the offset at which they were interrupted. */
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
    this.hidden = new HiddenContents(components)
    this.stars = new Stars(components.metadata)
    const { metadata, files } = components
    this.sha1 = new Sha1Hasher({ metadata, files, running, namespace: this })
    this.chunked = new ChunkedUploads({ metadata, files, namespace: this })
    this.resumable = new ResumableUploads({ metadata, namespace: this }, components.clock)
  }

  /** Cancels all running calls with UNAVAILABLE and waits for them to finish. */
  async stop(): Promise<void> {
    await this.#running.stop()
    this.#slabs.close()
  }

  /** Stores a file or folder from this node's local file system. See {@link putPath}. */
  putPath(
    source: PublishSource,
    path: string,
    options: PutOptions & RepeatedPut & { recursive?: boolean } = {},
    call: CallOptions = {},
  ): AsyncIterable<PutEvent> {
    return putPath(this.#putComponents, source, path, options, call)
  }

  /** Creates a file by concatenating stored files. See {@link joinFiles}. */
  join(
    item: JoinedItem,
    files: readonly WholeFile[],
    { signal, caller, ...call }: CallOptions = {},
  ): Promise<JoinedFile> {
    return this.#running.run(signal, (signal) =>
      joinFiles(this.#components, item, files, { caller, signal, ...requestIdsOf(call) }),
    )
  }

  /** Adds a published file or folder to the namespace, given its CID. See {@link putByCid}. */
  async putContent(
    cid: CID,
    path: string,
    options: { policy?: string; ttlMs?: number } & ExpectedVersion = {},
    { signal, caller }: CallOptions = {},
  ): Promise<NamedContent> {
    await this.hidden.check(cid, { signal, caller })
    return this.#running.run(signal, (signal) =>
      putByCid(this.#components, cid, path, { ...options, caller, signal }),
    )
  }

  /** Stores one file from a byte stream. See {@link putFile}. */
  putFile(
    source: AsyncIterable<Uint8Array>,
    path: string,
    options: PutFileOptions = {},
    call: CallOptions = {},
  ): Promise<PutFileResult> {
    return putFile(this.#putComponents, source, path, options, call)
  }

  /** Stores an S3 object and returns its version number. See {@link putObject}. */
  putObject(
    source: AsyncIterable<Uint8Array>,
    plan: PlanObject,
    call: CallOptions & Pick<PutFileOptions, 'sha256'> = {},
  ): Promise<number> {
    return putObject(this.#putComponents, source, plan, call)
  }

  /**
   * Stores one file from a byte stream, as `putFile` does, and yields progress events. See
   * {@link putStream}.
   */
  putStream(
    source: AsyncIterable<Uint8Array>,
    path: string,
    options: PutFileOptions = {},
    call: CallOptions = {},
  ): AsyncIterable<PutEvent> {
    return putStream(this.#putComponents, source, path, options, call)
  }

  /**
   * Stores one file from an upload that saves its progress, and yields the same events as
   * `putStream`. See {@link putParts}.
   */
  putParts(
    parts: AsyncIterable<UploadPart>,
    path: string,
    { pass, ...options }: PutOptions & RepeatedPut & UploadDraft & { pass?: string },
    call: CallOptions = {},
  ): AsyncIterable<PutEvent> {
    const change = pass ? this.sync.changeOf(pass, call.caller) : undefined
    return putParts(this.#putComponents, parts, path, { ...options, change }, call)
  }

  /**
   * Streams the changes to all entries until the signal aborts. See {@link ChangeFeed}.
   *
   * @throws UNAVAILABLE if there is no quorum at the start, unless `onStale` is set. Otherwise a
   *   sync client would mistake the idle stream for "no changes"
   */
  follow(options: FollowOptions = {}): AsyncIterable<FeedPage> {
    return followChanges(this.#components, options)
  }

  /**
   * Creates a directory. With `parents`, also creates any missing parent directories, like
   * `mkdir -p`.
   *
   * @param options.ttlMs time to live of the new directory; an existing directory is left unchanged
   * @param options.hasImplicitParents marks newly created parents as implicit, so that they are
   *   removed together with their last S3 key
   * @throws ALREADY_EXISTS if the path exists, or NOT_FOUND if a parent is missing, unless
   *   `parents` is set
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
    // Use the `put` command because, unlike `mkdir`, it records who made the change, which allows
    // it to be undone.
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
    if (replaced && !parents)
      throw new DpsError('ALREADY_EXISTS', `${plainPath(path)} already exists`)
    return { path: plainPath(path), version, created: !replaced }
  }

  /** Creates a symbolic link, replacing any existing file or link. The target is not validated. */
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
      const since = startIndexOf(metadata, view, options)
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
   * Moves an entry atomically, replacing any existing file at the destination. If `to` is a
   * directory, the entry is moved into it.
   *
   * @param options.exactly treats `to` as the exact new path. If that is an empty directory, it can
   *   be replaced by another directory
   * @param options.versionFrom the version that the source must have
   * @param options.versionTo the version that the destination must have; 0 means that it must not
   *   exist
   * @throws INVALID_ARGUMENT if a directory would be moved into itself; FAILED_PRECONDITION if the
   *   directory being replaced is not empty, or the directory being moved has a quota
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
    const move = { from: placeOf(from), to: target, into: !exactly }
    const {
      version,
      replaced,
      names = target.names,
    } = await keepingRedundancy(this.#components, move, call, () =>
      this.#components.metadata.execute(
        {
          type: 'rename',
          ...move,
          by: this.#components.peerId,
          ...(versionFrom !== undefined && { expectedFrom: versionFrom }),
          ...(versionTo !== undefined && { expectedTo: versionTo }),
        },
        call,
      ),
    )
    return { path: pathOfNames(names), version, replaced }
  }

  /**
   * Resolves a sync conflict in one atomic change: the `kept` file takes the original path, and the
   * `others` become past versions. Each file must still be at its given `version`.
   *
   * @returns the change number, for use with `undo`
   * @throws INVALID_ARGUMENT unless all files are in the same folder as `path`; FAILED_PRECONDITION
   *   if the trash is disabled for that folder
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
   * Copies an entry recursively, without duplicating any data. If `to` is a directory, the copy is
   * created inside it. If copying a folder fails partway, the entries that were already copied
   * remain.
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
   * Removes an entry, which becomes a past version. If the path ends with a slash, the entry must
   * be a directory.
   *
   * @returns the change number; `keptUntilMs`, the time until which the removal can be undone (0 if
   *   it can't be); and `historyUntilMs`, the time until which the history may retain the data (0 if
   *   it doesn't)
   * @throws FAILED_PRECONDITION for a directory that has a quota, or for a non-empty directory
   *   without `recursive`
   */
  async remove(
    path: string,
    options: { recursive?: boolean } & Pick<CommandOf<'remove'>, 'temporary'> &
      ExpectedVersion = {},
    call: CallOptions = {},
  ): Promise<{ change: number; keptUntilMs: number; historyUntilMs: number }> {
    const { metadata, peerId: by } = this.#components
    const { recursive = false, version: expected, temporary } = options
    if (path.endsWith('/')) await this.#mustBeDirectory(path, call)
    if (recursive) {
      const view = await this.#read(call)
      const { directoryId } = statEntry(view, placeOf(path))
      const isLarge = await isLargeFolder(view, directoryId, abortOf(call.signal))
      if (isLarge) await this.#components.history.sealBefore(call)
    }
    const command = { type: 'remove' as const, place: placeOf(path), recursive, temporary, by }
    const { change } = await metadata.execute(
      { ...command, ...(expected !== undefined && { expected }) },
      call,
    )
    const view = await metadata.read({ stale: true })
    const version = await versionEndedBy(view, change)
    const keptUntilMs = version === undefined ? 0 : undoWindows(view).keptUntilMs(version)
    return {
      change,
      keptUntilMs: keptUntilMs > (version?.endedAtMs ?? 0) ? keptUntilMs : 0,
      historyUntilMs: version === undefined ? 0 : historyUntilMs(view, version),
    }
  }

  /** Updates the given attributes of an entry and leaves the others unchanged. */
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
   * Sets the time to live of an entry. When it expires, the entry is removed recursively and
   * becomes a past version.
   *
   * @param ttlMs time to live in milliseconds; 0 means that the entry never expires
   * @returns the expiry time according to the cluster's clock, or 0 if the entry never expires
   * @throws INVALID_ARGUMENT for the root, or for a time to live of more than 100 years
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
   * Returns information about an entry, including its policy and holders. If a scope is given, the
   * holders are omitted: identical files share their holders, so the holders would reveal what
   * other users have stored.
   */
  async stat(path: string, options: ReadPathOptions & ScopeOptions = {}): Promise<PathStat> {
    const { view: then, scope } = await this.#readPath(path, options)
    const entry = statInScope(then, path, scope)
    const info = pathInfo(then, plainPath(path), entry, scope)
    if (!isInScope(scope, path)) return { ...info, policy: '', holders: [], pendingHolders: [] }
    // A sealed state contains no placements, so read them from the current state.
    const view = options.at ? await this.#read({ ...options, at: 0 }) : then
    const { policy, from } = policyAt(then, placeOf(path))
    const policyFrom = from === undefined ? {} : { policyFrom: from }
    const notKept = options.at && info.cid && whyNotKept(view, info.path, info.cid)
    const folderId = options.at ? undefined : entry.directoryId
    return {
      ...info,
      ...(folderId !== undefined && { keepsVersions: undoWindows(view).windowMs(folderId) > 0 }),
      policy,
      ...policyFrom,
      ...putAuthorOf(entry),
      ...copiesOf(view, scope ? undefined : info.cid),
      ...(notKept && { notKept }),
    }
  }

  /**
   * Lists a directory in pages, sorted by name in byte order. For a file or symbolic link, yields
   * just that entry. If a scope is given, the holders are omitted, as in {@link stat}.
   */
  async *list(path: string, options: ListPathOptions = {}): AsyncGenerator<PathInfo[]> {
    const { after, limit, changedSince = 0, folderSizes = false, signal } = options
    const { view, scope } = await this.#readPath(path, options)
    const copies = options.copies === true && scope === undefined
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
        // Don't pass the limit on for the root, where some entries are hidden afterwards. Clients
        // treat a short response as the end of the folder.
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
            // If the caller has access to only part of a bucket, its size is unknown and must not
            // be reported as 0.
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
            // An entry that has moved out of the scope is reported as removed.
            if (
              currentPath === undefined ||
              !isShown(options.scope, { ...each, path: currentPath })
            )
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
   * Searches a directory recursively for entries whose paths match `text`, which consists of words
   * or glob patterns (see `searchMatcher`).
   *
   * @param options.limit maximum number of results
   * @param options.newest ignores `text` and yields the most recently modified files
   * @param options.cid ignores `text` and yields the files with this CID
   * @param options.filter ignores `text` and yields the entries that the filter accepts
   * @throws FAILED_PRECONDITION if `path` is not a directory
   */
  async *search(
    text: string,
    path: string,
    {
      limit,
      newest = false,
      cid,
      filter,
      ...options
    }: ReadPathOptions &
      ScopeOptions & { limit: number; newest?: boolean; cid?: CID; filter?: EntryFilter },
  ): AsyncGenerator<PathInfo[]> {
    const { view, scope } = await this.#readPath(path, options)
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
   * Opens a file for reading, either in its current version or as it was in the history block `at`.
   * The caller must close the handle.
   *
   * @throws FAILED_PRECONDITION for a directory or a symbolic link; NOT_FOUND if the file does not
   *   exist or the cluster no longer has that version's data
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

  /**
   * Returns the path of the file with the given entry ID, or undefined if there is none. This is
   * slow, because it may scan the whole namespace or scope.
   */
  async pathOfFile(
    id: number,
    { scope, ...options }: ReadPathOptions & ScopeOptions = {},
  ): Promise<string | undefined> {
    const search = { below: ROOT_DIRECTORY, scope, ...abortOf(options.signal) }
    return (await fileWithId(await this.#read(options), id, search))?.path
  }

  async #fileAt(path: string, options: ReadPathOptions): Promise<{ cid: CID; info: PathInfo }> {
    const { view, scope } = await this.#readPath(path, options)
    if (options.at && !isInScope(scope, path)) throw outsidePastScope(path)
    const found = withBucketHint(view, path, undefined, () => fileAt(view, placeOf(path)))
    return { cid: cidOfBytes(found.fileId), info: pathInfo(view, plainPath(path), found) }
  }

  /** Returns the paths whose storage policy makes them publicly readable. */
  async publicPaths(options: ReadPathOptions & ScopeOptions = {}): Promise<PublicPaths> {
    return publicPaths(await this.#read(options), options)
  }

  /**
   * Returns the state in which to look up a path, and the caller's scope in that state.
   * @throws NOT_FOUND if the path was not the caller's at the time of the block `at`
   */
  async #readPath(
    path: string,
    options: ReadPathOptions & ScopeOptions,
  ): Promise<{ view: View; scope: Scope | undefined }> {
    const view = await this.#read(options)
    if (!options.at || options.caller === undefined) return { view, scope: options.scope }
    const now = await this.#read({ ...options, at: 0, stale: true })
    const scope = pastScope(now, options.caller, view.appliedIndex, view)
    if (!leadsToScope(scope, path)) throw outsidePastScope(path)
    return { view, scope }
  }

  #read({ stale = false, at = 0, signal, onStale }: ReadPathOptions): Promise<View> {
    if (at > 0) return this.#components.history.stateAt(at, abortOf(signal))
    return this.#components.metadata.read({ stale, onStale, ...abortOf(signal) })
  }
}

/**
 * Returns the past version that the given removal created, if any. It is not necessarily the newest
 * one, because other changes may have followed.
 */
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

/**
 * Returns a message that explains why the data of a file in a sealed state is no longer available,
 * or undefined if the cluster still has it.
 */
function whyNotKept(now: View, path: string, cid: CID): string | undefined {
  if (contentOf(now, cid.bytes) !== undefined) return undefined
  const purge = purgeOf(now, cid.bytes)
  return purge === undefined
    ? `this version of ${path} is no longer stored`
    : `this version of ${path} was purged on ${new Date(purge.timeMs).toISOString().slice(0, 10)}`
}

function abortOf(signal: AbortSignal | undefined): AbortOptions {
  return signal === undefined ? {} : { signal }
}
