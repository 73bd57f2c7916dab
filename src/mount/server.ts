/** Serves a mounted folder until it is unmounted. */
import { existsSync, readFileSync } from 'node:fs'
import { DpsError, delay } from '../base/index.js'
import { ChangeFollower } from './changes.js'
import { ContentReader } from './content-reader.js'
import { FuseDevice, WRITE_BYTES_MAX } from './device.js'
import { EntryEdits } from './entry-edits.js'
import { ErrnoError, errnoOf } from './errors.js'
import { ExtendedAttributes } from './extended-attributes.js'
import { FileChanges } from './file-changes.js'
import { FileSystem } from './file-system.js'
import { HistoryFolder } from './history-folder.js'
import type { Inode } from './inodes.js'
import { WatchedMount } from './inotify/watched-mount.js'
import { MountJournal } from './journal.js'
import { LazyMount } from './lazy-mount.js'
import { MountLocks } from './locks.js'
import { MountedFiles } from './mounted-files.js'
import { NodeLink, type NodeLinkInit } from './node-link.js'
import { Notifier } from './notifier.js'
import { FEATURES, MINOR } from './protocol/numbers.js'
import { encodeInit } from './protocol/replies.js'
import type { FuseRequest, Operation } from './protocol/request.js'
import { RELOAD_SIGNAL, Reloader, type Successor } from './reload.js'
import { RemoteFiles } from './remote-files.js'
import { StrandedFiles, unsavedError } from './save-again.js'
import { OtherSlots, reportCorruption } from './slots.js'
import { SpaceReport } from './space-report.js'
import { SpanCache } from './span-cache.js'
import { HISTORY_NAME, Tree } from './tree.js'

const INTERRUPT_MS = 1_000
/** Mask of SIGHUP, SIGINT, SIGQUIT, SIGKILL and SIGTERM, the signals that ask a program to stop. */
const STOP_SIGNALS = 0b100_0001_0000_0111
/** Time, in milliseconds, for which an unmounted folder waits for a node that is unreachable. */
const UNMOUNT_MS = 5_000
const UNMOUNT_POLL_MS = 100
/** Time, in milliseconds, for which the check before a reload waits for the drive. */
const CHECK_MS = 10_000

export interface MountServerInit {
  /** File descriptor of the mounted `/dev/fuse`. */
  fd: number
  /** A duplicate of `fd`, from which the requests are read. */
  readFd: number
  connect: NodeLinkInit['connect']
  maxWaitMs?: NodeLinkInit['maxWaitMs']
  /** The cluster path that is mounted. */
  path: string
  /** Height of the history block to show, or 0 for the current state. */
  height: number
  /** If true, every access queries the node instead of using cached metadata. */
  isStrict: boolean
  /** If set, all entries appear to be owned by this user and group. */
  owner?: { uid?: number; gid?: number } | undefined
  /** If true, `link` makes a copy instead of failing. */
  linksAsCopies?: boolean
  /** The mount point without symlinks, if inotify watchers must learn of changes by others. */
  watchedAt?: string
  /** Size of the in-memory read cache, in bytes. */
  cacheBytes: number
  /** Called with the underlying error whenever a program gets EIO, and for background failures. */
  onFailure(error: unknown): void
  /** Path of the journal, from which the next server recovers after a crash. */
  journalPath: string
  /** The mount point as the user spelled it, which may contain symlinks. */
  givenFolder?: string
  /** The name that identifies this mount among the node's clients and in the journal. */
  client: string
  /** Whether this server is taking over from one that crashed. */
  isSuccessor: boolean
  successor: Successor
}

/**
 * Serves the kernel's FUSE requests (`include/uapi/linux/fuse.h`), and resolves after the folder
 * has been unmounted.
 *
 * @param onReady called once the server is handling requests
 * @throws FAILED_PRECONDITION if `init.path` is not a folder. The first server of a mount also
 *   fails if no node is running
 */
