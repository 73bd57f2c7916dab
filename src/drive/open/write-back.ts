/**
 * Commits the changes to open files, either shortly after a file is closed or immediately when a
 * client is waiting.
 */
import { DpsError, delay, toDpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  callerKey,
  DEFAULT_POLICY,
  type EntryChange,
  type EntryInfo,
  entryIn,
  ownPolicy,
  type PutItem,
  policyOfNew,
  SAME_POLICY,
  type StateClient,
  type View,
} from '../../metadata/index.js'
import { copiesOfPut, type Write, type Writes } from '../../write/index.js'
import type { ContentHasher } from '../namespace/content-hasher.js'
import { type EntryPlace, finish, type NamedFile } from './named-file.js'
import type { NamedFiles } from './named-files.js'
import type { NodeLocks } from './node-locks.js'
import {
  type FinishedState,
  type FlushedFile,
  isSmallInMemory,
  type OpenFile,
} from './open-file.js'
import { SharedWrite } from './shared-write.js'
import type { PlannedCommit, Thinning } from './thinning.js'

/**
 * Time after which a `SharedWrite` stops accepting more files. It is short because all of its commits
 * are undone together.
 */
const SHARED_MS = 2_000
/**
 * Minimum delay before a closed file is committed, because files are often renamed or removed right
 * after they are closed.
 */
const REST_MS = 20
/** Maximum number of attempts to commit a file that other nodes keep changing. */
const ATTEMPTS = 10

export interface WriteBackComponents {
  writes: Pick<Writes, 'begin' | 'putSmall'>
  metadata: StateClient
  hasher: Pick<ContentHasher, 'add'>
  thinning: Pick<Thinning, 'plan' | 'noteAttributes'>
}

export interface WriteBackOptions {
  /** Commits without delay, because a caller is waiting. */
  isUrgent?: boolean
  /** Fails with ALREADY_EXISTS if another node has created the file in the meantime. */
  isNew?: boolean
  /** Aborted once the client no longer waits for the commit. */
  waiting?: AbortSignal | undefined
}

/** A finished state whose data is ready to be committed. */
interface PreparedContent extends Pick<FlushedFile, 'cid' | 'sizeBytes' | 'sha256'> {
  commit(item: PutItem): Promise<EntryChange>
}

type Prepare = (finished: FinishedState) => Promise<PreparedContent>
type PutTarget = WriteBackOptions & { place: EntryPlace; entry: EntryInfo | undefined }

/**
 * Commits the finished states of open files to the namespace. Small files that were written whole
 * go through the node's intake, unless they are locked. All others use a {@link SharedWrite}.
 */
export class WriteBack {
  readonly #components: WriteBackComponents
  readonly #locks: NodeLocks
  readonly #files: Pick<NamedFiles, 'locate' | 'forget'>
  /** The current shared writes, keyed by policy, caller and whether the files are locked. */
  readonly #shared = new Map<string, SharedWrite>()
  readonly #stopping = new AbortController()

  constructor(
    components: WriteBackComponents,
    locks: NodeLocks,
    files: Pick<NamedFiles, 'locate' | 'forget'>,
  ) {
    this.#components = components
    this.#locks = locks
    this.#files = files
  }

  /** Retires all shared writes and aborts the running ones with UNAVAILABLE. */
  async stop(): Promise<void> {
    void this.endSharedWrites()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
  }

