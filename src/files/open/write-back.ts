/** Commits the changes of open files: soon after a file is closed, or when a client waits for it. */
import type { CID } from 'multiformats/cid'
import { DpsError, delay, toDpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  type Authority,
  contentOf,
  copiesCount,
  DEFAULT_POLICY,
  type EntryInfo,
  entryIn,
  holdersOf,
  inheritsPolicy,
  isSliced,
  type PutFile,
  partsOf,
  type View,
} from '../../metadata/index.js'
import type { StoredFile } from '../namespace/commits.js'
import type { CompositionComponents } from '../namespace/composition.js'
import { copiesOfPut, policyOfNew } from '../namespace/policies.js'
import { sendStored } from '../namespace/stored-copies.js'
import type { FilesService } from '../service.js'
import type { EntryPlace, NamedFile } from './named-file.js'
import type { NodeLocks } from './node-locks.js'
import type { FinishedState, FlushedFile, OpenFile } from './open-file.js'
import { WriteSession } from './write-session.js'

/** A session ends after this time, because the changes of one session are undone together. */
const SESSION_MS = 2_000
/** A closed file is often renamed or removed at once, so it is committed only after this time. */
const REST_MS = 20
/** Time until the changes that this node has applied were reported. */
const MOVED_MS = 20
/** A file that other nodes change all the time is committed all the same, unless it is this often. */
const ATTEMPTS = 10

export interface WriteBackComponents extends CompositionComponents {
  authority: CompositionComponents['authority'] & Pick<Authority, 'read'>
  files: CompositionComponents['files'] & Pick<FilesService, 'withLoader'>
}

export interface WriteBackOptions {
  /** Commits at once, because a caller waits for it. */
  isUrgent?: boolean
  /** Fails with ALREADY_EXISTS if another node has created the file meanwhile. */
  isNew?: boolean
}

/** One attempt to commit a state of a file. */
interface Commit {
  session: WriteSession
  view: View
  file: OpenFile
  state: NonNullable<FinishedState['content']>
}

/** The content that was sent to the holders: the file or its patch. The other fields go into the command. */
interface Sent extends Pick<PutFile, 'parts' | 'isKnown'> {
  stored: StoredFile
}

export class WriteBack {
  readonly #components: WriteBackComponents
  readonly #locks: NodeLocks
  readonly #onGone: (named: NamedFile) => void
  /** By policy, and whether the files are locked. */
  readonly #sessions = new Map<string, { opening: Promise<WriteSession>; session?: WriteSession }>()
  readonly #stopping = new AbortController()

  /** @param onGone called when another node has removed a file that was changed here */
  constructor(
    components: WriteBackComponents,
    locks: NodeLocks,
    onGone: (named: NamedFile) => void,
  ) {
    this.#components = components
    this.#locks = locks
    this.#onGone = onGone
  }

  async stop(): Promise<void> {
    for (const { session } of this.#sessions.values()) session?.retire()
    this.#sessions.clear()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
  }

  /** Resolves when everything that was changed before this call is committed. Later changes are not. */
  async commit(named: NamedFile, options: WriteBackOptions = {}): Promise<void> {
    // After a loss, the content may be a mixture. What was finished before is whole.
    if (named.lost === undefined) named.file.finish()
    // Files that are closed soon after each other go on together, into one command.
    if (!options.isUrgent) await delay(2 * REST_MS - (Date.now() % REST_MS))
    await named.commits.run(() => this.commitNow(named, options))
  }

  /** Commits what was finished. For callers that run in the file's queue already. */
  async commitNow(named: NamedFile, options: WriteBackOptions = {}): Promise<void> {
    const { finished } = named.file
    if (named.place === undefined) return
    if (finished?.content !== undefined) await this.#put(named, options)
    else if (finished !== undefined) await this.#setAttributes(named, finished)
    await this.#setUserAttributes(named)
  }

  async #setUserAttributes(named: NamedFile): Promise<void> {
    const { file, place, userAttributes = [] } = named
    if (place === undefined || file.committed.version === 0) return
    const at = { directoryId: place.directoryId, names: [place.name] }
    for (const [name, value] of userAttributes) {
      const command = { type: 'setUserAttribute' as const, place: at, name, value }
      const { version } = await this.#components.authority.execute(command)
      file.committed = { ...file.committed, version }
    }
    named.userAttributes = undefined
  }

