/**
 * Opens the disks of a node, and notices when one of them fails, is emptied, isn't mounted, or works again.
 *
 * The node goes on with the other disks. If a disk stays away, its chunks count as lost, and the files that this node
 * must have are completed from other nodes.
 */
import { stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import {
  type AbortOptions,
  assert,
  DiskFullError,
  DpsError,
  fileSystemSpace,
  humanBytes,
  type ListedDisk,
  PacedWorker,
  type Part,
  SerialQueue,
  shellWord,
  systemRandom,
  systemTime,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import { cidOf, formatCid } from '../../content/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { SharedSequence } from '../chunks/chunk-log.js'
import type { ChunkInfo, Damage } from '../chunks/chunk-store.js'
import { LevelChunkStore } from '../chunks/level-chunk-store.js'
import { isReadOnly, ReadOnlyError } from '../chunks/read-only.js'
import { storeMetrics } from '../chunks/store-metrics.js'
import type { VolumeSizes } from '../chunks/volumes.js'
import type { DataDirPaths } from '../disk/data-dir.js'
import {
  checkDiskFormat,
  DiskList,
  type DiskMarker,
  diskIdOf,
  eraseDisk,
  isOwn,
  lostMarkerError,
  markDisk,
  markerFileOf,
  readMarker,
} from '../disk/disk-list.js'
import { makeRoom, unknownSizeError } from '../disk/disk-space.js'
import { type ProbeResult, probeFileSystem } from '../disk/file-system-probe.js'
import { DISK } from '../disk/missing-files.js'
import { PoolGuard } from '../disk/pool-guard.js'
import { makePrivate } from '../disk/private-folder.js'
import { StallWatch } from '../disk/stall-watch.js'
import { DriveSensors, type DriveState } from './drive-sensors.js'
import { JoinedChunkStore, type JoinedDisk } from './joined-chunk-store.js'

export interface DisksComponents {
  log: Log
  metrics?: Metrics
  onDamage?(damage: Damage): void
}

export interface DisksInit {
  paths: Pick<DataDirPaths, 'root' | 'disk' | 'disks'>
  /** The node's peer id, for the hint that recreates a lost marker. */
  peerId?: string
  /** Largest total size of the chunks in the data directory; 0: limited only by the disk. */
  capacityBytes: number
  /** Undefined: by the size of each disk. */
  reserveBytes: number | undefined
  repair: boolean
  /** `start` opens the disks even if disks of their pools are missing. Later attempts to open them don't. */
  acceptsLoss?: boolean | undefined
  layout?: Partial<VolumeSizes> | undefined
  /** Bytes that go to one disk before another is chosen. @default 64 MiB */
  runBytes?: number
  /** A disk hangs if an operation takes this many milliseconds. @default 30_000 */
  hangAfterMs?: number
  /** Milliseconds between two checks of the disks. @default 5_000 */
  checkMs?: number
}

export interface DiskInfo extends DriveState {
  id: string
  path: string
  usedBytes: number
  freeBytes: number
  /** How much can still be stored. */
  leftBytes: number
  /** 0 if it is not known. */
  capacityBytes: number
  state: 'ok' | 'full' | 'failing' | 'missing' | 'retiring'
}

interface Opened extends JoinedDisk, ProbeResult {
  id: string
  store: LevelChunkStore
  pool: PoolGuard | undefined
  /** The value of `store.losses` that was last reported. */
  reportedLosses: number
  leave(): void
}

/** The result of a check of a disk. */
interface DiskCheck {
  /** The id in its marker. Undefined if it has none, or if a disk of its pool is missing. */
  id: string | undefined
}

interface Disk {
  listed: ListedDisk
  opened?: Opened | undefined
  /** The reason why the disk isn't open. */
  problem?: DpsError | undefined
  downSinceMs: number
  stalls: StallWatch
  /** Set while a check waits for the disk. */
  looking?: Promise<DiskCheck> | undefined
  /** The last warning about its marker, so that one which can't be repaired isn't logged at every check. */
  markerWarning?: string | undefined
  /** Set until the store of a broken disk is closed. That takes as long as the disk hangs. */
  closing?: Promise<void> | undefined
}

const CHECK_MS = 5_000
/** A disk may be mounted a little later than the node starts. */
const LOST_AFTER_MS = 60_000
/** A disk with less space than this is shown as full. */
const FULL_BYTES = 4 * 1024 * 1024
/** A pass copies, the next reads back. Further ones are for puts that were under way. */
const RETIRE_PASSES_MAX = 5
const AWAIT_RETIRE = 'wait until this list no longer shows it as retiring: dps-node disk ls'

/** The disks of a node, joined into one chunk store. */
export class Disks implements Part {
  readonly serviceId = 'store'
  /** The chunks on all disks. */
  readonly chunks: JoinedChunkStore
  readonly #components: DisksComponents
  readonly #init: DisksInit
  readonly #list: DiskList
  readonly #sequence: SharedSequence = { next: 1 }
  readonly #changing = new SerialQueue()
  readonly #watcher: PacedWorker
  #disks: Disk[] = []
  /** For the disk of the data directory, which has the metadata. */
  readonly #rootStalls: StallWatch
  readonly #sensors = new DriveSensors()
  /** How often a disk was closed because it had failed or vanished. */
  #closings = 0
  #onLost: () => Promise<void> = async () => {}

  constructor(components: DisksComponents, init: DisksInit) {
    this.#components = components
    this.#init = init
    const { root, disk, disks } = init.paths
    this.#list = new DiskList({ file: disks, root, own: disk })
    this.#rootStalls = new StallWatch({ path: root, hangAfterMs: init.hangAfterMs })
    this.chunks = new JoinedChunkStore(this.#sequence, systemRandom, init.runBytes)
    if (components.metrics !== undefined) storeMetrics(components.metrics, this.chunks)
    let sequence = 0
    const check = async () => {
      await this.#changing.run(() => this.#check())
      const hasTrouble = this.#disks.some(({ opened, looking }) => !opened || looking !== undefined)
      if (hasTrouble || sequence !== this.#sequence.next) this.#watcher.noteChange()
      sequence = this.#sequence.next
      return init.checkMs ?? CHECK_MS
    }
    const context = { ...systemTime, log: components.log }
    this.#watcher = new PacedWorker(context, check, { name: 'disk-check', slowsWhenIdle: true })
  }

  /** @throws the error of the first disk if none can be opened, FAILED_PRECONDITION if one has another format */
  async start(): Promise<void> {
    const repairList = await this.#list.load()
    for (const listed of this.#list.disks) await checkDiskFormat(this.#list.pathOf(listed))
    const warning = await repairList()
    if (warning !== undefined) this.#components.log.warn(warning)
    this.#disks = this.#list.disks.map((listed) => this.#diskOf(listed))
    this.chunks.hasSeveral = this.#disks.length > 1
    for (const disk of this.#disks) await this.#open(disk, this.#init.acceptsLoss)
    if (this.#disks.some(({ opened }) => opened !== undefined)) return
    throw this.#disks[0]?.problem ?? new DpsError('DATA_LOSS', 'the list of disks is empty')
  }

  async stop(): Promise<void> {
    await this.#watcher.stop()
    await this.#changing.close()
    for (const { opened, closing } of this.#disks) await (opened ? closeDisk(opened) : closing)
  }

  #diskOf(listed: ListedDisk): Disk {
    const path = this.#list.pathOf(listed)
    const stalls = new StallWatch({ path, hangAfterMs: this.#init.hangAfterMs })
    return { listed, downSinceMs: now(), stalls }
  }

  /**
   * Watches the disks from now on.
   *
   * @param onLost called when chunks were lost with a disk. It is called again until it succeeds
   */
  watch(onLost: () => Promise<void>): void {
    this.#onLost = onLost
    this.#watcher.start()
  }

  /**
   * Whether all losses were reported to `onLost`. False while a disk is away or was emptied, and the files on it don't
   * count as incomplete yet.
   */
  get areLossesReported(): boolean {
    return this.#disks.every(({ listed, opened }) =>
      opened === undefined
        ? listed.isLost === true
        : opened.id === listed.id && !hasNewDamage(opened),
    )
  }

  /** Why disks can't be used now. */
  problems(): DpsError[] {
    const found = this.#disks.flatMap(({ opened, problem, stalls }) => {
      return stalls.problem() ?? opened?.store.problem() ?? problem ?? []
    })
    // Mostly the data directory is on one of the disks.
    const isNamed = this.#disks.some(({ listed, stalls }) => isOwn(listed) && stalls.problem())
    const ofRoot = isNamed ? undefined : this.#rootStalls.problem()
    return ofRoot === undefined ? found : [ofRoot, ...found]
  }

  /** The limitations of the file systems of the disks that are open. */
  warnings(): DpsError[] {
    return this.#disks.flatMap((disk) =>
      [disk.opened?.exposure, this.#unknownSizeOf(disk)].filter((each) => each !== undefined),
    )
  }

  /** Set if the node only seems to be full, because the size of none of its open disks is known. */
  unknownSize(): DpsError | undefined {
    const errors = [...this.#openDisks().keys()].map((disk) => this.#unknownSizeOf(disk))
    return errors.includes(undefined) ? undefined : errors[0]
  }

  #unknownSizeOf({ listed, opened }: Disk): DpsError | undefined {
    if (!opened?.store.isUnmeasured) return undefined
    const path = this.#list.pathOf(listed)
    const hint = isOwn(listed)
      ? 'set the space that it may use: dps-node config set store.capacity SIZE'
      : `empty it: dps-node disk retire ${shellWord(path)}; then ${addWithCapacity(path)}`
    return unknownSizeError(path, hint)
  }

  /** The volumes that are damaged. Their disks work, and their chunks are fetched from other nodes. */
  damagedVolumes(): DpsError[] {
    return this.#disks.flatMap(({ opened }) => opened?.store.damagedVolumes() ?? [])
  }

  /** Whether a disk has a chunk that was found damaged. Another disk may have it again. */
  get hasQuarantined(): boolean {
    return this.#disks.some(({ opened }) => opened?.store.hasQuarantined)
  }

  /** The ids of the disks that have a damaged volume. */
  damagedIds(): string[] {
    return this.#disks.flatMap(({ opened }) =>
      opened?.store.damagedVolumes().length ? opened.id : [],
    )
  }

  /** Why bytes that should be erased are still on disks, or may be: nothing is erased on a disk that can't be used. */
  unerased(): DpsError[] {
    return this.#disks.flatMap(({ listed, opened, problem }) => {
      if (opened === undefined) return problem ?? new DpsError('UNAVAILABLE', 'a disk is not open')
      // A chunk that was read before its erasure may still be written to another disk.
      if (!opened.takesNew) {
        const what = `${this.#list.pathOf(listed)} is being retired`
        return new DpsError('UNAVAILABLE', what, { hint: AWAIT_RETIRE })
      }
      return opened.store.problem() ?? opened.store.unerased() ?? []
    })
  }

  /** The size of the files of all volumes on the disks that are open. */
  async volumeBytes(): Promise<number> {
    let bytes = 0
    for (const { opened } of this.#disks) bytes += (await opened?.store.volumeBytes()) ?? 0
    return bytes
  }

  /** True while a disk that is in use doesn't answer. Each call of the store or a database may then hang too. */
  get isHanging(): boolean {
    const used = this.#disks.filter(({ opened }) => opened !== undefined)
    const watches = [this.#rootStalls, ...used.map(({ stalls }) => stalls)]
    return watches.some((stalls) => stalls.problem() !== undefined)
  }

  async list(options: AbortOptions = {}): Promise<DiskInfo[]> {
    return Promise.all(
      this.#disks.map(async ({ listed, opened, problem, stalls }): Promise<DiskInfo> => {
        const path = this.#list.pathOf(listed)
        const drive = this.#sensors.stateOf(path)
        const none = { usedBytes: 0, freeBytes: 0, leftBytes: 0, capacityBytes: 0, ...drive }
        if (opened === undefined) {
          const state = problem?.code === 'NOT_FOUND' ? 'missing' : 'failing'
          return { id: listed.id ?? '', path, ...none, state }
        }
        const { id, store } = opened
        if (stalls.problem() !== undefined) return { id, path, ...none, state: 'failing' }
        const found = await store.stats(options).catch(unlessUnavailable)
        if (found === undefined) return { id, path, ...none, state: 'failing' }
        const { usedBytes, leftBytes, ...stats } = found
        const capacityBytes = store.isUnmeasured ? 0 : stats.capacityBytes
        const freeBytes = Math.max(0, Math.min(stats.freeBytes, capacityBytes - usedBytes))
        const space = { usedBytes, freeBytes, leftBytes, capacityBytes, ...drive }
        let state: DiskInfo['state'] = leftBytes < FULL_BYTES ? 'full' : 'ok'
        if (!opened.takesNew) state = 'retiring'
        const failure = store.problem()
        if (failure !== undefined) state = failure instanceof DiskFullError ? 'full' : 'failing'
        return { id, path, ...space, state }
      }),
    )
  }

  /**
   * Adds an empty folder, or a disk that this node had before.
   *
   * @throws ALREADY_EXISTS if it is a disk of this node, NOT_FOUND if the folder is missing, FAILED_PRECONDITION if it
   * has other files, belongs to another node, or has no `capacityBytes` although its size is not known or it is on the
   * device of another disk
   */
  add(
    folder: string,
    { capacityBytes = 0, ...owner }: Omit<DiskMarker, 'id'> & { capacityBytes?: number },
  ): Promise<DiskInfo> {
    return this.#changing.run(async () => {
      const path = resolve(folder)
      // A folder can have several paths, through symlinks or in another case.
      const markedId = await diskIdOf(path)
      const isSame = ({ listed, opened }: Disk) =>
        this.#list.isAt(listed, path) || (opened !== undefined && opened.id === markedId)
      if (this.#disks.some(isSame)) {
        throw new DpsError('ALREADY_EXISTS', `${path} is a disk of this node already`, {
          hint: 'list the disks with: dps-node disk ls',
        })
      }
      if (capacityBytes === 0) {
        await this.#refuseSameDisk(path)
        await refuseUnknownSize(path)
      }
      const { id } = await markDisk(path, owner)
      const disk = this.#diskOf({ id, path, capacityBytes })
      this.chunks.hasSeveral = true
      // Listed first, so that no chunk is ever on a disk that the next start doesn't know.
      this.#disks.push(disk)
      try {
        await makeRoom(this.#init.paths.disk)
        await this.#save()
        await this.#open(disk)
        if (disk.opened === undefined) throw disk.problem
      } catch (error) {
        await this.#remove(disk).catch(() => {})
        throw error
      }
      return (await this.list()).at(-1)!
    })
  }

  /**
   * Moves all chunks of a disk to the others, then removes it. Yields the bytes that were moved so far.
   *
   * @param name the path of the disk, or the beginning of its id
   * @throws NOT_FOUND, RESOURCE_EXHAUSTED if the other disks have too little space, FAILED_PRECONDITION if a chunk
   * or its copy can't be read, or a disk is being retired already, INTERNAL if an assertion fails before the disk is erased
   */
  async *retire(
    name: string,
    { mustBeOpen, ...options }: RetireOptions = {},
  ): AsyncGenerator<RetireProgress> {
    const disk = this.#find(name)
    const { opened, listed } = disk
    const path = this.#list.pathOf(listed)
    if (opened === undefined) {
      if (mustBeOpen) throw goneMeanwhile(path, path)
      await this.#changing.run(async () => {
        // Nobody would report it later, because the disk isn't listed any more.
        if (!listed.isLost) await this.#onLost()
        await this.#remove(disk)
      })
      const reason = 'it is missing or has failed, so its chunks count as lost'
      this.#components.log.warn({ disk: path, reason }, 'removed a disk without erasing it')
      yield { path, movedBytes: 0, isEmpty: true }
      return
    }
    await this.#checkRoom(disk, opened, options)
    this.#refuseSecondRetire()
    // Not stored: after a restart, the disk is used as before, until it is retired again.
    opened.takesNew = false
    let movedBytes = 0
    try {
      // Waits for the puts that it has begun. A disk that can't sync may still be read.
      await opened.store.barrier(options).catch(() => options.signal?.throwIfAborted())
      for (let passes = 0; passes < RETIRE_PASSES_MAX && disk.opened === opened; passes++) {
        const before = { movedBytes, faults: this.#faults() }
        const open = this.#openDisks()
        opened.hasLatePut = false
        for await (const bytes of this.#copyFrom(opened, path, options)) {
          movedBytes += bytes
          yield { path, movedBytes, isEmpty: false }
        }
        // The last pass copies nothing: it has read each chunk from another disk.
        if (movedBytes > before.movedBytes) continue
        // This scan may be long, so it precedes the check for faults, and doesn't block the checks of the disks.
        const uncopied = await this.chunks
          .findOnlyOn(opened, options)
          .catch((error) => this.#failPass(error, path, options, open))
        if (await this.#changing.run(() => this.#erase(disk, opened, before.faults, uncopied))) {
          yield { path, movedBytes, isEmpty: true }
          return
        }
        if (!this.chunks.takesNew) break
      }
      const why =
        disk.opened === opened
          ? "other disks have failed, or don't return what was copied to them"
          : 'it has failed'
      throw new DpsError('FAILED_PRECONDITION', `${path} was not erased: ${why}`, {
        hint: 'check the disks: dps-node verify',
      })
    } finally {
      opened.takesNew = true
    }
  }

  /** Each would rely on the copies of the other, or let new chunks in behind its back. */
  #refuseSecondRetire(): void {
    const retiring = this.#disks.find(({ opened }) => opened?.takesNew === false)
    if (retiring === undefined) return
    const path = this.#list.pathOf(retiring.listed)
    throw new DpsError('FAILED_PRECONDITION', `${path} is being retired already`, {
      hint: AWAIT_RETIRE,
    })
  }

  /** One pass. */
  async *#copyFrom(source: Opened, path: string, options: AbortOptions): AsyncGenerator<number> {
    const open = this.#openDisks()
    try {
      yield* this.chunks.copyFrom(source, options)
    } catch (error) {
      await this.#failPass(error, path, options, open)
    }
  }

  #openDisks(): Map<Disk, Opened> {
    return new Map(this.#disks.flatMap((disk) => (disk.opened ? [[disk, disk.opened]] : [])))
  }

  /** Throws the error of a pass. If a disk that was open has gone meanwhile, that is the cause, whatever its store has said. */
  async #failPass(
    error: unknown,
    path: string,
    { signal }: AbortOptions,
    open: ReadonlyMap<Disk, Opened>,
  ): Promise<never> {
    if (signal?.aborted) throw error
    await this.#changing.run(() => this.#lookAtAll(path))
    const [gone] = [...open].find(([disk, opened]) => opened !== disk.opened) ?? []
    throw gone === undefined ? error : goneMeanwhile(path, this.#list.pathOf(gone.listed))
  }

  /** Gets a new element when a disk or a volume fails, so that chunks which were read before may be gone. */
  #faults(): string[] {
    const ofDisks = this.#disks.flatMap(({ opened }) => {
      const faults = [opened?.store.problem()?.code, opened?.store.losses]
      return faults.flatMap((fault) => (fault ? `${opened?.id} ${fault}` : []))
    })
    return [String(this.#closings), ...ofDisks]
  }

  /**
   * Erases and removes a disk whose chunks were copied. Does nothing, and returns false, if a fault or a late put has come
   * since the last pass began, maybe hours ago.
   *
   * @param uncopied a chunk that no other disk listed after that pass
   */
  async #erase(
    disk: Disk,
    opened: Opened,
    faults: readonly string[],
    uncopied: ChunkInfo | undefined,
  ): Promise<boolean> {
    const { store } = opened
    const path = this.#list.pathOf(disk.listed)
    // The index may lack its chunks.
    const [damage] = store.damagedVolumes()
    if (damage !== undefined) {
      const what = `${path} was not erased: ${damage.message}`
      throw new DpsError('FAILED_PRECONDITION', what, { hint: damage.hint! })
    }
    await this.#lookAtAll(path)
    if (opened.hasLatePut || this.#faults().some((fault) => !faults.includes(fault))) return false
    this.#assertErasable(disk, opened, uncopied)
    await this.#remove(disk)
    await closeDisk(opened)
    const reason = 'every chunk was read from another disk'
    this.#components.log.info({ disk: path, reason }, 'erasing a retired disk')
    await eraseDisk(path)
    return true
  }

  /** Asserts the conditions that docs/internals/deletion.md states for `disk retire`. @throws INTERNAL */
  #assertErasable(disk: Disk, opened: Opened, uncopied: ChunkInfo | undefined): void {
    const path = this.#list.pathOf(disk.listed)
    try {
      assert(disk.opened === opened, 'the disk is the one whose chunks were copied')
      assert(!opened.takesNew, 'the disk takes no new chunks')
      assert(
        this.#disks.some((each) => each.opened?.takesNew),
        'another disk stays in use',
      )
      const cid = uncopied && formatCid(cidOf(uncopied.kind, uncopied.digest))
      assert(cid === undefined, `every chunk is on another disk, but ${cid} is not`)
    } catch (cause) {
      this.#components.log.error({ disk: path, err: cause }, 'did not erase a retired disk')
      throw new DpsError('INTERNAL', `${path} was not erased (${toDpsError(cause).message})`, {
        cause,
        hint: 'it still has its files. This is a bug, so please report it, and check the disks: dps-node verify',
      })
    }
  }

  /** Closes the disks that have gone. @param path of the disk that is being retired */
  async #lookAtAll(path: string): Promise<void> {
    for (const each of this.#disks) {
      if (each.opened === undefined) continue
      const found = (await this.#look(each)) ?? (await lateAnswer(each))
      if (found === undefined) {
        const what = `${path} was not erased: ${this.#list.pathOf(each.listed)} doesn't answer`
        throw new DpsError('FAILED_PRECONDITION', what, { hint: 'see: dps-node disk ls' })
      }
      await this.#closeBroken(each, each.opened, found)
    }
  }

  async #refuseSameDisk(path: string): Promise<void> {
    const device = await deviceOf(path)
    for (const { listed } of this.#disks) {
      const other = this.#list.pathOf(listed)
      if (device === undefined || (await deviceOf(other)) !== device) continue
      throw new DpsError(
        'FAILED_PRECONDITION',
        `${path} is on the same disk as ${other}, so it would add no space`,
        {
          hint: `to use a part of the disk all the same: dps-node disk add ${path} --capacity 100G`,
        },
      )
    }
  }

  #find(name: string): Disk {
    const found = this.#disks.filter(({ listed, opened }) => {
      const id = opened?.id ?? listed.id ?? ''
      return this.#list.isAt(listed, name) || (name.length >= 4 && id.startsWith(name))
    })
    const [disk, other] = found
    if (disk !== undefined && other === undefined) return disk
    const what = disk === undefined ? 'no disk' : 'more than one disk'
    throw new DpsError('NOT_FOUND', `${what} of this node is called ${name}`, {
      hint: 'list the disks with: dps-node disk ls',
    })
  }

  /**
   * The bytes that must leave this node before the disk can be retired, because the other disks have no room for them.
   * 0 if there is no other disk: then only a new disk helps.
   *
   * @param name as for {@link retire}
   * @throws NOT_FOUND unless exactly one disk has this name, FAILED_PRECONDITION if a disk is being retired
   */
  async lackingBytes(name: string, options: AbortOptions = {}): Promise<number> {
    const disk = this.#find(name)
    const room = disk.opened && (await this.#roomWithout(disk, disk.opened, options))
    return room === undefined || room.others === 0 ? 0 : Math.max(0, room.bytes - room.leftBytes)
  }

  async #roomWithout(disk: Disk, opened: Opened, options: AbortOptions) {
    let { bytes } = await opened.store.stats()
    const others = (await this.list()).filter(({ state }, i) => {
      return this.#disks[i] !== disk && (state === 'ok' || state === 'full')
    })
    // Its room would be missing from the sum.
    this.#refuseSecondRetire()
    const leftBytes = others.reduce((sum, each) => sum + each.leftBytes, 0)
    // An interrupted retirement has copied some already.
    if (others.length > 0 && bytes > leftBytes)
      bytes = await this.chunks.bytesOnlyOn(opened, options)
    return { bytes, leftBytes, others: others.length }
  }

  async #checkRoom(disk: Disk, opened: Opened, options: AbortOptions): Promise<void> {
    const { bytes, leftBytes, others } = await this.#roomWithout(disk, opened, options)
    if (others > 0 && bytes <= leftBytes) return
    const name = this.#list.pathOf(disk.listed)
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      others === 0
        ? `this node has no other disk that could take the files on ${name}`
        : `the other disks of this node have too little space for the ${humanBytes(bytes)} on ${name}`,
      { hint: 'add another disk: dps-node disk add DIR' },
    )
  }

  async #remove(disk: Disk): Promise<void> {
    disk.opened?.leave()
    this.#disks = this.#disks.filter((each) => each !== disk)
    await this.#save()
  }

  async #save(): Promise<void> {
    this.#list.disks = this.#disks.map(({ listed }) => listed)
    await this.#list.save()
  }

  async #open(disk: Disk, acceptsLoss = false): Promise<void> {
    const { listed } = disk
    const { log, onDamage } = this.#components
    const { reserveBytes, repair, capacityBytes, layout, peerId } = this.#init
    const path = this.#list.pathOf(listed)
    let pool: PoolGuard | undefined
    try {
      pool = await this.#inspectPool(path, acceptsLoss)
      if (!isOwn(listed) && (await readMarker(path))?.id !== listed.id) {
        const marker = await markerFileOf(path)
          .read()
          .catch(() => undefined)
        if (marker?.isCorrupt)
          throw lostMarkerError(path, { id: listed.id ?? '', ...(peerId && { peerId }) })
        throw new DpsError('NOT_FOUND', `the disk of ${path} is missing`, {
          hint: `mount it; if it is lost for good: dps-node disk retire ${path}`,
        })
      }
      const { exposure } = await this.#probe(listed)
      const store = new LevelChunkStore(
        { log, stalls: disk.stalls, ...(onDamage && { onDamage }) },
        {
          path,
          reserveBytes,
          repair,
          layout,
          ...(!isOwn(listed) && { scratch: join(this.#init.paths.root, `read-only-${listed.id}`) }),
          capacityBytes: isOwn(listed) ? capacityBytes : (listed.capacityBytes ?? 0),
          isOwn: isOwn(listed),
          sequence: this.#sequence,
        },
      )
      await pool?.start()
      if (pool?.warning !== undefined) log.warn(pool.warning)
      await store.start()
      const { id = '' } = (await readMarker(path)) ?? {}
      // From now on, a disk with another id was emptied or replaced.
      listed.id ??= id
      const joined = { store, takesNew: true }
      disk.opened = Object.assign(joined, {
        id,
        exposure,
        pool,
        reportedLosses: 0,
        leave: this.chunks.add(joined),
      })
      disk.problem = undefined
    } catch (error) {
      await pool?.stop()
      const problem = toDpsError(error)
      // The disk is tried again every few seconds.
      if (problem.code === 'NOT_FOUND' && disk.problem?.code !== 'NOT_FOUND')
        log.warn({ hint: problem.hint }, problem.message)
      disk.problem = problem
    }
  }

  /** @throws NOT_FOUND if a disk of the pool below the folder is missing, so that it counts as not mounted */
  async #inspectPool(folder: string, acceptsLoss: boolean): Promise<PoolGuard | undefined> {
    const { paths } = this.#init
    try {
      return await PoolGuard.inspect({
        folder,
        kind: DISK,
        dataDir: paths.root,
        acceptsLoss,
      })
    } catch (cause) {
      const { code, message, hint } = toDpsError(cause)
      if (code !== 'UNAVAILABLE' || hint === undefined) throw cause
      throw new DpsError('NOT_FOUND', message, { hint })
    }
  }

  /** @throws FAILED_PRECONDITION if the file system of the disk can't hold databases */
  async #probe(listed: ListedDisk): Promise<ProbeResult> {
    const path = this.#list.pathOf(listed)
    // The data directory was probed when it was locked, but its disk may be a mount or a link to another one.
    const isProbed =
      isOwn(listed) && (await deviceOf(path)) === (await deviceOf(this.#init.paths.root))
    if (isProbed) return { exposure: undefined }
    // Opening does both anyway. Here, they let the probe give an answer on a full disk.
    if (!(await isReadOnly(path))) await makeRoom(path)
    await makePrivate(path)
    return await probeFileSystem(path)
  }

  async #check(): Promise<void> {
    void this.#rootStalls.probe()
    for (const disk of this.#disks) {
      const found = await this.#look(disk)
      if (disk.opened !== undefined) await this.#closeBroken(disk, disk.opened, found)
      const mayOpen = found !== undefined && disk.closing === undefined
      if (disk.opened === undefined && mayOpen) await this.#open(disk)
      await this.#compare(disk)
    }
  }

  /** Reads the id in the marker of a disk. @returns undefined if the disk doesn't answer now */
  async #look(disk: Disk): Promise<DiskCheck | undefined> {
    const { stalls } = disk
    // Each call that hangs blocks a thread, so no further one is made.
    if (disk.looking !== undefined || stalls.problem() !== undefined) return undefined
    const read = async () => {
      await stalls.probe()
      return { id: await stalls.track(this.#pollMarker(disk)) }
    }
    const looking = read().finally(() => {
      disk.looking = undefined
    })
    disk.looking = looking
    return withDeadline(this.#init.checkMs ?? CHECK_MS, 'a disk', () => looking).catch(
      () => undefined,
    )
  }

  /** Returns the id in the marker of a disk, and repairs the marker if it is that of the open disk. */
  async #pollMarker(disk: Disk): Promise<string | undefined> {
    if (await disk.opened?.pool?.problem()) return undefined
    const file = markerFileOf(this.#list.pathOf(disk.listed))
    const { value, repair } = (await file.read().catch(() => undefined)) ?? {}
    if (value === undefined || value.id !== disk.opened?.id) return value?.id
    // If the disk is being emptied, a recreated marker would hide that.
    const warning = await repair?.({ createsFiles: false })
    if (warning !== undefined && warning !== disk.markerWarning) this.#components.log.warn(warning)
    disk.markerWarning = warning
    return value.id
  }

  async #closeBroken(disk: Disk, opened: Opened, found: DiskCheck | undefined): Promise<void> {
    const { id, store, leave } = opened
    const path = this.#list.pathOf(disk.listed)
    const isEmptied = found !== undefined && found.id !== id
    // A single disk opens itself again, and so does a full or read-only one. Until then its chunks can be read.
    const hasOther = this.#disks.some((each) => each !== disk && !each.stalls.problem())
    const problem = hasOther ? store.problem() : undefined
    const isReadOnlyDisk = async () =>
      problem instanceof ReadOnlyError || (found !== undefined && isReadOnly(path))
    const isBroken =
      problem !== undefined && problem.code !== 'RESOURCE_EXHAUSTED' && !(await isReadOnlyDisk())
    if (!isEmptied && !isBroken) return
    const what = isEmptied ? 'a disk was emptied or removed' : 'a disk fails'
    this.#components.log.error({ disk: path, err: problem }, what)
    leave()
    this.#closings++
    disk.opened = undefined
    disk.problem = problem
    disk.downSinceMs = isEmptied ? Number.NEGATIVE_INFINITY : now()
    const closed = () => {
      disk.closing = undefined
    }
    disk.closing = closeDisk(opened).then(closed, closed)
    if (disk.stalls.problem() === undefined) await disk.closing
  }

  /** Reports a disk that was emptied or stays away, and a damaged volume, once. */
  async #compare({ listed, opened, downSinceMs }: Disk): Promise<void> {
    if (opened === undefined) {
      if (listed.isLost || now() - downSinceMs < LOST_AFTER_MS) return
      await this.#onLost()
      listed.isLost = true
    } else if (opened.id !== listed.id) {
      await this.#onLost()
      listed.id = opened.id
    } else if (listed.isLost) {
      delete listed.isLost
    } else if (hasNewDamage(opened)) {
      const { losses } = opened.store
      const err = opened.store.damagedVolumes().at(-1)
      if (err !== undefined) this.#components.log.error({ err }, 'a volume is damaged')
      await this.#onLost()
      opened.reportedLosses = losses
      return
    } else return
    await this.#save()
  }
}