export async function serveMount(init: MountServerInit, onReady: () => void): Promise<void> {
  const { fd, isSuccessor, onFailure } = init
  const link = new NodeLink(init)
  const journal = new MountJournal(init.journalPath, isSuccessor, init.path, init.client)
  reportCorruption(journal, init.journalPath, onFailure)
  const remotes = new RemoteFiles(link, journal.client)
  const stranded = new StrandedFiles({ link, remotes, journal, onFailure })
  // Save the files left over from the previous mount first, so that programs can find them.
  if (!isSuccessor) await stranded.settled()
  const otherSlots = new OtherSlots(
    init.journalPath,
    { link, remotes, onFailure },
    init.givenFolder,
  )
  if (!isSuccessor) await otherSlots.check()
  void otherSlots.run()
  const notifier = new Notifier(fd)
  const answer = (request: FuseRequest) => starting.answer(request)
  const watched = init.watchedAt ? new WatchedMount(init.watchedAt, { answer }) : undefined
  const components: StartComponents = { link, remotes, journal, notifier, stranded, watched }
  const starting = new LazyMount(() => start(init, components), journal)
  const running = starting.run({ retries: isSuccessor })
  // The first server waits for startup, so that it can report why the folder can't be mounted.
  if (!isSuccessor) await running
  const requests = new OpenRequests((id) => starting.started?.locks.interrupt(id) ?? false)
  const commitAll = async () => await starting.started?.commitAll()
  const { successor } = init
  const reloader = new Reloader({
    system: watched ?? starting,
    journal,
    notifier,
    commitAll,
    successor,
  })
  await new Promise<void>((resolve, reject) => {
    running.catch(reject)
    const device: FuseDevice = new FuseDevice({
      fd,
      readFd: init.readFd,
      beforeAnswer: () => journal.flush(),
      onRequest: (request) => requests.answer(device, reloader, request, onFailure),
      onEnd: (error) => (error === undefined ? resolve() : reject(error)),
    })
    if (isSuccessor) device.takeOver()
    device.start()
    process.on(RELOAD_SIGNAL, () => reloader.reload(device).catch(onFailure))
    onReady()
  })
  const files = starting.started?.files
  if (files !== undefined) await whileConnected(link, files.settled())
  link.stop()
  await files?.closeAll()
  await stranded.stop()
  const names = journal.unsavedNames()
  if (names.length > 0) onFailure(unsavedError(names))
  // If the disk is full, this process has the only copy of those changes.
  while (!journal.flush() && names.length > 0 && existsSync(init.journalPath)) {
    await delay(UNMOUNT_MS)
  }
  await Promise.all(starting.started?.background ?? [])
}

/**
 * Checks that this program could take over a running mount, without changing anything.
 * @throws if it can't read the journal, or can't find the mounted folder on the drive
 */
export async function checkTakeover(
  init: Pick<MountServerInit, 'connect' | 'path' | 'height' | 'journalPath' | 'client'>,
): Promise<void> {
  const journal = new MountJournal(init.journalPath)
  if (journal.client !== init.client || journal.corruptLines > 0) {
    throw new DpsError('FAILED_PRECONDITION', `${init.journalPath} doesn't describe this mount`)
  }
  const link = new NodeLink({ connect: init.connect, maxWaitMs: CHECK_MS })
  await rootOf(link, init).finally(() => link.stop())
}

/** Waits for `work`, but only briefly while the node is unreachable, and never beyond the timeout. */
async function whileConnected(link: NodeLink, work: Promise<void>): Promise<void> {
  const done = work.then(() => true)
  const untilMs = performance.now() + Math.max(link.maxWaitMs, UNMOUNT_MS)
  for (let awayMs = 0; awayMs < UNMOUNT_MS && performance.now() < untilMs; ) {
    if (await Promise.race([done, delay(UNMOUNT_POLL_MS)])) return
    awayMs = link.isConnected ? 0 : awayMs + UNMOUNT_POLL_MS
  }
}

interface StartComponents {
  link: NodeLink
  remotes: RemoteFiles
  journal: MountJournal
  notifier: Notifier
  stranded: StrandedFiles
  watched: WatchedMount | undefined
}

/**
 * Creates the components of the file system and, in a successor, recovers the open files.
 * @throws UNAVAILABLE if no node is running
 */
async function start(
  init: MountServerInit,
  { link, remotes, journal, notifier, stranded, watched }: StartComponents,
) {
  const { path, height, isStrict, owner, isSuccessor } = init
  const root = await rootOf(link, init)
  const tree = new Tree({ link, path, root, height, isStrict, owner, journal })
  const history = height === 0 ? await historyOf(tree, link, path) : undefined
  const reader = new ContentReader(link, new SpanCache(init.cacheBytes))
  const forget = ({ node }: Pick<Inode, 'node'>) =>
    notifier.sent({ kind: 'inode', node, onlyAttributes: false })
  const files = new MountedFiles({ tree, link, remotes, reader, journal, forget, stranded })
  if (isSuccessor) await files.recover()
  link.reconnection = {
    prepare: ({ edit }, options) => remotes.closeUnused(edit, options),
    onReady: () => remotes.reclaim(),
  }
  // The previous server may have crashed during a replay.
  if (isSuccessor) await link.call(({ edit }, options) => remotes.closeUnused(edit, options))
  const space = new SpaceReport(link, path)
  const entries = new EntryEdits({ tree, link, files, linksAsCopies: init.linksAsCopies })
  const changes = new FileChanges(files)
  const locks = new MountLocks({ link, tree, files, journal, forget })
  const attributes = new ExtendedAttributes(tree, link)
  const changing = { entries, changes, locks, attributes }
  const system = new FileSystem({ tree, files, space, history, ...changing })
  const follower = new ChangeFollower(tree, link, (notice) => notifier.send(notice))
  follower.observer = watched?.announce(tree, init.onFailure)
  const background = height === 0 ? [follower.run(), files.keepOpen()] : []
  const commitAll = async () => {
    await Promise.all([...tree.inodes.values()].map(({ edited }) => edited?.sync()))
    await files.settled()
  }
  return { system, files, locks, background, commitAll }
}

