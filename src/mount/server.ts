/** Serves a mounted folder until it is unmounted. */
import { DpsError, raceSignal } from '../base/index.js'
import { ChangeFollower } from './changes.js'
import { ContentReader } from './content-reader.js'
import { FuseDevice, WRITE_BYTES_MAX } from './device.js'
import { EntryEdits } from './entry-edits.js'
import { errnoOf } from './errors.js'
import { ExtendedAttributes } from './extended-attributes.js'
import { FileChanges } from './file-changes.js'
import { FileSystem } from './file-system.js'
import { HistoryFolder } from './history-folder.js'
import type { Inode } from './inodes.js'
import { MountJournal } from './journal.js'
import { LazyMount } from './lazy-mount.js'
import { MountLocks } from './locks.js'
import { MountedFiles } from './mounted-files.js'
import { NODE_TIMEOUT_MS, NodeLink, type NodeLinkInit } from './node-link.js'
import { Notifier } from './notifier.js'
import { encodeInit } from './protocol/answers.js'
import { FEATURES, MINOR } from './protocol/numbers.js'
import type { FuseRequest, Operation } from './protocol/request.js'
import { StrandedFiles } from './save-again.js'
import { SpaceReport } from './space-report.js'
import { SpanCache } from './span-cache.js'
import { HISTORY_NAME, Tree } from './tree.js'

const INTERRUPT_MS = 1_000

export interface MountServerInit {
  /** The mounted `/dev/fuse`. */
  fd: number
  /** A duplicate of `fd`, from which the requests are read. */
  readFd: number
  connect: NodeLinkInit['connect']
  /** The folder of the cluster that is mounted. */
  path: string
  /** The block whose state is shown. 0: the present. */
  height: number
  /** Asks the node at each access. */
  isStrict: boolean
  /** If set, programs see all entries as belonging to this user. */
  owner?: { uid: number; gid: number } | undefined
  /** Memory for parts of files that were read. */
  cacheBytes: number
  /** Called for each failure that programs only see as an input/output error. */
  onFailure(error: unknown): void
  /** A file for what a successor must know. */
  journalPath: string
  /** Names this mount among the clients of the node, and in the journal. */
  client: string
  /** Whether an earlier server of this mount has crashed. */
  isSuccessor: boolean
}

/**
 * Answers the kernel's FUSE requests (`include/uapi/linux/fuse.h`), and resolves when the folder was unmounted.
 *
 * @param onReady called once requests are answered
 * @throws FAILED_PRECONDITION if `init.path` is no folder. The first server of a mount also fails without a node
 */
export async function serveMount(init: MountServerInit, onReady: () => void): Promise<void> {
  const { fd, isSuccessor, onFailure } = init
  const link = new NodeLink(init)
  const journal = new MountJournal(init.journalPath, isSuccessor, init.path, init.client)
  if (journal.damagedLines > 0) {
    onFailure(
      new DpsError('DATA_LOSS', `${init.journalPath} was damaged: closed files may be lost`),
    )
  }
  const stranded = new StrandedFiles({ link, journal, onFailure })
  // Programs should find the files of the last mount.
  if (!isSuccessor) await stranded.settled()
  const notifier = new Notifier(fd)
  const starting = new LazyMount(() => start(init, { link, journal, notifier, stranded }), journal)
  const running = starting.run({ retries: isSuccessor })
  // The first server reports why a folder can't be mounted.
  if (!isSuccessor) await running
  const requests = new OpenRequests((id) => starting.started?.locks.interrupt(id) ?? false)
  await new Promise<void>((resolve, reject) => {
    running.catch(reject)
    const device: FuseDevice = new FuseDevice({
      fd,
      readFd: init.readFd,
      beforeAnswer: () => journal.flush(),
      onRequest: (request) => requests.answer(device, starting, request, onFailure),
      onEnd: (error) => (error === undefined ? resolve() : reject(error)),
    })
    if (isSuccessor) device.takeOver()
    device.start()
    onReady()
  })
  // Without a node, closed files stay in the journal.
  const settled = starting.started?.files.settled() ?? Promise.resolve()
  await raceSignal(settled, AbortSignal.timeout(NODE_TIMEOUT_MS)).catch(() => {})
  link.stop()
  await stranded.stop()
  journal.flush()
  await Promise.all(starting.started?.background ?? [])
}