  /**
   * Retires all shared writes, so that their leases don't keep garbage from being collected. Does
   * not wait for running commits.
   */
  async endSharedWrites(): Promise<void> {
    await Promise.all([...this.#shared.values()].map((shared) => shared.retire()))
  }

  /**
   * Commits all changes made to a file before this call, and waits for the commit. Later changes
   * are not included.
   */
  async commit(named: NamedFile, options: WriteBackOptions = {}): Promise<void> {
    // After lost locks or writes, the current content may be inconsistent. A state that was
    // finished earlier is still intact.
    if (named.lost === undefined) finish(named)
    // Align the delay, so that files closed in quick succession are committed together in one
    // command.
    if (!options.isUrgent) await delay(2 * REST_MS - (Date.now() % REST_MS))
    await named.commits.run(() => this.commitNow(named, options))
  }

  /**
   * Commits a file's finished state immediately. The caller must already be running in the file's
   * commit queue.
   */
  async commitNow(named: NamedFile, options: WriteBackOptions = {}): Promise<void> {
    const { finished } = named.file
    if (named.place === undefined) return
    if (finished?.content !== undefined) await this.#put(named, options)
    else if (finished !== undefined) await this.#setAttributes(named, finished)
    await this.#setUserAttributes(named)
  }

  async #setUserAttributes(named: NamedFile): Promise<void> {
    const { file, place, caller, userAttributes = [] } = named
    if (place === undefined || file.committed.version === 0) return
    const at = { directoryId: place.directoryId, names: [place.name] }
    for (const [name, value] of userAttributes) {
      const command = { type: 'setUserAttribute' as const, place: at, name, value }
      const { version } = await this.#components.metadata.execute(command, { caller })
      this.#components.thinning.noteAttributes(named, version)
      file.committed = { ...file.committed, version }
    }
    named.userAttributes = undefined
  }

  async #setAttributes(named: NamedFile, finished: FinishedState): Promise<void> {
    const { file, place, caller, isConditional } = named
    const { directoryId, name } = place!
    const at = { directoryId, names: [name] }
    const expected = isConditional ? file.committed.version : undefined
    const command = { type: 'setAttributes' as const, place: at, expected, ...finished.attributes }
    const { version } = await this.#components.metadata.execute(command, { caller })
    this.#components.thinning.noteAttributes(named, version)
    await file.committedAs({ ...file.committed, version }, finished)
  }

