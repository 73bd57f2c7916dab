/**
 * A machine that runs the real engine on a disk in memory, and can crash at any call of the disk,
 * database or cluster.
 */
import { DpsError } from '../../../src/base/index.js'
import {
  type Halt,
  type MassChange,
  type PassReport,
  type PlannedStep,
  type RecordStore,
  type RemoteChange,
  type SyncAnswer,
  type SyncDisk,
  SyncEngine,
  type TrashReceipt,
} from '../../../src/sync/engine/index.js'
import { type MemoryCluster, remoteOf } from './cluster.js'
import { type DiskKind, type DiskNode, type DiskWorld, errno, MemoryDisk } from './disk.js'
import { isAtOrBelow } from './paths.js'
import {
  IGNORE_FILE,
  isForbidden,
  isIgnored,
  isJunkFile,
  isUnselected,
  type PairSettings,
} from './settings.js'
import type { Users } from './user.js'

export interface DeviceWorld extends DiskWorld {
  cluster: MemoryCluster
  users: Users
  newId(): string
  /** Like `pause`, but it always waits, and after an abort for ever. */
  later(signal: AbortSignal): Promise<void>
  log?: ((text: string) => void) | undefined
  count(what: string): void
  fail(check: string, message: string): void
}

const STATE_FOLDER = '.dps-sync'

export class Device {
  readonly name: string
  readonly disk: MemoryDisk
  readonly records = new Map<string, string>()
  /** They take effect at the next restart. */
  settings: PairSettings
  hasUser = true
  /** Whether it has lost its bases, and has kept the files of both sides since. */
  hasMerged = false
  /** Whether it may have changed files since it last saved its database. */
  hasUnsaved = false
  /** Whether it ever had a `.dpsignore`. */
  hasIgnored = false
  /** Contents that were ignored here ever since they were saved. */
  readonly ignored = new Set<string>()
  /**
   * Contents that were ignored until sync changed something. They are not uploaded before the user
   * acts or answers.
   */
  readonly exposed = new Set<string>()
  /**
   * Contents whose local copy went because the cluster had them at a path that this pair leaves
   * out, or by a restore.
   */
  readonly evicted = new Set<string>()
  /**
   * The files of the last mass change that it asked about, with their contents. They stay until
   * somebody answers.
   */
  asked: { question: MassChange; contents: Map<object, string> } | undefined
  isOnline = true
  /** False: the watcher loses its events. */
  getsHints = true
  /** The process ends after this many further calls. */
  crash: { calls: number; isPowerCut: boolean } | undefined
  answer: SyncAnswer | undefined
  running: Promise<void> | undefined
  /** Of the last pass. Undefined if it has failed. */
  report: PassReport | undefined
  /** Of the last dry run. */
  steps: PlannedStep[] = []
  backup: { records: Map<string, string>; entries: [string, DiskNode][] } | undefined
  #isDryRun = false
  #receipts: TrashReceipt[] = []
  /** The folder of the pair, also while its disk is unplugged. */
  readonly #root: DiskNode
  readonly #world: DeviceWorld
  #process!: { engine: SyncEngine; store: RecordStore; isAlive: boolean }

  constructor(world: DeviceWorld, name: string, kind: DiskKind, settings: PairSettings) {
    this.settings = settings
    this.#world = world
    this.name = name
    this.disk = new MemoryDisk(world, kind)
    this.#root = this.disk.root
    this.disk.mkdir('.dps-sync', 0o700)
    this.disk.create('.dps-sync/marker', this.disk.newNode('file', name, 0o644))
    this.disk.commit()
    this.disk.onChange = (folder) => {
      const path = this.disk.watched.get(folder)
      if (path !== undefined && this.getsHints) this.#process.engine.hint(path)
    }
    this.#start()
  }

  get patterns(): string | undefined {
    return this.disk.find(IGNORE_FILE)?.data
  }

