/**
 * Decides which changes from the feed are announced to inotify watchers, and when.
 *
 * A watch keeps its folder in the kernel's cache, so changes in folders without an inode are
 * skipped. The others are merged by name, and announced at a limited rate. Folders take turns, so
 * that an import doesn't delay the changes elsewhere.
 */
import type { EntryChange } from '../../api-protocol/index.js'
import { DpsError, delay, toDpsError } from '../../base/index.js'
import { errnoOf } from '../errors.js'
import { folderLoader } from '../folder-listing.js'
import { type EntryMetadata, type Inode, isRemoved } from '../inodes.js'
import { HISTORY_NAME, type Tree } from '../tree.js'
import type { ActorJob, InotifyActor, NameInFolder } from './actor.js'
import { OwnChanges } from './own-changes.js'

const ROUND_MS = 250
/** Maximum number of names per round. A new file raises four events, and Linux queues 16,384. */
const ROUND_NAMES = 50
/** Number of waiting names above which their folders are listed later instead. */
const WAITING_MAX = 50_000
/** Number of waiting names above which removals are dropped. A listing can't find them later. */
const REMOVALS_MAX = 4 * WAITING_MAX
const PAGE_ENTRIES = 1000
/** Maximum number of pages that are listed per round. */
const ROUND_PAGES = 10

const CREATING = { file: 'create', directory: 'mkdir', symlink: 'symlink' } as const
/** The errors of calls that raced with a later change, which is announced in its turn. */
const OVERTAKEN = new Set(['', 'ENOENT', 'EEXIST', 'ESTALE', 'ENOTDIR', 'EISDIR', 'ELOOP'])

/** What has happened to a name since it was last announced. */
interface News {
  /** The kind of the entry that watchers know by this name, or undefined if the name is new. */
  was: EntryMetadata['kind'] | undefined
  /** Whether that entry is gone. Another one may have taken its name. */
  isGone: boolean
  /** The old and the new place of a moved entry. Both have this until they change again. */
  move?: [NameInFolder, NameInFolder]
}

/** A folder whose changes after the version `since` must be found by listing it. */
interface Scan {
  since: number
  after: string
  /** The cached entries that the listing hasn't returned so far. */
  unseen?: Map<string, Inode>
}

/** Turns the changes that others make into inotify events. */
export class ChangeAnnouncer {
  readonly own: OwnChanges
  readonly #tree: Tree
  readonly #actor: Pick<InotifyActor, 'run'>
  readonly #onFailure: (error: unknown) => void
  readonly #waiting = new Map<Inode, Map<string, News>>()
  #waitingCount = 0
  readonly #scans = new Map<Inode, Scan>()
  readonly #reported = new Set<string>()
  #isRunning = false

  /** @param onFailure called once for each reason why changes could not be announced */
  constructor(tree: Tree, actor: Pick<InotifyActor, 'run'>, onFailure: (error: unknown) => void) {
    this.own = new OwnChanges(tree)
    this.#tree = tree
    this.#actor = actor
    this.#onFailure = onFailure
  }

  /** Queues a change. Must be called before the change is applied to the inode table. */
  changed({ kind, path, from, version }: EntryChange): void {
    const place = this.#placeOf(path)
    const source = kind === 'moved' ? this.#placeOf(from) : undefined
    if (kind === 'removed') {
      if (place !== undefined) this.#removed(place)
      return
    }
    const isPlain = source !== undefined && this.#newsOf(source) === undefined
    const left = source && this.#removed(source)
    if (place === undefined || this.own.hasModified(place, version)) return
    // This mount has made the move, and has renamed the entry again since.
    if (source !== undefined && left === undefined) return
    const isFirst = this.#newsOf(place) === undefined
    const news = this.#appeared(place, kind !== 'changed', version)
    if (isPlain && isFirst && left && news) {
      news.move = [source, place]
      left.move = news.move
    }
  }

  /** Schedules a search for the changes after `version`, which the feed could not report. */
  missed(version: number): void {
    for (const inode of this.#tree.inodes.values()) {
      if (inode.facts.kind === 'directory' && inode.height === 0) this.#scanLater(inode, version)
    }
  }