  async #setAttributes(
    { file, place, isConditional }: NamedFile,
    finished: FinishedState,
  ): Promise<void> {
    const { directoryId, name } = place!
    const at = { directoryId, names: [name] }
    const expected = isConditional ? file.committed.version : undefined
    const command = { type: 'setAttributes' as const, place: at, expected, ...finished.attributes }
    const { version } = await this.#components.authority.execute(command)
    await file.committedAs({ ...file.committed, version }, finished)
  }

  async #put(named: NamedFile, options: WriteBackOptions): Promise<void> {
    const { authority } = this.#components
    for (let attempt = 1; named.place !== undefined; attempt++) {
      const { place } = named
      const { directoryId, name } = place
      const isKnown = named.file.committed.version > 0
      // Another node may have committed a newer version. The first attempt finds out.
      let view = await authority.read({ stale: attempt === 1 })
      let entry = entryIn(view, directoryId, name)
      if (entry === undefined && isKnown && !named.isConditional) {
        view = await authority.read()
        entry = entryIn(view, directoryId, name)
        // If another node has moved the file, its new place is known soon.
        if (entry === undefined) await delay(MOVED_MS)
        if (entry === undefined && named.place !== place) continue
        if (entry === undefined) return this.#onGone(named)
      }
      const session = await this.#sessionFor(view, { ...named, place }, entry)
      try {
        const work = () => this.#putWith(session, named, { ...options, place, view, entry })
        return await session.use(work)
      } catch (error) {
        const { code } = toDpsError(error)
        const isConflict = code === 'ABORTED' || (code === 'ALREADY_EXISTS' && !options.isNew)
        const isOver = session.hasFailed && code === 'FAILED_PRECONDITION'
        if (attempt === ATTEMPTS || !((isConflict && !named.isConditional) || isOver)) throw error
      }
    }
  }

  async #putWith(
    session: WriteSession,
    named: NamedFile,
    {
      isNew = false,
      place: { directoryId, name },
      view,
      entry,
    }: WriteBackOptions & { place: EntryPlace; view: View; entry: EntryInfo | undefined },
  ): Promise<void> {
    const { file } = named
    const known = file.committed.cid
    const finished = file.finished!
    const flushed = await file.flush(finished.content)
    const { cid, sizeBytes, sha256 } = flushed
    // A new file replaces the entry, and takes nothing over from it.
    const before = file.committed.version > 0 ? entry : undefined
    const policy = policyFor(before)
    const commit = { session, view, file, state: finished.content! }
    const { stored, ...how } =
      (await this.#sendPatch(commit, flushed)) ?? (await this.#sendWhole(commit, flushed, known))
    const { outcome } = await session.commits.add(
      {
        place: { directoryId, names: [name] },
        content: {
          kind: 'file',
          fileId: cid.bytes,
          sizeBytes,
          policy,
          ...(sha256 && { sha256 }),
          ...how,
        },
        attributes: { ...(before?.attributes ?? file.attributes), ...finished.attributes },
        expected: named.isConditional ? file.committed.version : isNew ? 0 : (entry?.version ?? 0),
      },
      stored,
    )
    const { version } = await outcome
    await file.committedAs({ version, cid, sizeBytes }, finished)
  }

  /**
   * Sends only a patch if the file was changed from an erasure coded or patched one, and nothing if the cluster has it.
   *
   * @returns undefined if the file needs whole copies
   */
  async #sendPatch(commit: Commit, flushed: FlushedFile): Promise<Sent | undefined> {
    const { session, view, file, state } = commit
    const { cid, base: source } = flushed
    if (source === undefined || !isInParts(view, source)) return undefined
    if (contentOf(view, cid.bytes) !== undefined) {
      return { stored: { cid, isElsewhere: true }, isKnown: true }
    }
    if (session.wanted.code === undefined) return undefined
    // All versions of a patched file have the same base, and each patch contains most of the one before.
    const earlier = partsOf(view, source.bytes)
    const { sizeBytes } = contentOf(view, source.bytes)!
    const base = earlier?.base ?? { fileId: source.bytes, sizeBytes }
    const built = await file.patchFor(cidOfBytes(base.fileId), flushed, state)
    if (built === undefined) return undefined
    const patch = { ...built, base: source, sha256: undefined, isPatch: true }
    const before = earlier && cidOfBytes(earlier.patch.fileId)
    const isElsewhere = before && !holdersOf(view, before.bytes).includes(this.#components.peerId)
    let stored = isElsewhere ? await this.#sendChanges(session, view, patch, before) : undefined
    if (stored === undefined) {
      await file.fetchRest(patch, state)
      stored = await this.#send(session, view, patch, before)
    }
    const parts = { base, patch: { fileId: built.cid.bytes, sizeBytes: built.sizeBytes } }
    return { stored, parts }
  }

  async #sendWhole(commit: Commit, flushed: FlushedFile, known: CID | undefined): Promise<Sent> {
    const { session, view, file, state } = commit
    const { cid, base } = flushed
    if (base !== undefined) {
      const stored = isInParts(view, base)
        ? undefined
        : await this.#sendChanges(session, view, { cid, base }, base)
      if (stored !== undefined) return { stored }
      await file.fetchRest(flushed, state)
    }
    return { stored: await this.#send(session, view, flushed, known) }
  }

  /** @param known the content before. Its holders are preferred, because they have most of the chunks */
  async #send(
    session: WriteSession,
    view: View,
    { cid, sizeBytes, sha256, blocks, isPatch = false }: FlushedFile & { isPatch?: boolean },
    known: CID | undefined,
  ): Promise<StoredFile> {
    const copies = session.copies.begin(known && this.#otherHolders(view, known), { isPatch })
    if (known !== undefined) copies.expect(sizeBytes)
    if (!sha256 && !isPatch) await this.#components.hasher.add(cid)
    if (contentOf(view, cid.bytes) !== undefined) copies.skip()
    else if (blocks !== undefined) await copies.add(blocks)
    else await sendStored(cid, this.#components, copies)
    return { cid, copies }
  }

  /**
   * Sends the new chunks to the holders of the content before. The file isn't hashed as a whole, because this would fetch it.
   *
   * @returns undefined if too few of them have the whole file now. Then this node must become a holder
   */
  async #sendChanges(
    { copies: all, wanted }: WriteSession,
    view: View,
    { cid, base }: { cid: CID; base: CID },
    before: CID,
  ): Promise<StoredFile | undefined> {
    // The cluster would make this node another holder.
    const isKnown = contentOf(view, cid.bytes) !== undefined
    if (isKnown && copiesCount(view, cid.bytes) < wanted.copies) return undefined
    const copies = all.beginElsewhere(this.#otherHolders(view, isKnown ? cid : before))
    const components = this.#components
    await components.files.withLoader(base, (load) => sendStored(cid, components, copies, { load }))
    await copies.end()
    const isEnough = copies.copies >= Math.min(wanted.copies, wanted.copiesMin)
    return isEnough ? { cid, copies, isElsewhere: true } : undefined
  }

  #otherHolders(view: View, cid: CID): string[] {
    return holdersOf(view, cid.bytes).filter((peerId) => peerId !== this.#components.peerId)
  }

  #sessionFor(
    view: View,
    { place, locks }: Pick<NamedFile, 'locks'> & { place: EntryPlace },
    entry: EntryInfo | undefined,
  ): Promise<WriteSession> {
    const { directoryId, name } = place
    const at = { directoryId, names: [name] }
    const policy = policyOfNew(view, at, policyFor(entry))
    const isLocked = locks.size > 0
    const key = `${isLocked} ${policy}`
    const known = this.#sessions.get(key)
    if (known !== undefined && !known.session?.hasFailed) return known.opening
    const { signal } = this.#stopping
    const opening = WriteSession.open(this.#components, {
      wanted: copiesOfPut(view, policy),
      signal,
      ...(isLocked && { locks: this.#locks }),
    })
    const current: { opening: Promise<WriteSession>; session?: WriteSession } = { opening }
    this.#sessions.set(key, current)
    const forget = () => {
      if (this.#sessions.get(key) === current) this.#sessions.delete(key)
    }
    opening.then((session) => {
      current.session = session
      const retire = () => {
        forget()
        session.retire()
      }
      setTimeout(retire, SESSION_MS).unref()
    }, forget)
    return opening
  }
}

/** Whether the content is erasure coded or patched, so that no node has all of it. */
function isInParts(view: View, { bytes }: CID): boolean {
  return isSliced(view, bytes) || partsOf(view, bytes) !== undefined
}

/** A new file follows its folder, and a changed one keeps its policy. */
function policyFor(entry: EntryInfo | undefined): string {
  if (entry?.fileId === undefined || inheritsPolicy(entry)) return DEFAULT_POLICY
  return entry.policy!
}
