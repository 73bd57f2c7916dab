/** Dispatches FUSE requests from the kernel to the components that handle them. */
import type { EntryEdits } from './entry-edits.js'
import { ErrnoError } from './errors.js'
import type { ExtendedAttributes } from './extended-attributes.js'
import type { FileChanges } from './file-changes.js'
import { FolderListing, folderLoader } from './folder-listing.js'
import type { HistoryFolder } from './history-folder.js'
import { type Inode, isRemoved, ownedIn } from './inodes.js'
import type { MountLocks } from './locks.js'
import type { MountedFiles } from './mounted-files.js'
import { firstHandle, writesWith } from './open-handles.js'
import { OPEN_FLAG } from './protocol/numbers.js'
import {
  encodeAttributes,
  encodeLock,
  encodeOffset,
  encodeOpened,
  encodeWritten,
} from './protocol/replies.js'
import type { FuseRequest, Operation } from './protocol/request.js'
import type { SpaceReport } from './space-report.js'
import { HISTORY_NAME, type Tree } from './tree.js'

export interface FileSystemComponents {
  tree: Tree
  files: MountedFiles
  entries: EntryEdits
  changes: FileChanges
  locks: MountLocks
  attributes: ExtendedAttributes
  space: SpaceReport
  /**
   * The `.history` folder. Undefined if the mount itself shows a historical state, or if a real
   * entry has that name.
   */
  history: HistoryFolder | undefined
}

/** The buffers that form the body of a reply, or undefined if the kernel expects no reply. */
export type ReplyParts = readonly Uint8Array[] | undefined

/**
 * An asynchronous reply. `early` is set if the request has already taken effect, and is sent
 * instead of EINTR if the program is interrupted.
 */
export type AsyncReply = Promise<ReplyParts> & { early?: ReplyParts }

type CreateRequest = FuseRequest & Extract<Operation, { operation: 'create' }>
type FlushRequest = FuseRequest & Extract<Operation, { operation: 'flush' }>
type OpenRequest = FuseRequest & Extract<Operation, { operation: 'open' }>
type SetattrRequest = FuseRequest & Extract<Operation, { operation: 'setattr' }>
type WriteRequest = FuseRequest & Extract<Operation, { operation: 'write' }>
type ListRequest = FuseRequest & Extract<Operation, { offset: number; size: number }>

const DONE: ReplyParts = []
const done = () => DONE
/**
 * The `whence` value for seeking to the next hole. The kernel forwards only this value and
 * `SEEK_DATA`.
 */
const SEEK_HOLE = 4
/** The operations that change an entry without a file handle. */
const CHANGING: ReadonlySet<Operation['operation']> = new Set([
  'create',
  'mknod',
  'mkdir',
  'symlink',
  'link',
  'unlink',
  'rmdir',
  'rename',
  'setattr',
  'setxattr',
  'removexattr',
])

/** Routes each FUSE operation to its handler and encodes the result. */
export class FileSystem {
  readonly #components: FileSystemComponents
  readonly #listings = new Map<number, FolderListing>()
  #nextListing = firstHandle()

  constructor(components: FileSystemComponents) {
    this.#components = components
  }

