/**
 * Raises inotify events. The kernel raises them only for system calls, so a helper process, the
 * actor, repeats each change on the mount, and the server reports success without doing anything.
 *
 * These calls can't change a real file:
 * - The actor's requests are recognized by its process ID. Only `lookup` and `getattr` are passed
 *   on to the file system, so it never gets a real file handle either.
 * - An actor can outlive a crashed server, and the kernel resends its request to the successor. An
 *   actor therefore gets no work until `/proc` shows its name, and each server looks for that name
 *   before it reads any request. A process can't vanish while a request of its is being handled.
 * - The mount point may lead to another file system by now. The actor therefore works only below a
 *   folder that it holds open, after this server has confirmed that it is the intended one.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process'
import { randomInt, randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { asNodeFlags, DpsError } from '../../base/index.js'
import { ErrnoError } from '../errors.js'
import type { FileSystem, ReplyParts } from '../file-system.js'
import type { EntryMetadata, Inode } from '../inodes.js'
import { firstHandle } from '../open-handles.js'
import { processIds } from '../processes.js'
import { OPEN } from '../protocol/numbers.js'
import { encodeAttributes, encodeEntry, encodeOpened } from '../protocol/replies.js'
import type { FuseRequest } from '../protocol/request.js'
import { modeOf, type Tree } from '../tree.js'

const PROCESS_NAME = 'dps-inotify'
/** Time, in milliseconds, after which an unused actor exits to free its memory. */
const IDLE_MS = 30_000
/** The handle of all files that the actor opens. No real file has it. */
const NO_HANDLE = 0
/** Node IDs from here on belong to phantoms: entries that only the actor sees. */
const FIRST_PHANTOM = 2 ** 52

/** Reads one job per line, and responds with a line that is empty or has an error code. */
const SOURCE = `
const fs = require('node:fs')
const { O_DIRECTORY, O_NOFOLLOW, O_WRONLY, O_NONBLOCK, O_CREAT, O_EXCL } = fs.constants
const O_PATH = 0o10000000
function run({ call, root, places, probe }, open) {
  let device
  const [path, to] = places.map(({ folders, name }, at) => {
    const enter = (path) => '/proc/self/fd/' + open(path, O_PATH | O_DIRECTORY) + '/'
    const folder = folders.reduce((above, name) => enter(above + name), enter(root))
    const found = fs.lstatSync(folder + probe.name + at, { throwIfNoEntry: false })
    if (found?.ino !== probe.ino) throw { code: 'EXDEV' }
    device = found.dev
    return folder + name
  })
  if (call === 'create' || call === 'open') {
    const fd = open(path, O_WRONLY | O_NONBLOCK | (call === 'create' ? O_CREAT | O_EXCL : 0))
    const { dev, size } = fs.fstatSync(fd)
    // Another file may be mounted on this one. Keeping the size raises IN_MODIFY.
    if (dev === device) fs.ftruncateSync(fd, size)
  } else if (call === 'symlink') fs.symlinkSync('.', path)
  else if (call === 'rename') {
    fs.renameSync(path, to)
    // Replace the phantom in the kernel's cache with the real entry.
    fs.lstatSync(to)
  } else fs[call + 'Sync'](path)
}
require('node:readline').createInterface({ input: process.stdin }).on('line', (line) => {
  const fds = []
  let result = ''
  try {
    run(JSON.parse(line), (path, flags) => fds[fds.push(fs.openSync(path, flags | O_NOFOLLOW)) - 1])
  } catch (error) {
    result = error.code
  }
  for (const fd of fds) fs.closeSync(fd)
  console.log(result)
})
process.title = '${PROCESS_NAME}'
console.log('')`

/** A name in a folder. */
export interface NameInFolder {
  folder: Inode
  name: string
}

/** A system call that the actor makes. */
export interface ActorJob {
  call: 'create' | 'mkdir' | 'symlink' | 'open' | 'unlink' | 'rmdir' | 'rename'
  /** The place of the entry. For `rename`, its old and its new place. */
  places: NameInFolder[]
  kind: EntryMetadata['kind']
  /** The real entry, which the calls that create or open one return. */
  inode?: Inode
}

interface RunningJob extends ActorJob {
  tree: Tree
  phantom: number
  /** The indexes of the places for which the kernel has been given the state before the change. */
  staged: Set<number>
  isDone: boolean
}

interface ActorProcess {
  child: ChildProcessByStdio<Writable, Readable, null>
  lines: AsyncIterator<string>
}

/** Runs the actor, and wraps the file system to answer the actor's requests in its place. */
export class InotifyActor {
  readonly #root: string
  readonly #system: Pick<FileSystem, 'answer'>
  /** The actors that were running when this server started. */
  readonly #earlier = new Set(processIds().filter(isActor))
  /** The actors of this server, until they have exited. */
  readonly #own = new Set<number>()
  // Like handles, phantoms must differ from those of an earlier server.
  #nextPhantom = FIRST_PHANTOM + firstHandle()
  /** The entry by which the actor recognizes a folder. */
  readonly #probe = { name: randomUUID(), ino: randomInt(2 ** 47), node: this.#nextPhantom++ }
  #process: ActorProcess | undefined
  #idle: NodeJS.Timeout | undefined
  #job: RunningJob | undefined

  /** @param root the mount point, without symlinks */
  constructor(root: string, system: Pick<FileSystem, 'answer'>) {
    this.#root = root
    this.#system = system
  }

