/**
 * Commits closed small files from the journal after a crash of the node, the mount server or the
 * whole mount.
 */
import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import type { FileState } from '../api-protocol/index.js'
import { DpsError, delay, PacedWorker, plural, systemTime, toDpsError } from '../base/index.js'
import { type EditedContent, isDiscarded } from './edited-content.js'
import { takeState } from './file-state.js'
import type { Inode } from './inodes.js'
import type { JournalContent, MountJournal, StrandedFile, UnsavedFile } from './journal.js'
import { entryAt, isTransient, type NodeLink } from './node-link.js'
import type { RemoteFiles } from './remote-files.js'
import type { Tree } from './tree.js'
import { dropCheckpointOf, saveAsCopy, saveInPlace } from './unsaved-files.js'

const RETRY_MS = 2_000
const RETRY_MS_MAX = 16_000
/** Codes of transient errors: the node is not running, has no quorum, or is out of space. */
const PASSING: ReadonlySet<string> = new Set([
  'UNAVAILABLE',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
])

/** Codes of errors caused by a concurrent change to the same path. */
const CONFLICTS: ReadonlySet<string> = new Set(['ABORTED', 'ALREADY_EXISTS'])

/**
 * The folder for files that can't be saved at their own paths. As on ext4, only root can read it,
 * because the files may come from private folders.
 */
const LOST_AND_FOUND = { name: 'lost+found', mode: 0o700 }

export interface SaveAgainComponents {
  tree: Pick<Tree, 'pathOf'>
  link: NodeLink
  journal: MountJournal
  stranded: StrandedFiles
}

/**
 * Retries saving a closed file from the journal until it is committed or the node link is stopped.
 * If someone else has changed the file in the meantime, it is stranded instead.
 *
 * @param error the error from closing the file. It is rethrown if the file is not in the journal,
 *   was removed locally, or has become stranded
 */
export async function saveAgain(
  { tree, link, journal, stranded }: SaveAgainComponents,
  inode: Inode,
  edited: EditedContent,
  error: unknown,
): Promise<void> {
  const attempt = async () => {
    const content = journal.kept(inode.node)
    if (content === undefined || edited.isDiscarded) return undefined
    const path = tree.pathOf(inode)
    const entry = await entryAt(link, path)
    const isOwn = !entry || edited.remote.isOwn(entry) || entry.sha256 === sha256Of(content)
    if (!isOwn) return undefined
    return await save(link, journal.client, { path, version: entry?.version ?? 0 }, content)
  }
  if (!edited.isKept) throw error
  for (;;) {
    try {
      const state = await edited.remote.naming.run(attempt)
      if (state !== undefined) return takeState(inode, state)
      break
    } catch (thrown) {
      if (link.signal.aborted) throw error
      const { code } = toDpsError(thrown)
      if (!PASSING.has(code) && !CONFLICTS.has(code)) break
    }
    await delay(RETRY_MS, { signal: link.signal })
  }
  stranded.add(inode.node, { hasPlace: false })
  throw error
}

export interface StrandedFilesComponents {
  link: NodeLink
  remotes: RemoteFiles
  journal: MountJournal
  /**
   * Called when closed files can't be committed at their paths. There is no program left to report
   * the error to.
   */
  onFailure(error: unknown): void
}

/**
 * Saves the journal's stranded (closed but uncommitted) files at their original paths or, failing
 * that, in `lost+found`. Retries after errors, and never drops a file.
 */
export class StrandedFiles {
  readonly #components: StrandedFilesComponents
  readonly #worker: PacedWorker