  /**
   * Handles one request and returns the body of its reply. Errors, whether thrown or rejected, are
   * meant to be translated with `errnoOf`.
   */
  answer(request: FuseRequest): ReplyParts | AsyncReply {
    const { tree, files, entries, changes, locks, attributes, space } = this.#components
    if (this.#changesHistory(request)) throw new ErrnoError('EROFS')
    switch (request.operation) {
      case 'lookup':
        return this.#lookUp(tree.inode(request.node), request.name, request.pid)
      case 'forget':
        tree.inodes.forget(request.node, request.count)
        return undefined
      case 'batchForget':
        for (const { node, count } of request.forgotten) tree.inodes.forget(node, count)
        return undefined
      case 'getattr':
        return this.#attributes(tree.inode(request.node), request.pid)
      case 'readlink':
        return this.#target(tree.inode(request.node))
      case 'statfs': {
        const inode = tree.inode(request.node)
        return space.answer(isRemoved(inode) ? undefined : tree.pathOf(inode))
      }
      case 'opendir':
        return [encodeOpened(this.#nextListing++)]
      case 'readdir':
      case 'readdirplus':
        return this.#list(request)
      case 'releasedir':
        this.#listings.delete(request.handle)
        return DONE
      case 'open':
        return this.#open(request)
      case 'create':
        return this.#create(request)
      case 'read':
        return files.read(request, request.offset, request.size)
      case 'write':
        return this.#write(request)
      case 'flush':
        return this.#flush(request)
      case 'fsync':
        return files.sync(request).then(done)
      case 'release':
        return this.#release(request.node, request.handle)
      case 'getlk':
        return locks.test(tree.inode(request.node), request.lock).then((lock) => [encodeLock(lock)])
      case 'setlk':
      case 'setlkw': {
        const wait = request.operation === 'setlkw'
        return locks
          .set(tree.inode(request.node), request.lock, { id: request.id, wait })
          .then(done)
      }
      case 'getxattr':
        return attributes
          .get(tree.inode(request.node), request.name, request.size)
          .then((value) => [value])
      case 'listxattr':
        return attributes.list(tree.inode(request.node), request.size).then((names) => [names])
      case 'setxattr': {
        const { node, name, value, flags } = request
        return attributes.set(tree.inode(node), name, value, flags).then(done)
      }
      case 'removexattr':
        return attributes.set(tree.inode(request.node), request.name, undefined).then(done)
      case 'setattr':
        return this.#setAttributes(tree.inode(request.node), request)
      case 'mkdir':
      case 'mknod': {
        const parent = tree.inode(request.node)
        return this.#created(entries[request.operation](parent, ownedIn(parent, request)))
      }
      case 'symlink': {
        const parent = tree.inode(request.node)
        return this.#created(entries.symlink(parent, ownedIn(parent, request)))
      }
      case 'unlink':
      case 'rmdir':
        return entries.remove(tree.inode(request.node), request.name).then(done)
      case 'rename': {
        const { node, from, toNode, to, flags } = request
        const places = [[tree.inode(node), from] as const, [tree.inode(toNode), to] as const]
        return entries.rename(places[0]!, places[1]!, flags).then(done)
      }
      case 'lseek':
        return files
          .seek(request, request.offset, request.whence === SEEK_HOLE)
          .then((offset) => [encodeOffset(offset)])
      case 'fallocate':
        tree.inode(request.node).writerPid = request.pid
        return changes.allocate(request).then(done)
      case 'copyFileRange':
        tree.inode(request.toNode).writerPid = request.pid
        return changes.copyRange(request).then((length) => [encodeWritten(length)])
      case 'link': {
        const { target, node, name } = request
        return this.#created(entries.link(tree.inode(target), tree.inode(node), name))
      }
      case 'fsyncdir':
        return files.syncFolder(tree.inode(request.node)).then(done)
      case 'destroy':
        return DONE
      case 'misnamed':
        throw new ErrnoError('EILSEQ')
      default:
        throw new ErrnoError('ENOSYS')
    }
  }

  /**
   * Checks whether a request would change something in `.history`. Changes go to the node by path,
   * so they would hit the current entry with that path instead.
   */
  #changesHistory(request: FuseRequest): boolean {
    const isWriting = request.operation === 'open' && writesWith(request.flags)
    if (!isWriting && !CHANGING.has(request.operation)) return false
    const { tree, history } = this.#components
    const nodes = request.operation === 'rename' ? [request.node, request.toNode] : [request.node]
    return nodes.some((node) => tree.inode(node).height > 0 || node === history?.folder.node)
  }

  async #lookUp(parent: Inode, name: string, thread: number): Promise<ReplyParts> {
    const { tree, history } = this.#components
    if (history !== undefined && name === HISTORY_NAME && parent === tree.inodes.root) {
      return [tree.encodeLookup(history.folder)]
    }
    if (parent === history?.folder) return [tree.encodeLookup(await history.lookUp(name))]
    return [tree.encodeLookup(await tree.lookUp(parent, name, thread))]
  }

  async #created(creating: Promise<Inode>): Promise<ReplyParts> {
    return [this.#components.tree.encodeLookup(await creating)]
  }

  async #create(request: CreateRequest): Promise<ReplyParts> {
    const { tree, files } = this.#components
    const exclusive = (request.flags & OPEN_FLAG.exclusive) !== 0
    const parent = tree.inode(request.node)
    const file = { ...ownedIn(parent, request), mode: request.mode & 0o7777, exclusive }
    const [inode, { handle, flags }] = await tree.whileCreating(parent, file.name, () =>
      files.create(parent, file),
    )
    inode.writerPid = request.pid
    return [tree.encodeLookup(inode), encodeOpened(handle, flags)]
  }