interface RetireOptions extends AbortOptions {
  /** Refuses a disk that is missing or has failed. Otherwise it is forgotten, and its chunks count as lost. */
  mustBeOpen?: boolean
}

export interface RetireProgress {
  path: string
  movedBytes: number
  /** True in the last message: nothing is left on the disk. */
  isEmpty: boolean
}

async function closeDisk({ store, pool }: Opened): Promise<void> {
  await store.stop().finally(() => pool?.stop())
}

async function refuseUnknownSize(path: string): Promise<void> {
  // `markDisk` reports a folder that is missing or can't be read.
  const space = await fileSystemSpace(path).catch(() => undefined)
  if (space?.isKnown === false) throw unknownSizeError(path, addWithCapacity(path))
}

function addWithCapacity(path: string): string {
  return `add it with the space that it may use, for example: dps-node disk add ${shellWord(path)} --capacity 500GB`
}

function goneMeanwhile(retiring: string, gone: string): DpsError {
  const why = `${gone === retiring ? 'it' : gone} is missing or has failed`
  return new DpsError('FAILED_PRECONDITION', `${retiring} was not erased: ${why}`, {
    hint: 'mount the disk, and retire again when it is ok in this list: dps-node disk ls',
  })
}

/** Waits longer for a look at a disk, because it may be spinning up. */
function lateAnswer({ looking, stalls }: Disk) {
  return withDeadline(stalls.hangAfterMs, 'a disk', async () => looking).catch(() => undefined)
}

function hasNewDamage({ store, reportedLosses }: Opened): boolean {
  return store.losses > reportedLosses
}

function deviceOf(path: string): Promise<number | undefined> {
  return stat(path).then(
    ({ dev }) => dev,
    () => undefined,
  )
}

function unlessUnavailable(error: unknown): undefined {
  if (toDpsError(error).code !== 'UNAVAILABLE') throw error
}

function now(): number {
  return systemTime.clock.monotonicMs()
}