  /**
   * Has the actor make one call. Jobs must not overlap.
   * @returns the call's error code, EXDEV if the folder is not at its path, or '' for success
   */
  async run(tree: Tree, job: ActorJob): Promise<string> {
    clearTimeout(this.#idle)
    try {
      const { child, lines } = this.#process ?? (await this.#start())
      const places = job.places.map(({ folder, name }) => {
        return { folders: tree.inodes.namesOf(folder), name }
      })
      if (places.some(({ folders }) => folders === undefined)) return 'ENOENT'
      this.#job = { ...job, tree, phantom: this.#nextPhantom++, staged: new Set(), isDone: false }
      const line = { call: job.call, root: this.#root, places, probe: this.#probe }
      child.stdin.write(`${JSON.stringify(line)}\n`)
      const { done, value } = await lines.next()
      if (!done) return value
      this.#stop()
      throw new DpsError('UNAVAILABLE', 'the process that raises inotify events has exited')
    } finally {
      this.#job = undefined
      this.#idle = setTimeout(() => this.#stop(), IDLE_MS).unref()
    }
  }

  async #start(): Promise<ActorProcess> {
    const child = spawn(process.execPath, [...asNodeFlags(), '-e', SOURCE], {
      stdio: ['pipe', 'pipe', 'ignore'],
    })
    // A failure also ends the output, and is handled there.
    for (const emitter of [child, child.stdin]) emitter.on('error', () => {})
    const { pid = 0 } = child
    if (pid > 0) this.#own.add(pid)
    child.once('exit', () => this.#own.delete(pid))
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    await lines.next()
    if (!isActor(pid)) {
      child.stdin.end()
      throw new DpsError('UNAVAILABLE', 'the process that raises inotify events did not start')
    }
    this.#process = { child, lines }
    return this.#process
  }

  #stop(): void {
    this.#process?.child.stdin.end()
    this.#process = undefined
  }

  /** Checks whether a request comes from an actor, in which case it must go to {@link answer}. */
  hasSent(request: FuseRequest): boolean {
    // The kernel sends this request on its own behalf.
    if (request.operation === 'release') return request.handle === NO_HANDLE
    const { pid } = request
    // The ID of an earlier actor may have been reused.
    if (this.#earlier.has(pid) && !isActor(pid)) this.#earlier.delete(pid)
    return this.#own.has(pid) || this.#earlier.has(pid)
  }

  /** Answers a request of an actor, without changing anything. */
  answer(request: FuseRequest): ReturnType<FileSystem['answer']> {
    const job = request.pid === this.#process?.child.pid ? this.#job : undefined
    switch (request.operation) {
      case 'lookup':
        return (job && this.#lookUp(job, request)) ?? this.#system.answer(request)
      case 'getattr':
      case 'setattr':
        if (request.node < FIRST_PHANTOM) {
          return this.#system.answer({ ...request, operation: 'getattr' })
        }
        if (job === undefined) throw new ErrnoError('ESTALE')
        return [encodeAttributes(this.#attributesOf(job, request.node), 0)]
      case 'flush':
      case 'release':
        return []
      case 'getxattr':
        throw new ErrnoError('ENODATA')
      default:
        if (job?.call !== request.operation) throw new ErrnoError('EPERM')
        return pretend(job)
    }
  }

  /** Answers with the state before the change, or returns undefined if the real one will do. */
  #lookUp(job: RunningJob, { node, name }: { node: number; name: string }): ReplyParts {
    const found = (node: number) => [
      encodeEntry({ node, attributes: this.#attributesOf(job, node), ttlMs: 0 }),
    ]
    const probe = this.#probe
    if (name.startsWith(probe.name)) {
      const place = job.places[Number(name.slice(probe.name.length))]
      if (place?.folder.node !== node) throw new ErrnoError('ENOENT')
      return found(probe.node)
    }
    const at = job.places.findIndex((place) => place.folder.node === node && place.name === name)
    if (at === -1 || job.isDone || job.call === 'open') return undefined
    job.staged.add(at)
    if (at > 0 || job.inode !== undefined) throw new ErrnoError('ENOENT')
    return found(job.phantom)
  }

  #attributesOf(job: ActorJob, node: number) {
    const kind = node === this.#probe.node ? 'file' : job.kind
    const owner = { uid: process.getuid!(), gid: process.getgid!() }
    const times = { atimeNs: 0n, mtimeNs: 0n, ctimeNs: 0n }
    const mode = modeOf({ kind, mode: 0o700 })
    return { ino: this.#probe.ino, size: 0, links: 1, mode, ...owner, ...times }
  }
}

/** Returns the reply that the job's call would have got when it made the change. */
function pretend(job: RunningJob): ReplyParts {
  const { call, places, inode, tree } = job
  const opened = encodeOpened(NO_HANDLE, OPEN.keepCache)
  if (call === 'open') return [opened]
  // The kernel has used a real entry from its cache, and would mark that one as deleted. This error
  // makes it look the names up again.
  if (job.staged.size < places.length) throw new ErrnoError('ESTALE')
  job.isDone = true
  if (inode === undefined) return []
  // The reply's attributes could overtake those of a local write.
  if (inode.edited !== undefined || inode.parent !== places[0]!.folder) {
    throw new ErrnoError('ENOENT')
  }
  inode.lookups++
  const entry = encodeEntry({ ...tree.entryAnswer(inode), ttlMs: 0 })
  return call === 'create' ? [entry, opened] : [entry]
}

/** Checks whether a process is an actor. Throws if that can't be determined. */
function isActor(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8') === `${PROCESS_NAME}\n`
  } catch (error) {
    // The process has exited, or belongs to another user.
    const { code = '' } = error as NodeJS.ErrnoException
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes(code)) return false
    throw error
  }
}
