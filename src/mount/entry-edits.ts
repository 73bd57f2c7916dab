/**
 * Operations that change names and attributes. Each is committed before the kernel gets its reply,
 * except for attribute changes to files that are open for writing.
 */
import { TEMPORARY_FILE_MS } from '../api-protocol/index.js'
import { nowNs, toDpsError } from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import type { PendingAttributes } from './edited-content.js'
import { ErrnoError } from './errors.js'
import { hasNewFiles, type Inode, isUnlinked, touch } from './inodes.js'
import type { MountedFiles } from './mounted-files.js'
import { type CallAttempt, entryAt, type NodeLink } from './node-link.js'
import { FILE_TYPE, GROUP_EXECUTE, OPEN_FLAG, SET_GROUP, SET_USER } from './protocol/numbers.js'
import type { AttributeChange } from './protocol/request.js'
import type { Tree } from './tree.js'

const NO_REPLACE = 1

export interface EntryEditsComponents {
  tree: Tree
  link: NodeLink
  files: MountedFiles
  /** If true, `link` makes a copy instead of failing. */
  linksAsCopies?: boolean | undefined
}

export interface NewEntry {
  name: string
  /** The file mode, including the file type bits. */
  mode: number
  uid: number
  gid: number
}

/**
 * Creates, removes and renames entries and sets their attributes, both on the node and in the inode
 * table.
 */
export class EntryEdits {
  readonly #components: EntryEditsComponents

  constructor(components: EntryEditsComponents) {
    this.#components = components
  }