  /** Call it after each change of the disk. @param saved the contents that this change has made */
  noteIgnored(saved: readonly string[] = []): void {
    const { patterns, ignored } = this
    this.hasIgnored ||= patterns !== undefined
    if (ignored.size === 0 && (!patterns || saved.length === 0)) return
    for (const content of saved) ignored.add(content)
    for (const [path, { data }] of this.disk.entries())
      if (!isIgnored(patterns, path, false)) ignored.delete(data)
  }

  restart(isPowerCut: boolean): void {
    this.#world.log?.(`${this.name} ${isPowerCut ? 'loses its power' : 'crashes'}`)
    this.#world.count(isPowerCut ? 'power cuts' : 'crashes')
    // A download without a saved base is a local file like any other. It stays if the cluster moves
    // or removes its own.
    this.hasMerged ||= this.hasUnsaved
    this.#process.isAlive = false
    this.crash = this.running = this.report = undefined
    if (isPowerCut) this.disk.losePower((data) => this.#tear(data))
    this.noteIgnored()
    this.disk.watched.clear()
    this.#start()
  }

  /**
   * Tears only contents that the cluster has acknowledged. No sync could tell another torn write
   * from an edit.
   */
  #tear(data: string): string {
    const { cluster, users } = this.#world
    return cluster.stored.has(data) && users.wanted.has(data) ? data.slice(0, -1) : data
  }

  backUp(): void {
    this.backup = structuredClone({ records: this.records, entries: this.disk.entries(true) })
  }

  restoreDatabase(): void {
    this.restart(false)
    this.hasMerged = true
    this.asked = undefined
    this.records.clear()
    for (const [key, value] of this.backup!.records) this.records.set(key, value)
  }

  /** Like `rsync --archive --delete`, which leaves the unchanged marker alone. */
  restoreFolder(): void {
    const { disk } = this
    const { users, cluster } = this.#world
    this.restart(false)
    this.hasMerged = true
    this.asked = undefined
    const shared = new Set(cluster.entries().map(([, { data }]) => data))
    for (const [, { data }] of disk.entries()) {
      if (shared.has(data)) this.evicted.add(data)
      else users.wanted.delete(data)
    }
    const isRestored = ([path]: [string, DiskNode]) => !isAtOrBelow(`${STATE_FOLDER}/marker`, path)
    for (const [path] of disk.entries(true).filter(isRestored).reverse()) disk.removeAll(path)
    for (const [path, { kind, data, mode, mtimeMs }] of this.backup!.entries.filter(isRestored))
      disk.create(path, { ...disk.newNode(kind, data, mode), mtimeMs })
    disk.commit()
    this.noteIgnored()
  }

  #start(): void {
    const world = this.#world
    const step = () => {
      if (process.isAlive && this.crash && this.crash.calls-- <= 0)
        this.restart(this.crash.isPowerCut)
      if (!process.isAlive) throw new Crash()
    }
    const wait = async () => {
      await world.pause()
      step()
    }
    const { records } = this
    const store: RecordStore = {
      get: async (key) => records.get(key),
      records: () => onePage(records),
      write: async (changes) => {
        const all = [...changes]
        await wait()
        if (this.#isDryRun) world.fail('dry-run', `${this.name} writes to its database`)
        if (this.disk.isFull) throw errno('ENOSPC')
        for (const [key, value] of all) {
          if (value === undefined) records.delete(key)
          else records.set(key, value)
        }
      },
      clear: async () => {
        step()
        records.clear()
      },
    }
    const remote = remoteOf(
      world.cluster,
      async () => {
        await wait()
        if (!this.isOnline)
          throw new DpsError('UNAVAILABLE', 'offline', { reason: 'NODE_UNREACHABLE' })
      },
      (change) => this.#checkRemoteChange(change),
    )
    const { direction, keepsRemoved, only, except } = this.settings
    const engine = new SyncEngine(
      {
        disk: this.#diskWith(step),
        remote,
        trash: {
          addReceipt: (receipt) => this.#checkReceipts([...this.#receipts, receipt]),
          freeUpSpace: async () => this.#checkReceipts(this.#receipts),
        },
        clock: { now: world.now, monotonicMs: world.now },
        newId: world.newId,
      },
      {
        pairId: this.name,
        device: this.name,
        direction,
        keepsRemoved,
        asks: true,
        only,
        except,
      },
    )
    const process = { engine, store, isAlive: true }
    this.#process = process
  }