  async #flush(request: FlushRequest): Promise<ReplyParts> {
    const { tree, files, locks } = this.#components
    await files.flush(request, request.pid)
    await locks.closed(tree.inode(request.node), request.owner)
    return DONE
  }

  async #release(node: number, handle: number): Promise<ReplyParts> {
    const { tree, files, locks } = this.#components
    try {
      await locks.released(tree.inode(node), handle)
    } finally {
      files.release(handle)
    }
    return DONE
  }

  async #open({ node, flags, dropsPrivileges }: OpenRequest): Promise<ReplyParts> {
    const { tree, files, entries } = this.#components
    const inode = tree.inode(node)
    const opened = await files.open(inode, flags)
    if (dropsPrivileges) await entries.setAttributes(inode, { dropsPrivileges })
    return [encodeOpened(opened.handle, opened.flags)]
  }

  #write(request: WriteRequest): ReplyParts | AsyncReply {
    const { tree, files } = this.#components
    // The kernel has already put the bytes into its page cache, and Linux 7.3 leaves them there if
    // the write fails.
    const refuse = (error: unknown) => {
      files.forgetPages(tree.inode(request.node))
      throw error
    }
    try {
      // A file that is open for writing accepts the data immediately, and then waits for buffer
      // space. If the program retried the write, the data would be appended twice.
      const isTaken = tree.inode(request.node).edited !== undefined && !request.dropsPrivileges
      const answer = this.#accept(request)
      if (request.syncs) {
        // The kernel sends no `fsync` after a write that bypasses the page cache.
        const synced = Promise.resolve(answer).then((parts) =>
          files.sync(request).then(() => parts),
        )
        return synced.catch(refuse)
      }
      if (!(answer instanceof Promise)) return answer
      const early = isTaken ? [encodeWritten(request.data.byteLength)] : undefined
      return Object.assign(answer.catch(refuse), { early })
    } catch (error) {
      return refuse(error)
    }
  }

  #accept(request: WriteRequest): ReplyParts | Promise<ReplyParts> {
    const { tree, files, entries } = this.#components
    const { node, offset, data, isResent, dropsPrivileges } = request
    if (request.pid > 0) tree.inode(node).writerPid = request.pid
    // If the request was resent, the first attempt may already have appended the data.
    const appends = request.appends && !isResent
    // Encode the reply first, because `data` is no longer valid once the file has accepted it.
    const answer = [encodeWritten(data.byteLength)]
    const accepted = files.write(request, { offset, data, appends })
    if (!dropsPrivileges) return accepted?.then(() => answer) ?? answer
    const dropped = entries.setAttributes(tree.inode(node), { dropsPrivileges })
    return Promise.all([accepted, dropped]).then(() => answer)
  }

  async #setAttributes(inode: Inode, request: SetattrRequest): Promise<ReplyParts> {
    const { tree, entries } = this.#components
    if (request.change.size !== undefined) inode.writerPid = request.pid
    await entries.setAttributes(inode, request.change, request.handle)
    return [encodeAttributes(tree.attributesOf(inode), tree.ttlMs(inode))]
  }

  async #attributes(inode: Inode, thread: number): Promise<ReplyParts> {
    const { tree, history } = this.#components
    const isVirtual = inode === history?.folder
    const current = isVirtual ? inode : await tree.current(inode, thread)
    return [encodeAttributes(tree.attributesOf(current), tree.ttlMs(current))]
  }

  async #target(link: Inode): Promise<ReplyParts> {
    const { facts } = await this.#components.tree.current(link)
    return [Buffer.from(facts.target)]
  }

  #startListing(handle: number, folder: Inode, thread: number): void {
    const { tree, history } = this.#components
    const isHistory = folder === history?.folder
    const load = isHistory ? history.load : folderLoader(tree, folder, thread)
    this.#listings.set(handle, new FolderListing({ tree, folder, load, onlyNames: isHistory }))
  }

  #list(request: ListRequest): Promise<ReplyParts> {
    const { handle, node } = request
    // A program that rewinds gets a fresh listing. After a crash, the new server starts a fresh
    // listing too.
    if (request.offset === 0 || !this.#listings.has(handle))
      this.#startListing(handle, this.#components.tree.inode(node), request.pid)
    return this.#listings
      .get(handle)!
      .read(request.offset, request.size, request.operation === 'readdirplus')
  }
}