  async #put(named: NamedFile, options: WriteBackOptions): Promise<void> {
    const { metadata } = this.#components
    for (let attempt = 1; named.place !== undefined; attempt++) {
      // The first attempt uses a stale read. If another node has committed a newer version, it
      // fails and is retried.
      let view = await metadata.read({ stale: attempt === 1 })
      let entry = this.#files.locate(named, view)
      if (isGone(named, entry)) {
        view = await metadata.read()
        entry = this.#files.locate(named, view)
        if (isGone(named, entry)) return this.#files.forget(named)
      }
      if (named.isReplayed && options.waiting?.aborted && isOvertaken(named, entry)) {
        named.lost = 'writes'
        return this.#files.forget(named)
      }
      const { place } = named as NamedFile
      if (place === undefined) return
      const shared = this.#sharedFor(view, { ...named, place }, entry)
      const target = { ...options, place, entry }
      const { file } = named
      try {
        if (shared.init.locks === undefined && isSmallInMemory(file.finished!.content!))
          return await this.#putWith(named, target, (state) => this.#forIntake(shared, file, state))
        return await shared.use((write) =>
          this.#putWith(named, target, (state) => this.#send(write, file, state)),
        )
      } catch (error) {
        const { code, reason } = toDpsError(error)
        const isConflict = code === 'ABORTED' || (code === 'ALREADY_EXISTS' && !options.isNew)
        const isOver = shared.hasFailed && code === 'FAILED_PRECONDITION'
        const mayRepeat =
          (isConflict && !named.isConditional) || isOver || reason === 'CONTENT_GONE'
        if (attempt === ATTEMPTS || !mayRepeat) throw error
      }
    }
  }

  #putWith(named: NamedFile, target: PutTarget, prepare: Prepare): Promise<void> {
    const plan = this.#components.thinning.plan(named, target.place, target.entry)
    const put = this.#putPlanned(named, target, prepare, plan)
    if (plan.amends) named.file.noteAmending(put)
    return put
  }

  async #putPlanned(
    named: NamedFile,
    { isNew = false, place: { directoryId, name }, entry }: PutTarget,
    prepare: Prepare,
    plan: PlannedCommit,
  ): Promise<void> {
    const { file } = named
    const finished = file.finished!
    const { cid, sizeBytes, sha256, commit } = await prepare(finished)
    // A new file replaces any existing entry and inherits nothing from it.
    const before = file.committed.version > 0 ? entry : undefined
    const policy = before === undefined ? DEFAULT_POLICY : SAME_POLICY
    const { version, replaced } = await commit({
      place: { directoryId, names: [name] },
      content: {
        kind: 'file',
        fileId: cid.bytes,
        sizeBytes,
        policy,
        ...(sha256 && { sha256 }),
      },
      attributes: { ...(before?.attributes ?? file.attributes), ...finished.attributes },
      expected: named.isConditional ? file.committed.version : isNew ? 0 : (entry?.version ?? 0),
      ...(plan.amends && { amends: true }),
    })
    const view = await this.#components.metadata.read({ stale: true })
    const id = entry?.kind === 'file' ? entry.id : entryIn(view, directoryId, name)?.id
    await file.committedAs({ version, id, cid, sizeBytes }, finished)
    await plan.done({ version, replaced }, view)
  }

  async #forIntake(
    { change, init: { wanted, caller, signal } }: SharedWrite,
    file: OpenFile,
    finished: FinishedState,
  ): Promise<PreparedContent> {
    const { cid, sizeBytes, digest, blocks } = await file.smallTreeOf(finished.content!)
    const commit = (item: PutItem) =>
      this.#components.writes.putSmall({ item, blocks, wanted, caller, change }, { signal })
    return { cid, sizeBytes, sha256: digest, commit }
  }

  async #send(write: Write, file: OpenFile, finished: FinishedState): Promise<PreparedContent> {
    const { cid, sizeBytes, base, sha256 } = await file.flush(finished.content)
    // Don't hash a file whose base is only on other nodes, because that would require fetching all
    // of it.
    if (!sha256 && (base === undefined || file.isOwnBase)) await this.#components.hasher.add(cid)
    const sources = file.sourcesWith(base ? [base] : [])
    const written = await write.addStored(cid, sizeBytes, { sources })
    const commit = async (item: PutItem) => (await write.add(item, written)).outcome
    return { cid, sizeBytes, sha256, commit }
  }

  #sharedFor(
    view: View,
    { place, locks, caller }: Pick<NamedFile, 'locks' | 'caller'> & { place: EntryPlace },
    entry: EntryInfo | undefined,
  ): SharedWrite {
    const { directoryId, name } = place
    const at = { directoryId, names: [name] }
    const policy = policyOfNew(view, at, ownPolicy(entry))
    const isLocked = locks.size > 0
    const key = `${isLocked} ${callerKey(caller)} ${policy}`
    const known = this.#shared.get(key)
    if (known !== undefined && !known.isRetired && !known.hasFailed) return known
    const shared = new SharedWrite(this.#components.writes, {
      wanted: copiesOfPut(view, policy),
      caller,
      signal: this.#stopping.signal,
      ...(isLocked && { locks: this.#locks }),
    })
    this.#shared.set(key, shared)
    setTimeout(async () => {
      await shared.retire()
      if (this.#shared.get(key) === shared) this.#shared.delete(key)
    }, SHARED_MS).unref()
    return shared
  }
}

/**
 * Checks whether another node has removed the file. A replaced file normally does not count as
 * removed, because the later commit wins. The exception is a file that holds locks, whose commit
 * would bypass the locks on the replacement.
 */
function isGone(
  { file, isConditional, locks, claim }: NamedFile,
  entry: EntryInfo | undefined,
): boolean {
  const { version, id } = file.committed
  if (version === 0 || isConditional) return false
  return (
    entry === undefined ||
    ((locks.size > 0 || claim !== undefined) && id !== undefined && entry.id !== id)
  )
}

/** Checks whether other content was committed after the version that the open file is based on. */
function isOvertaken({ file: { committed } }: NamedFile, entry: EntryInfo | undefined): boolean {
  if (entry?.fileId === undefined || entry.version <= committed.version) return false
  return !cidOfBytes(entry.fileId).equals(committed.cid)
}