  #placeOf(path: string): NameInFolder | undefined {
    const names = this.#tree.namesBelow(path)
    const name = names?.pop()
    const folder = names && this.#tree.inodes.find(names)
    return folder && name !== undefined ? { folder, name } : undefined
  }

  #removed(place: NameInFolder): News | undefined {
    const earlier = this.#take(place)
    if (this.own.takeRemoval(place)) return undefined
    const was = earlier?.was ?? this.#cached(place)?.facts.kind ?? 'file'
    const news = { was, isGone: true }
    if (!this.#isFull(place.folder, REMOVALS_MAX)) return this.#put(place, news)
    this.#report('too many entries were removed at once')
    return news
  }

  /** Each folder may always queue one round, so that a backlog elsewhere doesn't hold it up. */
  #isFull(folder: Inode, limit: number): boolean {
    return this.#waitingCount >= limit && (this.#waiting.get(folder)?.size ?? 0) >= ROUND_NAMES
  }

  #appeared(place: NameInFolder, isNew: boolean, version: number): News | undefined {
    const earlier = this.#newsOf(place)
    if (earlier !== undefined) return this.#put(place, { was: earlier.was, isGone: earlier.isGone })
    if (this.#isFull(place.folder, WAITING_MAX))
      return void this.#scanLater(place.folder, version - 1)
    const was = isNew ? undefined : (this.#cached(place)?.facts.kind ?? 'file')
    return this.#put(place, { was, isGone: false })
  }

  #cached({ folder, name }: NameInFolder): Inode | undefined {
    return this.#tree.inodes.child(folder, name)
  }

  #newsOf({ folder, name }: NameInFolder): News | undefined {
    return this.#waiting.get(folder)?.get(name)
  }

  #put({ folder, name }: NameInFolder, news: News): News {
    const names = this.#waiting.get(folder) ?? new Map<string, News>()
    if (!names.has(name)) this.#waitingCount++
    this.#waiting.set(folder, names.set(name, news))
    void this.#run()
    return news
  }

  #take({ folder, name }: NameInFolder): News | undefined {
    const names = this.#waiting.get(folder)
    const news = names?.get(name)
    if (names?.delete(name)) this.#waitingCount--
    if (names?.size === 0) this.#waiting.delete(folder)
    return news
  }

  #scanLater(folder: Inode, version: number): void {
    const since = Math.min(version, this.#scans.get(folder)?.since ?? version)
    this.#scans.set(folder, { since, after: '' })
    void this.#run()
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return
    this.#isRunning = true
    const { signal } = this.#tree.link
    while (!signal.aborted) {
      await delay(ROUND_MS, { signal }).catch(() => {})
      if (this.#waiting.size + this.#scans.size === 0) break
      try {
        for (let i = 0; i < ROUND_PAGES; i++) await this.#scanNext()
        for (let i = 0; i < ROUND_NAMES; i++) await this.#announceNext()
      } catch (error) {
        if (!signal.aborted) this.#report(toDpsError(error).message)
      }
    }
    this.#isRunning = false
  }

  /** Checks whether the kernel may still have a watch on a folder. */
  #isWatchable(folder: Inode): boolean {
    const { inodes } = this.#tree
    const isHistory = folder.parent === inodes.root && folder.name === HISTORY_NAME
    return inodes.get(folder.node) === folder && !isRemoved(folder) && !isHistory
  }

  async #scanNext(): Promise<void> {
    const [[folder, scan] = []] = this.#scans
    if (folder === undefined || scan === undefined) return
    if (this.#waitingCount + PAGE_ENTRIES > WAITING_MAX) return
    if (!this.#isWatchable(folder)) return void this.#scans.delete(folder)
    scan.unseen ??= new Map([...(folder.children ?? [])].filter(([, { edited }]) => !edited))
    const page = await folderLoader(this.#tree, folder)(scan.after, PAGE_ENTRIES).catch((error) => {
      if (isTransient(error)) throw error
      return undefined
    })
    if (this.#scans.get(folder) !== scan) return
    for (const { name, facts } of page ?? []) {
      const place = { folder, name }
      const isNew = !scan.unseen.delete(name)
      if (facts.version <= scan.since || this.own.hasModified(place, facts.version)) continue
      this.#appeared(place, isNew, facts.version)
    }
    if (page?.length === PAGE_ENTRIES) {
      scan.after = page.at(-1)!.name
      return
    }
    this.#scans.delete(folder)
    for (const [name, inode] of page === undefined ? [] : scan.unseen) {
      const place = { folder, name }
      if (name !== HISTORY_NAME && this.#cached(place) === inode) this.#removed(place)
    }
  }

  async #announceNext(): Promise<void> {
    const [[folder, names] = []] = this.#waiting
    if (folder === undefined || names === undefined) return
    this.#waiting.delete(folder)
    this.#waiting.set(folder, names)
    const [name] = names.keys()
    const place = { folder, name: name! }
    const news = this.#take(place)!
    if (!this.#isWatchable(folder)) return
    try {
      if (!(await this.#announceMove(news))) await this.#announce(place, news)
    } catch (error) {
      if (isTransient(error) && !this.#newsOf(place)) this.#put(place, news)
      throw error
    }
  }

  /** Announces both places of a move at once. Returns false if they must be announced singly. */
  async #announceMove({ move }: News): Promise<boolean> {
    const other = move?.find((place) => this.#newsOf(place)?.move === move)
    if (move === undefined || other === undefined) return false
    const isMoved = await this.#withEntry(move[1], async ({ facts: { kind }, edited }) => {
      if (edited !== undefined) return false
      return (await this.#call({ call: 'rename', places: move, kind })) === ''
    })
    if (isMoved && this.#newsOf(other)?.move === move) this.#take(other)
    return isMoved === true
  }

  async #announce(place: NameInFolder, { was, isGone }: News): Promise<void> {
    const places = [place]
    const remove = async () => {
      if (was === undefined) return
      await this.#call({ call: was === 'directory' ? 'rmdir' : 'unlink', places, kind: was })
    }
    const exists = await this.#withEntry(place, async (inode) => {
      const { kind } = inode.facts
      // A local program is writing the file, which raises its own events.
      if (inode.edited !== undefined) return true
      this.own.forgetRemovals(place)
      const isSame = !isGone && was === kind
      if (isSame && kind === 'directory') return true
      const open = () => this.#call({ call: 'open', places, kind, inode }, 'EACCES')
      // A user who can't write to the file may still be able to replace it.
      if (isSame && kind === 'file' && (await open()) !== 'EACCES') return true
      if (isGone || was !== kind) await remove()
      await this.#call({ call: CREATING[kind], places, kind, inode })
      return true
    })
    if (!exists && isGone) await remove()
  }

  /** Runs `work` with the current entry at a place. Returns undefined if there is none. */
  async #withEntry<T>(
    place: NameInFolder,
    work: (inode: Inode) => Promise<T>,
  ): Promise<T | undefined> {
    const tree = this.#tree
    const cached = this.#cached(place)
    const inode = cached?.edited
      ? cached
      : await tree.load(place.folder, place.name).catch((error) => {
          if (errnoOf(error) !== 'ENOENT') throw error
        })
    if (!inode) return undefined
    inode.lookups++
    try {
      return await work(inode)
    } finally {
      tree.inodes.forget(inode.node, 1)
    }
  }

  async #call(job: ActorJob, expected = ''): Promise<string> {
    const code = await this.#actor.run(this.#tree, job)
    if (code === 'EXDEV') this.#report('their folder is no longer visible at the mount point')
    else if (!OVERTAKEN.has(code) && code !== expected)
      this.#report(`${job.call} failed with ${code}`)
    return code
  }

  #report(reason: string): void {
    // The reasons may contain paths, so there is no other bound on their number.
    if (this.#reported.has(reason) || this.#reported.size >= 100) return
    this.#reported.add(reason)
    this.#onFailure(new DpsError('UNAVAILABLE', `inotify watchers may miss changes: ${reason}`))
  }
}

function isTransient(error: unknown): boolean {
  const { code } = toDpsError(error)
  return code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED'
}