/** Tracks the requests that are awaiting a reply, so that they can be interrupted. */
class OpenRequests {
  readonly #interruptWait: (id: number) => boolean
  /** Callbacks that complete a request early, keyed by request ID. */
  readonly #open = new Map<number, { pid: number; isHarmless: boolean; end(): void }>()

  constructor(interruptWait: (id: number) => boolean) {
    this.#interruptWait = interruptWait
  }

  answer(
    device: FuseDevice,
    system: Pick<FileSystem, 'answer'>,
    request: FuseRequest,
    onFailure: (error: unknown) => void,
  ): void {
    if (request.operation === 'init') {
      device.reply(request, agreeOn(request))
      return
    }
    if (request.operation === 'interrupt') {
      this.#interrupt(request.interrupted)
      return
    }
    const { id, isResent } = request
    const fail = (thrown: unknown) => {
      const error = errnoOf(thrown)
      // The cause of an ErrnoError was logged when it happened.
      if (error === 'EIO' && !(thrown instanceof ErrnoError)) onFailure(thrown)
      device.fail({ id, isResent }, error)
    }
    try {
      const parts = system.answer(request)
      if (!(parts instanceof Promise)) {
        if (parts !== undefined) device.reply({ id, isResent }, ...parts)
        return
      }
      // If the request is interrupted, its late reply is dropped.
      const { early } = parts
      const end = () =>
        early ? device.reply({ id, isResent }, ...early) : device.fail({ id, isResent }, 'EINTR')
      this.#open.set(id, { pid: request.pid, isHarmless: early !== undefined, end })
      parts
        .then(
          (late) => this.#open.delete(id) && device.reply({ id, isResent }, ...(late ?? [])),
          (thrown) => this.#open.delete(id) && fail(thrown),
        )
        .catch(onFailure)
    } catch (thrown) {
      fail(thrown)
    }
  }

  /**
   * Handles the interrupt that the kernel sends when a program receives a signal. Programs don't
   * expect file operations to be interrupted, so a request only fails if it takes long and the
   * program is asked to stop. The kernel reports only the first signal, so later ones are polled.
   * A request that has already taken effect succeeds instead, after any signal.
   */
  #interrupt(id: number): void {
    if (this.#interruptWait(id)) return
    const timer = setInterval(() => {
      const open = this.#open.get(id)
      if (open?.isHarmless === false && !isAskedToStop(open.pid)) return
      clearInterval(timer)
      this.#open.delete(id)
      open?.end()
    }, INTERRUPT_MS)
    timer.unref()
  }
}

/** Checks whether a thread has a pending signal that asks it to stop. True if that is unknown. */
function isAskedToStop(pid: number): boolean {
  try {
    const masks = readFileSync(`/proc/${pid}/status`, 'latin1').matchAll(/^S..Pnd:.*(\w{4})$/gm)
    return [...masks].some(([, mask]) => (Number.parseInt(mask!, 16) & STOP_SIGNALS) !== 0)
  } catch {
    return true
  }
}

function agreeOn({ minor, maxReadahead, features }: Extract<Operation, { operation: 'init' }>) {
  let wanted = 0n
  for (const bit of Object.values(FEATURES)) wanted |= 1n << BigInt(bit)
  return encodeInit({
    minor: Math.min(minor, MINOR),
    maxReadahead,
    features: features & wanted,
    maxWriteBytes: WRITE_BYTES_MAX,
  })
}

/**
 * Returns the mounted folder. Starting a mount needs no quorum, because programs would otherwise
 * find an empty folder after a boot. The `mount` command has just brought the replica up to date.
 */
async function rootOf(link: NodeLink, { path, height }: Pick<MountServerInit, 'path' | 'height'>) {
  const { entry } = await link.call((client, options) =>
    client.namespace.statPath({ path, at: height, stale: true }, options),
  )
  if (entry?.kind === 'directory') return entry
  throw new DpsError('FAILED_PRECONDITION', `${path} is not a folder`)
}

/**
 * Creates the virtual `.history` folder. Returns undefined if a real entry has that name, so that
 * the entry isn't hidden.
 */
async function historyOf(tree: Tree, link: NodeLink, path: string) {
  const request = { path: `${path === '/' ? '' : path}/${HISTORY_NAME}`, stale: true }
  const isTaken = await link
    .call(({ namespace }, options) => namespace.statPath(request, options))
    .then(
      () => true,
      () => false,
    )
  return isTaken ? undefined : new HistoryFolder(tree, link, path)
}