  /** Creates an empty folder in `parent` and returns its inode. */
  async mkdir(parent: Inode, { name, mode, uid, gid }: NewEntry): Promise<Inode> {
    const folder = await this.#create(parent, name, ({ namespace }, path, options) =>
      namespace.mkdir({ path, mode: mode & 0o7777, uid, gid }, options),
    )
    folder.isComplete = true
    return folder
  }

  /**
   * Creates an empty regular file. Fails with EPERM for devices, sockets and pipes, which the
   * cluster doesn't support.
   */
  async mknod(parent: Inode, entry: NewEntry): Promise<Inode> {
    if ((entry.mode & FILE_TYPE.mask) !== FILE_TYPE.file) throw new ErrnoError('EPERM')
    const { files } = this.#components
    const [inode, { handle }] = await files.create(parent, {
      ...entry,
      mode: entry.mode & 0o7777,
      exclusive: true,
      flags: OPEN_FLAG.writeOnly,
    })
    await files.flush({ node: inode.node, handle }).finally(() => files.release(handle))
    return inode
  }

  /** Creates a symbolic link in `parent` and returns its inode. */
  async symlink(parent: Inode, entry: Omit<NewEntry, 'mode'> & { target: string }): Promise<Inode> {
    const { name, target, uid, gid } = entry
    return await this.#create(parent, name, ({ namespace }, path, options) =>
      namespace.symlink({ path, target, mode: 0o777, uid, gid, version: 0 }, options),
    )
  }

  /**
   * Implements `link` as a copy that shares the content of `source`, but is a separate file from
   * then on. The drive has no hard links, so this fails with EPERM unless the mount allows copies.
   */
  async link(source: Inode, parent: Inode, name: string): Promise<Inode> {
    const { tree, linksAsCopies } = this.#components
    if (!linksAsCopies) throw new ErrnoError('EPERM')
    // The node copies only within the current state.
    if (source.height > 0) throw new ErrnoError('EXDEV')
    // The node copies what is committed.
    await source.edited?.sync()
    return await this.#create(parent, name, async ({ namespace }, to, options) => {
      const from = tree.pathOf(source)
      try {
        await namespace.copy({ from, to, exactly: true, versionTo: 0 }, options)
      } catch (error) {
        // Programs take locks with `link`, so a retry must not accept another machine's file.
        const isTaken = toDpsError(error).code === 'ALREADY_EXISTS'
        throw isTaken && !(await this.#isCopy(from, to)) ? new ErrnoError('EEXIST') : error
      }
    })
  }

  async #isCopy(...paths: [string, string]): Promise<boolean> {
    const [a, b] = await Promise.all(paths.map((path) => entryAt(this.#components.link, path)))
    if (a === undefined || b === undefined) return false
    return a.cid === b.cid && a.target === b.target && a.mtimeNs === b.mtimeNs
  }

  async #create(
    parent: Inode,
    name: string,
    work: (
      client: ApiClient,
      path: string,
      options: Omit<CallAttempt, 'isRepeated'>,
    ) => Promise<unknown>,
  ): Promise<Inode> {
    const { tree, link } = this.#components
    return await tree.whileCreating(parent, name, async (path) => {
      await link.call((client, { isRepeated, ...options }) =>
        work(client, path, options).catch(acceptIf(isRepeated, 'ALREADY_EXISTS')),
      )
      touch(parent)
      return await tree.load(parent, name)
    })
  }

  /**
   * Removes a file, symlink or empty folder (`unlink` and `rmdir`). Programs that have the file
   * open can keep using it.
   */
  async remove(parent: Inode, name: string): Promise<void> {
    const { tree, files } = this.#components
    const path = tree.childPath(parent, name)
    const inode = tree.inodes.child(parent, name)
    if (inode !== undefined && hasNewFiles(inode)) throw new ErrnoError('ENOTEMPTY')
    files.newFiles.stopBatching(parent)
    // The node sees a file that was saved late as younger than it is.
    const isYoung = performance.now() - (inode?.createdMs ?? -Infinity) <= TEMPORARY_FILE_MS
    await files.beforeRemoval(inode)
    // A program that has the file open needs its content from the trash if the node restarts.
    const isNeeded = inode !== undefined && inode.opened > 0 && inode.facts.sizeBytes > 0
    const request = { path, client: isYoung && !isNeeded ? files.newFiles.client : '' }
    await betweenSaves([inode], async () => {
      const requestedMs = performance.now()
      await this.#changeName(inode, ({ edit }, options) => edit.unlinkPath(request, options))
      touch(parent)
      if (inode === undefined) return
      inode.facts = { ...inode.facts, ctimeNs: timeOf('now') }
      files.removed(inode, path)
      tree.inodes.detach(inode)
      tree.cache.addMissing(parent, name, requestedMs)
    })
  }

  /**
   * Renames or moves an entry, replacing any entry at the destination. The only supported flag is
   * `RENAME_NOREPLACE`; others fail with EINVAL.
   */
  async rename(
    [fromParent, from]: readonly [Inode, string],
    [toParent, to]: readonly [Inode, string],
    flags: number,
  ): Promise<void> {
    if ((flags & ~NO_REPLACE) !== 0) throw new ErrnoError('EINVAL')
    const { tree, files } = this.#components
    const noReplace = (flags & NO_REPLACE) !== 0
    const request = {
      from: tree.childPath(fromParent, from),
      to: tree.childPath(toParent, to),
      noReplace,
    }
    const moved = tree.inodes.child(fromParent, from)
    const replaced = tree.inodes.child(toParent, to)
    if (replaced !== undefined && hasNewFiles(replaced)) throw new ErrnoError('ENOTEMPTY')
    files.newFiles.stopBatching(fromParent)
    await Promise.all([moved?.edited?.ensureCreated(), files.beforeRemoval(replaced)])
    // Before the node replaces a file that is in use, it commits the new file. Do that here, so
    // that the commit has all of the content and is recognized after an outage.
    const edited = replaced && moved?.edited
    const mustCommit = replaced?.opened && moved?.facts.version === 0
    if (edited?.closing === undefined) await (mustCommit ? edited?.sync() : edited?.flush())
    else if (replaced?.opened) await edited.closed().catch(() => {})
    const move = async () => {
      const answer = await this.#changeName(moved, ({ edit }, options) =>
        edit.renamePath(request, options),
      )
      touch(fromParent)
      touch(toParent)
      if (replaced !== undefined && replaced !== moved) {
        const base = { cid: replaced.facts.cid, replaces: [], commits: [] }
        moved?.edited?.remote.replace(replaced.edited?.remote.base ?? base)
        files.removed(replaced, request.to)
      }
      if (moved === undefined) return
      tree.inodes.move(moved, toParent, to)
      const version = answer?.version ?? moved.facts.version
      moved.movedVersion = version
      // If the file is open for writing, its version comes from the node.
      const isEdited = moved.edited !== undefined
      moved.facts = { ...moved.facts, ctimeNs: nowNs(), ...(!isEdited && { version }) }
    }
    tree.moving.add(request.to)
    try {
      await (moved?.facts.kind === 'file'
        ? betweenSaves([moved, replaced], move)
        : files.newFiles.whileIdle(move))
    } finally {
      tree.moving.delete(request.to)
    }
  }

  /**
   * Runs a call that renames or removes an entry, tolerating NOT_FOUND where it is expected.
   * @returns the node's response, or undefined if the node had nothing to change
   */
  #changeName<T>(
    inode: Inode | undefined,
    work: (client: ApiClient, options: Omit<CallAttempt, 'isRepeated'>) => Promise<T>,
  ): Promise<T | undefined> {
    // After a restart, the node may not have a new file. It is then sent again, under its new name.
    const isOnItsWay = inode?.edited !== undefined && inode.facts.version === 0
    return this.#components.link.call((client, { isRepeated, ...options }) =>
      work(client, options).catch(acceptIf(isRepeated || isOnItsWay, 'NOT_FOUND')),
    )
  }

  /**
   * Changes the size, mode, owner or timestamps of an entry (`setattr`).
   *
   * @param handle the FUSE handle, if the program has the file open
   */
  async setAttributes(inode: Inode, change: AttributeChange, handle?: number): Promise<void> {
    const { files } = this.#components
    const { size, uid, gid, mtimeNs, atimeNs } = change
    const mode = newModeOf(inode, change)
    if (atimeNs !== undefined) inode.atimeNs = timeOf(atimeNs)
    if (size !== undefined && handle !== undefined) {
      await files.resizeOpen({ node: inode.node, handle }, size)
    } else if (size !== undefined) {
      await files.editBriefly(inode, async (edited) => {
        edited.writing.writers++
        await edited.resize(size)
        if (edited.writing.size === 0) await edited.sync()
      })
    }
    const given = {
      ...(mode !== undefined && { mode: mode & 0o7777 }),
      ...(uid !== undefined && { uid }),
      ...(gid !== undefined && { gid }),
      ...(mtimeNs !== undefined && { mtimeNs: timeOf(mtimeNs) }),
    }
    if (Object.keys(given).length === 0) return
    const { edited } = inode
    if (edited !== undefined && edited.closing === undefined) {
      edited.setAttributes(given)
      inode.facts = { ...inode.facts, ...given, ctimeNs: timeOf('now') }
      await files.attributesChanged(inode, edited)
      return
    }
    // Wait for the content's commit, which could otherwise land later and restore the old
    // attributes.
    await edited?.closed()
    const committing = this.#commit(inode, given)
    if (given.mtimeNs !== undefined && inode.children !== undefined) {
      files.inBackground(this.#keepTime(inode, given.mtimeNs, committing))
    }
    await committing
  }

  async #commit(inode: Inode, given: PendingAttributes): Promise<void> {
    if (isUnlinked(inode)) {
      inode.facts = { ...inode.facts, ...given, ctimeNs: timeOf('now') }
      return
    }
    const { tree, link } = this.#components
    const path = tree.pathOf(inode)
    await link.call(({ namespace }, options) =>
      namespace.setAttributes({ path, ...given }, options),
    )
    await tree.refresh(inode)
  }

  /**
   * Sets a folder's mtime again once the pending commits of its files are complete. `tar` and
   * `cp -a` set the mtime after closing the files, but those commits may land later and overwrite
   * it.
   */
  async #keepTime(folder: Inode, mtimeNs: bigint, committing: Promise<void>): Promise<void> {
    folder.givenMtimeNs = mtimeNs
    const files = [...(folder.children?.values() ?? [])]
    const commits = files.flatMap(({ edited }) => edited?.closing ?? [])
    if (commits.length === 0) return
    await committing
    await Promise.allSettled(commits)
    if (folder.givenMtimeNs === mtimeNs) await this.#commit(folder, { mtimeNs })
  }
}