interface StartComponents {
  link: NodeLink
  journal: MountJournal
  notifier: Notifier
  stranded: StrandedFiles
}

/** @throws UNAVAILABLE without a node */
async function start(
  init: MountServerInit,
  { link, journal, notifier, stranded }: StartComponents,
) {
  const { path, height, isStrict, owner, isSuccessor } = init
  const root = await rootOf(link, init)
  const tree = new Tree({ link, path, root, height, isStrict, owner, journal })
  const history = height === 0 ? await historyOf(tree, link, path) : undefined
  const reader = new ContentReader(link, new SpanCache(init.cacheBytes))
  const forget = ({ node }: Pick<Inode, 'node'>) =>
    notifier.sent({ kind: 'inode', node, onlyAttributes: false })
  const files = new MountedFiles({ tree, link, reader, journal, forget, stranded })
  if (isSuccessor) await files.recover()
  const space = new SpaceReport(link, path)
  const entries = new EntryEdits({ tree, link, files })
  const changes = new FileChanges(files)
  const locks = new MountLocks({ link, files, journal, forget })
  const attributes = new ExtendedAttributes(tree, link)
  const changing = { entries, changes, locks, attributes }
  const system = new FileSystem({ tree, files, space, history, ...changing })
  const follower = new ChangeFollower(tree, link, (notice) => notifier.send(notice))
  const background = height === 0 ? [follower.run(), files.keepOpen()] : []
  return { system, files, locks, background }
}

/** The requests that are not answered yet. */
class OpenRequests {
  readonly #interruptWait: (id: number) => boolean
  /** What ends a request early, by its number. */
  readonly #open = new Map<number, () => void>()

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
      device.answer(request, agreeOn(request))
      return
    }
    if (request.operation === 'interrupt') {
      this.#interrupt(request.interrupted)
      return
    }
    const { id, isResent } = request
    const fail = (thrown: unknown) => {
      const error = errnoOf(thrown)
      if (error === 'EIO') onFailure(thrown)
      device.fail({ id, isResent }, error)
    }
    try {
      const parts = system.answer(request)
      if (!(parts instanceof Promise)) {
        if (parts !== undefined) device.answer({ id, isResent }, ...parts)
        return
      }
      // After an interruption, the late answer is dropped.
      const { early } = parts
      this.#open.set(id, () =>
        early ? device.answer({ id, isResent }, ...early) : device.fail({ id, isResent }, 'EINTR'),
      )
      parts
        .then(
          (late) => this.#open.delete(id) && device.answer({ id, isResent }, ...(late ?? [])),
          (thrown) => this.#open.delete(id) && fail(thrown),
        )
        .catch(onFailure)
    } catch (thrown) {
      fail(thrown)
    }
  }

  /**
   * A program got a signal. Most calls answer soon, and programs don't expect that calls on files are
   * interrupted. So only calls that take long fail: then a program that waits for a node can be ended.
   */
  #interrupt(id: number): void {
    if (this.#interruptWait(id)) return
    const timer = setTimeout(() => {
      const end = this.#open.get(id)
      this.#open.delete(id)
      end?.()
    }, INTERRUPT_MS)
    timer.unref()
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

async function rootOf(link: NodeLink, { path, height }: MountServerInit) {
  const { entry } = await link.call((client, options) =>
    client.namespace.statPath({ path, at: height, stale: height > 0 }, options),
  )
  if (entry?.kind === 'directory') return entry
  throw new DpsError('FAILED_PRECONDITION', `${path} is not a folder`)
}

/** An entry of the cluster with the same name is not hidden. */
async function historyOf(tree: Tree, link: NodeLink, path: string) {
  const isTaken = await tree.lookUp(tree.inodes.root, HISTORY_NAME).then(
    () => true,
    () => false,
  )
  return isTaken ? undefined : new HistoryFolder(tree, link, path)
}