  /** The disk as the engine sees it. @param step is called before each call. It may throw */
  #diskWith(step: () => void): SyncDisk {
    const { disk } = this
    const reading = () => {
      step()
      return disk
    }
    const changing = (path: string, to = path) => {
      step()
      this.#checkLocalChange(path, to)
      return disk
    }
    return {
      stat: (path) => reading().stat(path),
      names: (path) => reading().names(path),
      readLink: (path) => reading().readLink(path),
      open: (path) => reading().open(path),
      syncFolder: (path) => reading().syncFolder(path),
      freeBytes: () => reading().freeBytes(),
      openFiles: () => disk.openFiles(),
      layout: () => disk.layout(),
      mountPoints: () => disk.mountPoints(),
      watch: (path) => reading().watch(path),
      nameProblem: (name) => (name === this.settings.forbidden ? 'it is reserved' : undefined),
      write: (path, pieces, attributes) => changing(path).write(path, pieces, attributes),
      setAttributes: (path, attributes) => changing(path).setAttributes(path, attributes),
      mkdir: (path, mode) => changing(path).mkdir(path, mode),
      symlink: (target, path) => changing(path).symlink(target, path),
      link: (from, to) => changing(to).link(from, to),
      rmdir: (path) => changing(path).rmdir(path),
      rename: (from, to) => {
        if (isAtOrBelow(to, STATE_FOLDER)) this.#checkAsked('local', from)
        changing(from, to).rename(from, to)
        if (isAtOrBelow(to, STATE_FOLDER)) this.#noteTrashed(disk.find(to)!.data)
        const before = [...this.ignored]
        this.noteIgnored()
        for (const content of before) if (!this.ignored.has(content)) this.exposed.add(content)
      },
      unlink: (path) => {
        if (!isAtOrBelow(path, STATE_FOLDER)) this.evicted.add(disk.find(path)?.data ?? '')
        changing(path).unlink(path)
      },
    }
  }

  /** Even after a restore, a receipt whose position is in the past allows deleting its file. */
  #checkReceipts(receipts: TrashReceipt[]): void {
    const { cluster } = this.#world
    this.#receipts = receipts
    for (const { path, content, position } of receipts) {
      if (cluster.isInPast(position) && !cluster.state.written.has(content))
        this.#world.fail('receipt', `${this.name} may delete ${path}, which the cluster never had`)
    }
  }

  #noteTrashed(content: string): void {
    const isLeftOut = (path: string) =>
      isIgnored(this.patterns, path, false) || isUnselected(this.settings, path, false)
    const entries = this.#world.cluster.entries()
    if (entries.some(([path, { data }]) => data === content && isLeftOut(path)))
      this.evicted.add(content)
  }

  #checkLocalChange(path: string, to: string): void {
    if (isAtOrBelow(path, STATE_FOLDER) && isAtOrBelow(to, STATE_FOLDER)) return
    const fail = (check: string) => this.#world.fail(check, `${this.name} changes ${path} ${to}`)
    if (this.#isDryRun) fail('dry-run')
    if (this.settings.direction === 'upload-only') fail('one-way')
    if (isForbidden(this.settings, to)) fail('left-alone')
    if (isAtOrBelow(to, STATE_FOLDER) && this.ignored.has(this.disk.find(path)?.data ?? ''))
      fail('left-alone')
  }

  #checkRemoteChange({ kind, path, version, data, target }: RemoteChange): void {
    const fail = (check: string) => this.#world.fail(check, `${this.name} sends ${kind} ${path}`)
    if (this.#isDryRun) fail('dry-run')
    if (this.settings.direction === 'download-only') fail('one-way')
    if (isJunkFile(path)) fail('left-alone')
    if (kind === 'remove' && this.#stillHas(path, version)) fail('left-alone')
    if (
      ['remove', 'file', 'symlink'].includes(kind) &&
      this.#world.cluster.find(path)?.version === version
    )
      this.#checkAsked('remote', path)
    const content = target ?? Buffer.from(data ?? []).toString()
    if (this.ignored.has(content) || this.exposed.has(content)) fail('left-alone')
  }

  #noteQuestion(halt: Halt | undefined): void {
    this.asked = undefined
    if (halt?.cause !== 'mass-change') return
    const side = halt.side === 'local' ? this.disk : this.#world.cluster
    const nodes = halt.places.flatMap(({ path }) => side.find(path) ?? [])
    this.asked = { question: halt, contents: new Map(nodes.map((node) => [node, node.data])) }
  }

  /** Call it before sync removes or replaces this path. */
  #checkAsked(side: MassChange['side'], path: string): void {
    if (this.asked?.question.side !== side) return
    const entries = (side === 'local' ? this.disk : this.#world.cluster).entries()
    for (const [each, node] of entries) {
      if (!isAtOrBelow(each, path) || this.asked.contents.get(node) !== node.data) continue
      // In a conflict, a copy may have its bytes already.
      if (!entries.some(([, other]) => other !== node && other.data === node.data))
        this.#world.fail('asked', `${this.name} gives up ${side} ${each} without an answer`)
    }
  }

  /**
   * Whether this version of a remote entry has a file that no user has touched, and that is at the
   * same path here.
   */
  #stillHas(path: string, version: number): boolean {
    const { cluster, users } = this.#world
    if (cluster.find(path)?.version !== version) return false
    return cluster.entries().some(([each, { data }]) => {
      const isUntouched = users.wanted.has(data) && !users.moved.has(data)
      return (
        isUntouched && isAtOrBelow(each, path) && this.disk.find(each, this.#root)?.data === data
      )
    })
  }

  /** Begins a pass. */
  sync(isFull: boolean, isDryRun = false): void {
    this.#isDryRun = isDryRun
    if (isDryRun) this.steps = []
    else this.hasUnsaved = true
    const world = this.#world
    const process = this.#process
    world.log?.(`${this.name} begins a ${isDryRun ? 'dry run' : 'pass'}`)
    const onStep = (step: PlannedStep) => {
      const { action, side, path, to } = step
      if (isDryRun) this.steps.push(step)
      else world.count(`${action} ${side}`)
      if (action === 'remove' && this.settings.keepsRemoved)
        world.fail('one-way', `${this.name} removes ${path}`)
      world.log?.(`    ${this.name}: ${action} ${side} ${path} ${to ?? ''}`)
    }
    const end = (report: PassReport | undefined, error?: unknown) => {
      if (!process.isAlive) return
      world.log?.(`${this.name} ends its pass: ${report ? JSON.stringify(report) : error}`)
      if (report === undefined && (error as { code?: string }).code === undefined)
        world.fail('asserts', String((error as Error).stack))
      this.running = undefined
      this.report = report
      if (report && !isDryRun) this.#noteQuestion(report.halt)
      if (report && !report.halt && !isDryRun) this.hasUnsaved = false
    }
    // It comes at any moment, so that scans and rounds run beside large transfers.
    const nextRescan = async ({ signal }: { signal: AbortSignal }) => {
      await world.later(signal)
      signal.throwIfAborted()
      world.log?.(`    ${this.name} looks again`)
      world.count('looks within a pass')
      return { isFull: false, answer: this.answer }
    }
    const running = process.engine
      .pass(process.store, { isFull, isDryRun, answer: this.answer, onStep, nextRescan })
      .then(end, (error) => end(undefined, error))
    if (process.isAlive) this.running = running
  }
}

async function* onePage(records: Map<string, string>): AsyncGenerator<[string, string][]> {
  yield [...records]
}

/** Without a `code`, so that the engine doesn't take it for the failure of one file. */
class Crash extends Error {}