/**
 * Returns the mode to set for a `setattr` request, or undefined if the mode is unchanged. A file
 * loses its set-user-ID and set-group-ID bits when its owner or content changes. The kernel leaves
 * this to the server, which saves an extra request before each write.
 */
function newModeOf({ facts }: Inode, { mode, uid, gid, dropsPrivileges }: AttributeChange) {
  const drops = dropsPrivileges || uid !== undefined || gid !== undefined
  if (mode !== undefined || !drops || facts.kind !== 'file') return mode
  // Without group execute permission, the set-group-ID bit has a different meaning.
  const dropped = (facts.mode & GROUP_EXECUTE) === 0 ? SET_USER : SET_USER | SET_GROUP
  return (facts.mode & dropped) === 0 ? undefined : facts.mode & ~dropped
}

function timeOf(timeNs: bigint | 'now'): bigint {
  return timeNs === 'now' ? nowNs() : timeNs
}

/**
 * Returns an error handler that ignores `code` if `isRepeated` is true. If a response was lost, the
 * retry finds that the change has already been made.
 */
function acceptIf(isRepeated: boolean, code: string) {
  return (thrown: unknown): undefined => {
    const error = toDpsError(thrown)
    if (error.reason === 'IS_BUCKET') throw thrown
    // The kernel has already checked the entry types, so the only remaining cause is a non-empty
    // folder.
    if (error.code === 'FAILED_PRECONDITION') throw new ErrnoError('ENOTEMPTY')
    if (!isRepeated || error.code !== code) throw thrown
    return undefined
  }
}

/** Runs `work` while none of the given files is being reopened or saved again. */
function betweenSaves(inodes: (Inode | undefined)[], work: () => Promise<void>): Promise<void> {
  const queues = inodes.flatMap((inode) => inode?.edited?.remote.naming ?? [])
  return queues.reduce((next, queue) => () => queue.run(next), work)()
}