  constructor(components: StrandedFilesComponents) {
    const { journal, onFailure } = components
    this.#components = components
    this.#worker = new PacedWorker({ ...systemTime, log: {} }, () => this.#storeAll(), {
      name: 'stranded-files',
      retryMinMs: RETRY_MS,
      retryMaxMs: RETRY_MS_MAX,
      onError: (cause, { failures }) => {
        if (failures > 1) return
        const files = plural([...journal.stranded(), ...journal.unsaved()].length, 'closed file')
        const message = `${files} could not be saved to the drive yet; the data is kept in the mount's journal`
        onFailure(new DpsError('UNAVAILABLE', message, { cause }))
      },
    })
    this.#worker.start()
  }

  /** Marks the journaled content of an inode, if any, as stranded, and schedules it to be saved. */
  add(node: number, options?: { hasPlace: boolean }): void {
    const { journal } = this.#components
    journal.strand(node, options)
    journal.flush()
    this.#worker.wake()
  }

  /** Records the changes to a file that could not be committed, and schedules them to be saved. */
  addUnsaved(file: Omit<UnsavedFile, 'id' | 'root'>): void {
    const { journal } = this.#components
    journal.addUnsaved(file)
    journal.flush()
    this.#worker.wake()
  }

  /**
   * Resolves when the current attempt to save the stranded files has finished, even if it failed.
   */
  settled(): Promise<void> {
    return this.#worker.settled()
  }

  /** Stops retrying. Files that have not been saved remain in the journal. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  async #storeAll(): Promise<undefined> {
    const { journal } = this.#components
    let failure: DpsError | undefined
    for (const file of [...journal.stranded(), ...journal.unsaved()]) {
      try {
        if ('changes' in file) await this.#storeChanges(file)
        else if (!(await this.#storeAtPath(file))) await this.#storeElsewhere(file)
        journal.dropStranded(file.id)
      } catch (thrown) {
        failure = toDpsError(thrown)
        // Each remaining file would wait just as long for the same error.
        if (isTransient(failure)) break
      }
    }
    if (failure !== undefined) throw failure
  }

  /**
   * Saves a stranded file at its original path.
   * @returns false if that path is no longer usable, or the file there has since been changed
   */
  async #storeAtPath({ path, content }: StrandedFile): Promise<boolean> {
    if (path === undefined) return false
    const { link, journal } = this.#components
    try {
      const { version = 0, ctimeNs = 0n, sha256 } = (await entryAt(link, path)) ?? {}
      // Compare times too, because a file that was renamed after its `close` doesn't have the
      // version of its new name.
      if (version > content.version && ctimeNs / 1_000_000n >= content.closedAtMs)
        return sha256 === sha256Of(content)
      await save(link, journal.client, { path, version }, content)
      return true
    } catch (thrown) {
      const { code } = toDpsError(thrown)
      if (PASSING.has(code) || CONFLICTS.has(code)) throw thrown
      return false
    }
  }

  async #storeElsewhere(file: StrandedFile): Promise<void> {
    const { link, journal } = this.#components
    const path = await this.#rescuePath(file, file.path ?? file.formerPath)
    await save(link, journal.client, { path }, file.content)
    this.#report(
      `${file.name} could not be saved in its original location, so it was saved as ${path}`,
    )
  }

  async #storeChanges(file: UnsavedFile): Promise<void> {
    const { remotes } = this.#components
    const { path, conflict } = file
    if (conflict !== undefined || path === undefined || !(await saveInPlace(remotes, path, file))) {
      const copy = await this.#rescuePath(file, file.base.path)
      const isComplete = await saveAsCopy(remotes, copy, file)
      const why =
        conflict ?? `${path ?? file.base.path} was changed or removed since it was written here`
      const gaps = isComplete
        ? ''
        : ', with zeros in place of earlier content that was not found (if its folder was deleted, see the trash)'
      this.#report(`${why}, so the version from this mount was saved as ${copy}${gaps}`)
    }
    dropCheckpointOf(remotes, file)
  }

  #report(message: string): void {
    this.#components.onFailure(new DpsError('ABORTED', message))
  }

  /**
   * Creates `lost+found`, and returns a path in it for a file. The folder is at the top of the mount
   * or, for a device with limited permissions, in the highest folder above the file that it may
   * change.
   */
  async #rescuePath(
    { id, name, root }: Omit<StrandedFile, 'content'>,
    formerPath = root,
  ): Promise<string> {
    const below = posix.relative(root, posix.dirname(formerPath)).split('/')
    for (let above = root; ; ) {
      const path = posix.join(above, LOST_AND_FOUND.name)
      const request = { path, mode: LOST_AND_FOUND.mode, uid: 0, gid: 0, parents: true }
      try {
        await this.#components.link.call(({ namespace }, options) =>
          namespace.mkdir(request, options),
        )
        // Keep the end of the name, which has the extension. 60 characters always fit, however many
        // bytes each one takes.
        return `${path}/${id}-${[...name].slice(-60).join('')}`
      } catch (error) {
        const next = below.shift()
        if (toDpsError(error).code !== 'PERMISSION_DENIED' || !next || next === '..') throw error
        above = posix.join(above, next)
      }
    }
  }
}

/** Creates the error that reports the files whose changes only a mount's journal has. */
export function unsavedError(names: readonly string[]): DpsError {
  const list = [...names.slice(0, 10), ...(names.length > 10 ? ['…'] : [])].join(', ')
  const what = `the changes to ${plural(names.length, 'file')} are not on the drive yet (${list})`
  return new DpsError(
    'UNAVAILABLE',
    `${what}; they are kept on this machine, and are saved when you mount this folder again (for large files, within six days)`,
  )
}

function sha256Of({ data }: JournalContent): string {
  return createHash('sha256').update(data).digest('hex')
}

/** Saves content from the journal to the node in a single call. */
async function save(
  link: NodeLink,
  client: string,
  target: { path: string; version?: number },
  { data, attributes }: JournalContent,
): Promise<FileState> {
  const { files } = await link.call(({ edit }, options) =>
    edit.saveFiles({ client, saved: [{ ...target, data, ...attributes }], replays: true }, options),
  )
  if (isDiscarded(files[0]!))
    throw new DpsError('NOT_FOUND', 'the file was removed before it could be saved')
  return files[0]!
}
