/**
 * Manages the disks of a node: opens them, joins them into one chunk store, and handles adding and
 * retiring them.
 *
 * A background check reads each disk's marker every few seconds to detect a disk that has failed,
 * hung, been emptied or been unmounted, and to reopen one that works again. The node continues with
 * the remaining disks. A hung call blocks a thread, so a disk never has more than one check
 * pending.
 *
 * If a disk was emptied or stays unavailable for a minute, its chunks count as lost. The loss is
 * reported through `onLost`, so that the files this node must hold are completed from other nodes.
 * The grace period allows for disks that are mounted shortly after the node starts.
 *
 * A new disk is added to the saved list before it receives any chunk, so that no chunk is ever on a
 * disk that the next startup doesn't know about.
 *
 * Retiring a disk copies its chunks to the other disks in passes. The disk is erased only after a
 * pass has read every chunk back from another disk, a separate index scan agrees, and no fault or
 * late put has occurred since that pass started. Only one disk can be retired at a time, and a
 * retirement doesn't survive a restart. See docs/internals/deletion.md.
 *
 * The list also has the pin stores on the machine's protected disks. They are opened, checked and
 * retired like disks, but hold nothing that the cluster counts on, so their state is kept out of
 * what the node reports about itself. Each runs in a process of its own. See
 * docs/internals/healing.md#pins.
 */

import { isAbsolute, relative, resolve, sep } from 'node:path'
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
import { cidOf, type Digest, digestHex, formatCid } from '../../content/index.js'
import type { Fact } from '../../health/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { SharedSequence } from '../chunks/chunk-log.js'
import type { ChunkInfo, ChunkStore, CorruptChunk } from '../chunks/chunk-store.js'
import { isReadOnly, ReadOnlyError } from '../chunks/read-only.js'
import { storeMetrics } from '../chunks/store-metrics.js'
import type { VolumeSizes } from '../chunks/volumes.js'
import type { DataDirPaths } from '../data-dir/data-dir.js'
import {
  checkDiskFormat,
  DiskList,
  type DiskMarker,
  diskIdOf,
  isInDataDir,
  markDisk,
  readMarker,
} from '../data-dir/disk-list.js'
import { releaseBallast, type SharedSpace, unknownSizeError } from '../data-dir/disk-space.js'
import { StallWatch } from '../data-dir/stall-watch.js'
import type { DiskError, DiskErrors, DiskIdentity } from './disk-errors.js'
import { DriveSensors, type DriveState } from './drive-sensors.js'
import { JoinedChunkStore, type JoinedDisk } from './joined-chunk-store.js'
import {
  checkFolder,
  type DiskCheck,
  deviceOf,
  markPinStore,
  type OpenDisk,
  type OpenDiskComponents,
  type OpenDiskInit,
  openDisk,
  requireMarker,
} from './open-disk.js'
import { openRemoteDisk } from './remote-store.js'
import { StoreProcess, type StoreProcessComponents } from './store-process.js'

export interface DisksComponents {
  log: Log
  metrics?: Metrics
  onCorruption?(corruption: CorruptChunk): void
  errors?: DiskErrors
  /** Starts the process of a pin store. Without it, the pin stores run in this process. */
  spawn?: StoreProcessComponents['spawn'] | undefined
}

export interface DisksInit {
  paths: Pick<DataDirPaths, 'root' | 'disk' | 'disks'>
  /** The node's peer id, which is used in the hint for recreating a lost disk marker. */
  peerId?: string
  /**
   * Maximum total size, in bytes, of the chunks in the data directory. 0 means that only the disk
   * size limits it.
   */
  capacityBytes: number
  /**
   * Free space, in bytes, that puts must leave unused on each disk. If undefined, it is derived
   * from the size of each disk.
   */
  reserveBytes: number | undefined
  repair: boolean
  /**
   * Makes `start` open the disks even if parts of their pools are missing. It doesn't apply to
   * later attempts to open them.
   */
  acceptsLoss?: boolean | undefined
  layout?: Partial<VolumeSizes> | undefined
  /**
   * Number of bytes written to one disk before the next target disk is chosen.
   * @default 64 MiB
   */
  runBytes?: number
  /**
   * Time, in milliseconds, after which a pending operation marks its disk as hung.
   * @default 30_000
   */
  hangAfterMs?: number
  /**
   * Interval between disk checks, in milliseconds.
   * @default 5_000
   */
  checkMs?: number
}

export interface DiskInfo extends DriveState {
  id: string
  path: string
  usedBytes: number
  freeBytes: number
  /** Number of bytes that can still be stored on the disk. */
  leftBytes: number
  /** Capacity of the disk in bytes, or 0 if it is unknown. */
  capacityBytes: number
  state: 'ok' | 'full' | 'failing' | 'missing' | 'retiring'
  /** Model and serial number of the physical drive, if they are known and the disk is open. */
  hardware?: string | undefined
  /** Number of corrupt records and tables that were found on the disk. Absent if there were none. */
  errors?: number | undefined
}

/** The store for pins on a protected disk. */
export interface PinStoreInfo {
  /** Peer id of the disk's member. */
  member: string
  id: string
  path: string
  isOpen: boolean
  facts: Fact[]
}

/** A disk as a scrub sees it. */
export interface CheckedDisk extends DiskIdentity {
  path: string
  /** Undefined while the disk is missing, hung or failing. A full or read-only one can be read. */
  store: Pick<ChunkStore, 'list' | 'get' | 'quarantine'> | undefined
  hasQuarantined: boolean
  /** The chunks of a corrupt volume can't be checked one by one until it has been repaired. */
  hasCorruptVolume: boolean
  /** The data directory, if the disk is inside it. */
  dataDir: string | undefined
}

interface Opened extends Omit<JoinedDisk, 'id' | 'store'>, OpenDisk {
  /** The value of `store.losses` that was last reported. */
  reportedLosses: number
  leave(): void
}

interface Disk {
  listed: ListedDisk
  opened?: Opened | undefined
  /** The error that explains why the disk is not open. */
  problem?: DpsError | undefined
  downSinceMs: number
  /** Whether its file system was read-only at the last check. */
  isReadOnly?: boolean
  stalls: StallWatch
  /** Errors that were found while the disk was being opened, before its identity was known. */
  earlyErrors?: DiskError[]
  /** The pending check, while it is waiting for the disk to respond. */
  pendingCheck?: Promise<DiskCheck> | undefined
  /** Set after a pin store's process could not open it, to space out the next attempts. */
  retry?: { atMs: number; delayMs: number } | undefined
  /**
   * Promise that is pending while the store of a failed disk is being closed. Closing can't finish
   * while the disk is hung.
   */
  closing?: Promise<void> | undefined
}

const CHECK_MS = 5_000
/** Maximum time between attempts to open a pin store, each of which starts a process. */
const RETRY_MS_MAX = 60_000
/**
 * How long a disk may be unavailable before its chunks count as lost. The delay allows for a disk
 * that is mounted shortly after the node starts.
 */
const LOST_AFTER_MS = 60_000
/** Remaining space, in bytes, below which a disk is shown as full. */
const FULL_BYTES = 4 * 1024 * 1024
/**
 * Maximum number of passes when retiring a disk. One pass copies the chunks and the next reads them
 * back; additional passes handle puts that were in flight.
 */
const RETIRE_PASSES_MAX = 5
/** A disk that can't be opened finds the same errors in every attempt. */
const EARLY_ERRORS_MAX = 16
const NO_READINGS: DriveState = { celsius: 0, hoursOn: 0 }
const AWAIT_RETIRE = 'wait for the retirement to finish; to check on it, run: dps-node disk ls'

/** Manages the disks of a node and exposes them as a single chunk store. */
export class Disks implements Part {
  readonly serviceId = 'store'
  /** The combined chunk store of all open disks. */
  readonly chunks: JoinedChunkStore
  /** Returns what the pin store on a member's disk must leave to that member. */
  spaceBeside: (member: string, diskBytes: number) => SharedSpace = () => ({
    keptBytes: 0,
    capacityBytes: 0,
  })
  readonly #components: DisksComponents
  readonly #init: DisksInit
  readonly #list: DiskList
  readonly #sequence: SharedSequence = { next: 1 }
  readonly #changing = new SerialQueue()
  readonly #watcher: PacedWorker
  #disks: Disk[] = []
  /** The latest process of each pin store, by the peer id of its disk's member. */
  readonly #processes = new Map<string, StoreProcess>()
  /** Detects a hang of the disk that holds the data directory, and therefore the metadata. */
  readonly #rootStalls: StallWatch
  /** The file system that held the data directory at the start. */
  #rootDevice: number | undefined
  readonly #sensors = new DriveSensors()
  /** Number of times that a disk was closed because it failed or disappeared. */
  #closings = 0
  readonly #onChange = new Set<() => void>()
  #reportedVersion = ''
  #isStopping = false
  #onLost: () => Promise<void> = async () => {}
  /** Corrupt tables that were found before the list of disks was loaded. */
  readonly #earlyTables: string[] = []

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
      const hasTrouble = this.#disks.some(
        ({ opened, pendingCheck }) => !opened || pendingCheck !== undefined,
      )
      if (hasTrouble || sequence !== this.#sequence.next) this.#watcher.noteChange()
      sequence = this.#sequence.next
      return init.checkMs ?? CHECK_MS
    }
    const context = { ...systemTime, log: components.log }
    this.#watcher = new PacedWorker(context, check, { name: 'disk-check', slowsWhenIdle: true })
  }

  /**
   * Loads the disk list and opens every available disk. Succeeds if at least one disk opens.
   *
   * @throws the first disk's error if none can be opened, or FAILED_PRECONDITION if a disk has a
   *   different format
   */
  async start(): Promise<void> {
    await this.#components.errors?.load()
    const repairList = await this.#list.load()
    this.#rootDevice = await deviceOf(this.#init.paths.root)
    for (const listed of this.#list.disks)
      if (!listed.pinsOf) await checkDiskFormat(this.#list.pathOf(listed))
    const warning = await repairList()
    if (warning !== undefined) this.#components.log.warn(warning)
    this.#disks = this.#list.disks.map((listed) => this.#diskOf(listed))
    this.chunks.hasSeveral = this.#own.length > 1
    for (const path of this.#own.map(({ listed }) => listed.path)) await this.#relocate(path)
    for (const path of this.#earlyTables.splice(0)) this.noteCorruptTable(path)
    for (const disk of this.#own) await this.#open(disk, this.#init.acceptsLoss)
    if (this.#own.every(({ opened }) => opened === undefined))
      throw this.#own[0]?.problem ?? new DpsError('DATA_LOSS', 'the list of disks is empty')
    await this.#openPinStores()
  }

  /** Opens the pin stores whose disks respond, so that a hung disk can't prevent the start. */
  async #openPinStores(): Promise<void> {
    const stores = this.#disks.filter(({ listed }) => listed.pinsOf)
    const found = await Promise.all(stores.map((disk) => this.#checkMarker(disk)))
    const paths = stores.map(({ listed }) => listed.path)
    // A relocation reads two folders.
    if (!found.includes(undefined)) for (const path of paths) await this.#relocate(path)
    const open = async (disk: Disk, i: number) => {
      if (found[i] !== undefined) await this.#open(disk, this.#init.acceptsLoss)
      else disk.problem = new DpsError('UNAVAILABLE', `${disk.listed.path} is not responding`)
    }
    await Promise.all(stores.map(open))
  }

  /** The listed disks without the pin stores. */
  get #own(): Disk[] {
    return this.#disks.filter(({ listed }) => !listed.pinsOf)
  }

  /** Lists the pin stores, without any I/O. */
  pinStores(): PinStoreInfo[] {
    return this.#disks.flatMap((disk) => {
      const { pinsOf: member, id = '', path } = disk.listed
      if (member === undefined) return []
      return {
        member,
        id,
        path,
        isOpen: disk.opened !== undefined,
        facts: [...this.#factsOf(disk)],
      }
    })
  }

  /** Returns the space that each pin store uses, in bytes, by the peer id of its disk's member. */
  async pinStoreBytes(options: AbortOptions = {}): Promise<Map<string, number>> {
    const stores = this.#disks.filter(({ listed }) => listed.pinsOf)
    const bytesOf = async (disk: Disk) => {
      const ask = () => this.#infoOf(disk, options)
      const info = await withDeadline(CHECK_MS, 'a disk', ask).catch(() => undefined)
      return [disk.listed.pinsOf!, info?.usedBytes ?? 0] as const
    }
    return new Map(await Promise.all(stores.map(bytesOf)))
  }

  /**
   * Opens the pin store on a member's disk, which the caller has found to be mounted. A store that
   * is not listed, for example after a restore, is taken back.
   *
   * @param options.creates whether to create the store if there is none
   * @throws FAILED_PRECONDITION if the folder contains something else
   */
  async openPinStore(
    member: string,
    path: string,
    { creates }: { creates: boolean },
  ): Promise<void> {
    // A pin is waiting, so the processes of new stores start side by side, outside the queue.
    const isNew = creates && this.#pinStoreOf(member) === undefined
    if (isNew && this.#components.spawn) await this.#processOf(member, path)
    await this.#changing.run(() =>
      this.#openPinStore(member, path, creates).finally(async () => {
        if (creates && !this.#pinStoreOf(member)?.opened) await this.#processes.get(member)?.end()
      }),
    )
  }

  #pinStoreOf(member: string): Disk | undefined {
    return this.#disks.find(({ listed }) => listed.pinsOf === member)
  }

  async #openPinStore(member: string, path: string, creates: boolean): Promise<void> {
    const known = this.#pinStoreOf(member)
    if (known?.opened === undefined && this.#isStuck(member)) return
    const marker = await withDeadline(this.#checkMs, path, () => readMarker(path))
    const { id: foundId, pinsOf = member } = marker ?? {}
    // The disk may have been emptied or moved, and its store must not continue as if it had not.
    const isSame = known?.listed.path === path && known.listed.id === foundId
    if (known?.opened && !isSame) await this.#closeBroken(known, known.opened, { id: undefined })
    if (known?.opened || known?.closing || (!known && !creates && foundId === undefined)) return
    // The disks have swapped places, and the list of protected disks doesn't show that yet.
    if (pinsOf !== member) return
    if (!isSame) {
      const id = await this.#markPinStore(member, path)
      const disk = this.#diskOf({ id, path, pinsOf: member })
      this.#disks = [...this.#disks.filter((each) => each !== known), disk]
      await this.#save()
    }
    await this.#open(this.#pinStoreOf(member)!)
    this.#reportVersion()
  }

  async #markPinStore(member: string, path: string): Promise<string> {
    const owner = { peerId: this.#init.peerId!, pinsOf: member }
    if (this.#components.spawn === undefined) return markPinStore(path, owner)
    return (await this.#processOf(member, path)).call('mark', owner)
  }

  /**
   * Returns the process in which a pin store is to be opened, and starts it if necessary.
   *
   * @throws UNAVAILABLE if the disk doesn't respond, or its previous process has not exited
   */
  async #processOf(member: string, path: string): Promise<StoreProcess> {
    let remote = this.#processes.get(member)
    if (remote !== undefined && remote.path !== path) await remote.end()
    if (this.#isStopping) throw new DpsError('UNAVAILABLE', 'the node is stopping')
    if (this.#isStuck(member)) throw remote!.problem()
    if (remote === undefined || remote.hasExited) {
      const components: StoreProcessComponents = {
        ...this.#componentsFor(member, () => this.#pinStoreOf(member)),
        spawn: this.#components.spawn!,
        onCorruptTable: (table) => this.noteCorruptTable(table),
        onFailure: () => this.checkSoon(),
      }
      remote = new StoreProcess(components, { path, hangAfterMs: this.#init.hangAfterMs })
      this.#processes.set(member, remote)
    }
    await remote.start(this.#checkMs)
    return remote
  }

  #componentsFor(
    pinsOf: string | undefined,
    diskOf: () => Disk | undefined,
  ): Omit<OpenDiskComponents, 'stalls'> {
    const { log, onCorruption } = this.#components
    const onDiskError = (place: string, digest?: Digest) => {
      const disk = diskOf()
      if (disk) this.#noteError(disk, { place, ...(digest && { digest: digestHex(digest) }) })
    }
    return {
      log,
      sequence: this.#sequence,
      onDiskError,
      ...(onCorruption && { onCorruption }),
      ...(pinsOf && { shared: (bytes: number) => this.spaceBeside(pinsOf, bytes) }),
    }
  }

  /** Checks whether a pin store's process was killed but is still there, because its disk hangs. */
  #isStuck(member: string | undefined): boolean {
    const remote = member === undefined ? undefined : this.#processes.get(member)
    return remote?.problem() !== undefined && !remote.hasExited
  }

  get #checkMs(): number {
    return this.#init.checkMs ?? CHECK_MS
  }

  /** Removes the pin store of a disk that has left the machine. Nothing on that disk is changed. */
  forgetPinStore(member: string): Promise<void> {
    return this.#changing.run(async () => {
      const disk = this.#pinStoreOf(member)
      if (disk === undefined) return
      if (disk.opened) await this.#closeBroken(disk, disk.opened, { id: undefined })
      await this.#remove(disk)
      const reason = 'its disk was replaced or retired, so its chunks count as lost'
      this.#components.log.warn({ disk: disk.listed.path, reason }, 'removed a pin store')
    })
  }

  /** Starts the next check of the disks now. */
  checkSoon(): void {
    this.#watcher.wake()
  }

  /**
   * Identifies the state of the disks. It changes whenever chunks may have vanished or returned
   * together with a disk or a volume.
   */
  get version(): string {
    const of = ({ opened }: Disk) => {
      const isFailing = opened?.store.problem()?.code === 'UNAVAILABLE'
      return opened ? `${opened.id}:${opened.store.losses}${isFailing ? '!' : ''}` : []
    }
    return this.#disks.flatMap(of).sort().join()
  }

  /** Calls a listener soon after {@link version} changes. Returns a function that removes it. */
  onChange(listener: () => void): () => void {
    this.#onChange.add(listener)
    return () => void this.#onChange.delete(listener)
  }

  #reportVersion(): void {
    const { version } = this
    if (version === this.#reportedVersion) return
    this.#reportedVersion = version
    for (const listener of this.#onChange) listener()
  }

  /** Stops the background checks and closes all disks. */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#watcher.stop()
    await this.#changing.close()
    for (const { opened, closing } of this.#disks) await (opened ? opened.close() : closing)
    for (const remote of this.#processes.values()) await remote.end()
    await this.#components.errors?.save()
  }

  /**
   * Counts a corrupt database table as an error of its disk. Tables in the data directory belong to
   * the disk inside it, and those of other nodes are ignored.
   */
  noteCorruptTable(path: string): void {
    if (this.#disks.length === 0) this.#earlyTables.push(path)
    const placeOn = ({ listed }: Disk) =>
      relative(isInDataDir(listed) ? this.#init.paths.root : listed.path, path)
    const isOn = (disk: Disk) => !isAbsolute(placeOn(disk)) && !placeOn(disk).startsWith(`..${sep}`)
    // Another disk may be mounted inside the data directory.
    const disk = this.#disks.findLast(isOn)
    if (disk !== undefined) this.#noteError(disk, { place: placeOn(disk) })
  }

  #noteError(disk: Disk, error: DiskError): void {
    if (disk.opened !== undefined) this.#components.errors?.note(disk.opened, error)
    else if (disk.closing === undefined)
      disk.earlyErrors = [...(disk.earlyErrors ?? []), error].slice(0, EARLY_ERRORS_MAX)
  }

  /** Returns all disks for a scrub, without any I/O. */
  checked(): CheckedDisk[] {
    return this.#disks.map(({ listed, opened }) => {
      const problem = opened?.store.problem()
      const isReadable =
        !problem || problem instanceof ReadOnlyError || problem.code === 'RESOURCE_EXHAUSTED'
      return {
        id: opened?.id ?? listed.id ?? '',
        serial: opened?.serial,
        path: this.#list.pathOf(listed),
        store: isReadable ? opened?.store : undefined,
        hasQuarantined: Boolean(opened?.store.quarantinedCount),
        hasCorruptVolume: Boolean(opened?.store.corruptVolumes().length),
        dataDir: isInDataDir(listed) ? this.#init.paths.root : undefined,
      }
    })
  }

  #diskOf(listed: ListedDisk): Disk {
    const path = this.#list.pathOf(listed)
    const stalls = new StallWatch({ path, hangAfterMs: this.#init.hangAfterMs })
    return { listed, downSinceMs: now(), stalls }
  }

  /**
   * Takes back a missing disk that is now mounted at `folder`.
   *
   * @param options.adopts also takes back a disk of this node that is no longer listed
   * @returns undefined if the folder holds no such disk
   */
  reattach(folder: string, { adopts = false } = {}): Promise<DiskInfo | undefined> {
    return this.#changing.run(async () => {
      const path = resolve(folder)
      const disk = (await this.#relocate(path)) ?? (adopts ? await this.#adopt(path) : undefined)
      if (disk === undefined) return undefined
      await this.#open(disk)
      if (disk.opened === undefined) throw disk.problem
      return await this.#infoOf(disk)
    })
  }

  async #adopt(path: string): Promise<Disk | undefined> {
    const { id, peerId, pinsOf } = (await readMarker(path)) ?? {}
    const isListed = this.#disks.some(({ listed }) => listed.id === id)
    if (id === undefined || isListed || pinsOf || peerId !== this.#init.peerId) return undefined
    const disk = this.#diskOf({ id, path })
    this.chunks.hasSeveral = true
    this.#disks.push(disk)
    await this.#save()
    return disk
  }

  /**
   * Updates the list if the folder holds a disk that is missing from its own folder, and returns that
   * disk. A disk that was listed in this folder is then looked for in the other one.
   */
  async #relocate(path: string): Promise<Disk | undefined> {
    const id = isAbsolute(path) ? await diskIdOf(path) : undefined
    const disk = this.#disks.find(({ listed }) => id !== undefined && listed.id === id)
    if (disk === undefined || disk.opened || disk.closing || isInDataDir(disk.listed)) return
    const from = disk.listed.path
    const other = this.#disks.find(({ listed }) => this.#list.isAt(listed, path))
    if (other?.opened || disk.stalls.problem() || (await diskIdOf(from)) === id) return
    const moveTo = (each: Disk, to: string) =>
      Object.assign(each, this.#diskOf(Object.assign(each.listed, { path: to })))
    moveTo(disk, path)
    if (other !== undefined) moveTo(other, from)
    const { log } = this.#components
    log.warn({ disk: path, from }, 'a disk is mounted in a different place')
    await this.#save().catch((err) => log.warn({ err }, 'could not save the list of disks'))
    return disk
  }

  /**
   * Starts checking the disks in the background.
   *
   * @param onLost called when a disk failure has lost chunks. It is retried until it succeeds
   */
  watch(onLost: () => Promise<void>): void {
    this.#onLost = onLost
    this.#watcher.start()
  }

  /**
   * Whether all chunk losses have been reported to `onLost`. It is false while a disk is
   * unavailable or has been emptied, until its files have been marked as incomplete.
   */
  get areLossesReported(): boolean {
    return this.#own.every(({ listed, opened }) =>
      opened === undefined
        ? listed.isLost === true
        : opened.id === listed.id && !hasNewCorruption(opened),
    )
  }

  /** True if every disk can be read. A disk that is merely full can. */
  get areReadable(): boolean {
    const facts = [...this.facts(), ...this.pinStores().flatMap(({ facts }) => facts)]
    return facts.every(({ code }) => code !== 'disk-missing' && code !== 'disk-failing')
  }

  /** Reports unusable disks, corrupt volumes and limitations of the file systems. */
  facts(): Fact[] {
    const facts = this.#own.flatMap((disk) => [...this.#factsOf(disk)])
    // The data directory is usually on one of the disks, so avoid reporting the same hang twice.
    const isNamed = this.#disks.some(
      ({ listed, stalls }) => isInDataDir(listed) && stalls.problem(),
    )
    const cause = isNamed ? undefined : this.#rootStalls.problem()
    if (cause === undefined) return facts
    return [{ code: 'disk-failing', disk: this.#init.paths.root, cause }, ...facts]
  }

  *#factsOf(disk: Disk): Generator<Fact> {
    const { listed, opened, problem, stalls } = disk
    const about = { subject: opened?.id ?? listed.id ?? '', disk: this.#list.pathOf(listed) }
    const cause = stalls.problem() ?? opened?.store.problem() ?? problem
    if (cause?.code === 'NOT_FOUND') yield { code: 'disk-missing', ...about, cause }
    else if (disk.isReadOnly) yield { code: 'disk-read-only', ...about }
    else if (cause?.code === 'RESOURCE_EXHAUSTED') yield { code: 'disk-full', ...about, cause }
    else if (cause !== undefined) yield { code: 'disk-failing', ...about, cause }
    const [corruption] = opened?.store.corruptVolumes() ?? []
    if (corruption !== undefined) yield { code: 'volume-corrupt', ...about, cause: corruption }
    if (opened?.exposure) yield { code: 'disk-exposed', ...about, cause: opened.exposure }
    const unknown = this.#unknownSizeOf(disk)
    if (unknown !== undefined) yield { code: 'disk-size-unknown', ...about, cause: unknown }
  }

  /**
   * Returns an error if none of the open disks has a known size. In that case, the node rejects
   * writes even though it is not actually full.
   */
  unknownSize(): DpsError | undefined {
    const errors = this.#own.filter(({ opened }) => opened).map((disk) => this.#unknownSizeOf(disk))
    return errors.includes(undefined) ? undefined : errors[0]
  }

  #unknownSizeOf({ listed, opened }: Disk): DpsError | undefined {
    if (!opened?.store.isUnmeasured) return undefined
    const path = this.#list.pathOf(listed)
    const hint = isInDataDir(listed)
      ? 'set how much space it may use: dps-node config set store.capacity SIZE'
      : `retire it: dps-node disk retire ${shellWord(path)}; then ${addWithCapacity(path)}`
    return unknownSizeError(path, hint)
  }

  /**
   * Number of quarantined chunks on the open disks, including those that have since been stored
   * again on another disk.
   */
  get quarantinedCount(): number {
    return this.#disks.reduce((sum, { opened }) => sum + (opened?.store.quarantinedCount ?? 0), 0)
  }

  /** Returns the ids of the disks that have a corrupt volume. */
  corruptIds(): string[] {
    return this.#disks.flatMap(({ opened }) =>
      opened?.store.corruptVolumes().length ? opened.id : [],
    )
  }

  /**
   * Returns an error for each disk that still holds, or may still hold, data that should have been
   * erased. Unusable disks are included, because nothing can be erased on them.
   */
  unerased(): DpsError[] {
    return this.#disks.flatMap(({ listed, opened, problem }) => {
      if (opened === undefined) return problem ?? new DpsError('UNAVAILABLE', 'a disk is not open')
      // During a retirement, a chunk that was read before its erasure may still be copied to
      // another disk.
      if (!opened.takesNew) {
        const what = `${this.#list.pathOf(listed)} is being retired`
        return new DpsError('UNAVAILABLE', what, { hint: AWAIT_RETIRE })
      }
      return opened.store.problem() ?? opened.store.unerased() ?? []
    })
  }

  /** Returns the total size, in bytes, of the volumes on all open disks. */
  async volumeBytes(): Promise<number> {
    let bytes = 0
    for (const { opened } of this.#disks)
      bytes += (await opened?.store.volumeBytes().catch(unlessUnavailable)) ?? 0
    return bytes
  }

  /**
   * True while a disk that is in use is not responding. Any call to the store or a database may
   * then hang too.
   */
  get isHanging(): boolean {
    const used = this.#own.filter(({ opened }) => opened !== undefined)
    const watches = [this.#rootStalls, ...used.map(({ stalls }) => stalls)]
    return watches.some((stalls) => stalls.problem() !== undefined)
  }

  /**
   * Returns the state, space usage and sensor readings of every listed disk, including missing and
   * failing ones.
   */
  list(options: AbortOptions = {}): Promise<DiskInfo[]> {
    return Promise.all(this.#own.map((disk) => this.#infoOf(disk, options)))
  }

  async #infoOf(
    { listed, opened, problem, stalls }: Disk,
    options: AbortOptions = {},
  ): Promise<DiskInfo> {
    const path = this.#list.pathOf(listed)
    const errors = opened && this.#components.errors?.of(opened)?.count
    const drive = {
      // The member of a pin store's disk reads its sensors.
      ...(listed.pinsOf ? NO_READINGS : this.#sensors.stateOf(path)),
      ...(opened?.hardware && { hardware: opened.hardware }),
      ...(errors && { errors }),
    }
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
  }

  /**
   * Adds a disk to the node. The folder must be empty or have been a disk of this node before.
   *
   * @throws ALREADY_EXISTS if the folder is already a disk of this node, or NOT_FOUND if it doesn't
   *   exist
   * @throws FAILED_PRECONDITION if the folder contains other files or belongs to another node, or
   *   if `capacityBytes` is not given although the folder's size is unknown or it shares a device
   *   with another disk
   */
  add(
    folder: string,
    { capacityBytes = 0, ...owner }: Omit<DiskMarker, 'id'> & { capacityBytes?: number },
  ): Promise<DiskInfo> {
    return this.#changing.run(async () => {
      const path = resolve(folder)
      // Also compare ids, because symlinks or a different letter case can give a folder several
      // paths.
      const markedId = await diskIdOf(path)
      const isSame = ({ listed, opened }: Disk) =>
        this.#list.isAt(listed, path) || (opened !== undefined && opened.id === markedId)
      if (this.#disks.some(isSame)) {
        throw new DpsError('ALREADY_EXISTS', `${path} is already a disk of this node`, {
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
      // Save the disk in the list first, so that no chunk is ever on a disk that the next startup
      // doesn't know about.
      this.#disks.push(disk)
      try {
        await releaseBallast(this.#init.paths.disk)
        await this.#save()
        await this.#open(disk)
        if (disk.opened === undefined) throw disk.problem
      } catch (error) {
        await this.#remove(disk).catch(() => {})
        throw error
      }
      return await this.#infoOf(disk)
    })
  }

  /**
   * Moves all chunks from a disk to the other disks, then erases and removes it. Yields progress
   * with the number of bytes moved so far.
   *
   * @param name the path of the disk, or a prefix of its id
   * @throws NOT_FOUND unless exactly one disk matches, or RESOURCE_EXHAUSTED if the other disks
   *   don't have enough free space
   * @throws FAILED_PRECONDITION if a chunk or its copy can't be read, or a disk is already being
   *   retired
   * @throws INTERNAL if a safety assertion fails before the disk is erased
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
        // Report the loss now, because nothing would report it once the disk is no longer listed.
        if (!listed.isLost && !listed.pinsOf) await this.#onLost()
        await this.#remove(disk)
      })
      const reason = 'it is missing or has failed, so its chunks count as lost'
      this.#components.log.warn({ disk: path, reason }, 'removed a disk without erasing it')
      yield { path, movedBytes: 0, isEmpty: true }
      return
    }
    await this.#checkRoom(disk, opened, options)
    this.#refuseSecondRetire()
    // This flag is not persisted. After a restart, the disk is used normally until it is retired
    // again.
    opened.takesNew = false
    let movedBytes = 0
    try {
      // Wait for the puts in flight. Errors are ignored, because a disk that can't sync may still
      // be readable.
      await opened.store.barrier(options).catch(() => options.signal?.throwIfAborted())
      for (let passes = 0; passes < RETIRE_PASSES_MAX && disk.opened === opened; passes++) {
        const before = { movedBytes, faults: this.#faults() }
        const open = this.#openDisks()
        opened.hasLatePut = false
        for await (const bytes of this.#copyFrom(opened, path, options)) {
          movedBytes += bytes
          yield { path, movedBytes, isEmpty: false }
        }
        // The final pass must copy nothing, which proves that every chunk was read from another
        // disk.
        if (movedBytes > before.movedBytes) continue
        // This scan can take long, so it runs before the check for faults and outside the queue,
        // where it doesn't block disk checks.
        const uncopied = await this.chunks
          .findOnlyOn(opened, options)
          .catch((error) => this.#failPass(error, path, options, open))
        if (await this.#changing.run(() => this.#erase(disk, opened, before.faults, uncopied))) {
          yield { path, movedBytes, isEmpty: true }
          return
        }
        if (!this.chunks.acceptsNewChunks) break
      }
      const why =
        disk.opened === opened
          ? "other disks have failed, or the data copied to them couldn't be read back"
          : 'it has failed'
      throw new DpsError('FAILED_PRECONDITION', `${path} was not erased: ${why}`, {
        hint: 'check the disks: dps-node verify',
      })
    } finally {
      opened.takesNew = true
    }
  }

  /**
   * Throws if a disk is already being retired. Two concurrent retirements could each rely on the
   * other disk's copies, or one could allow new chunks onto a disk without the other noticing.
   */
  #refuseSecondRetire(): void {
    const retiring = this.#disks.find(({ opened }) => opened?.takesNew === false)
    if (retiring === undefined) return
    const path = this.#list.pathOf(retiring.listed)
    throw new DpsError('FAILED_PRECONDITION', `${path} is already being retired`, {
      hint: AWAIT_RETIRE,
    })
  }

  /** Runs one retirement pass, and yields the number of bytes copied in each batch. */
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

  /**
   * Throws the error for a failed retirement pass. If a disk that was open has since disappeared,
   * that is reported as the cause instead of the store's error.
   */
  async #failPass(
    error: unknown,
    path: string,
    { signal }: AbortOptions,
    open: ReadonlyMap<Disk, Opened>,
  ): Promise<never> {
    if (signal?.aborted) throw error
    await this.#changing.run(() => this.#checkAllMarkers(path))
    const [gone] = [...open].find(([disk, opened]) => opened !== disk.opened) ?? []
    throw gone === undefined ? error : goneMeanwhile(path, this.#list.pathOf(gone.listed))
  }

  /**
   * Returns a list of strings that identify the current disk faults. The list gains a new element
   * whenever a disk or volume fails, which means that chunks read earlier may be gone.
   */
  #faults(): string[] {
    const ofDisks = this.#disks.flatMap(({ opened }) => {
      const faults = [opened?.store.problem()?.code, opened?.store.losses]
      return faults.flatMap((fault) => (fault ? `${opened?.id} ${fault}` : []))
    })
    return [String(this.#closings), ...ofDisks]
  }

  /**
   * Erases and removes a disk whose chunks have been copied. Does nothing and returns false if a
   * fault or a late put has occurred since the last pass started, which may have been hours ago.
   *
   * @param uncopied a chunk that was not in any other disk's index after that pass, if there is one
   */
  async #erase(
    disk: Disk,
    opened: Opened,
    faults: readonly string[],
    uncopied: ChunkInfo | undefined,
  ): Promise<boolean> {
    const { store } = opened
    const path = this.#list.pathOf(disk.listed)
    // The chunks of a corrupt volume may be missing from the index, and so may not have been
    // copied.
    const [corruption] = store.corruptVolumes()
    if (corruption !== undefined) {
      const what = `${path} was not erased: ${corruption.message}`
      throw new DpsError('FAILED_PRECONDITION', what, { hint: corruption.hint! })
    }
    await this.#checkAllMarkers(path)
    if (opened.hasLatePut || this.#faults().some((fault) => !faults.includes(fault))) return false
    this.#assertErasable(disk, opened, uncopied)
    await this.#remove(disk)
    const reason = 'every chunk was read from another disk'
    this.#components.log.info({ disk: path, reason }, 'erasing a retired disk')
    await opened.close({ erases: true })
    return true
  }

  /**
   * Asserts the preconditions for `disk retire` that are listed in docs/internals/deletion.md.
   *
   * @throws INTERNAL if one doesn't hold
   */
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
        hint: 'its files are still there. This is a bug; please report it, and check the disks with: dps-node verify',
      })
    }
  }

  /**
   * Checks every open disk now, and closes those that have failed or disappeared.
   *
   * @param path the path of the disk that is being retired, for the error message
   */
  async #checkAllMarkers(path: string): Promise<void> {
    for (const each of this.#disks) {
      if (each.opened === undefined) continue
      const found = (await this.#checkMarker(each)) ?? (await lateAnswer(each))
      if (found === undefined) {
        const what = `${path} was not erased: ${this.#list.pathOf(each.listed)} is not responding`
        throw new DpsError('FAILED_PRECONDITION', what, {
          hint: 'check the disks with: dps-node disk ls',
        })
      }
      await this.#closeBroken(each, each.opened, found)
    }
  }

  async #refuseSameDisk(path: string): Promise<void> {
    const device = await deviceOf(path)
    for (const { listed } of this.#own) {
      const other = this.#list.pathOf(listed)
      if (device === undefined || (await deviceOf(other)) !== device) continue
      throw new DpsError(
        'FAILED_PRECONDITION',
        `${path} is on the same disk as ${other}, so it wouldn't add any space`,
        {
          hint: `to use part of that disk anyway, run: dps-node disk add ${shellWord(path)} --capacity 100G`,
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
    throw new DpsError('NOT_FOUND', `${what} on this node matches ${name}`, {
      hint: 'list the disks with: dps-node disk ls',
    })
  }

  /**
   * Returns the number of bytes that must be moved off this node before a disk can be retired,
   * because they don't fit on its other disks. Returns 0 if the node has no other disk, because the
   * only remedy then is to add one.
   *
   * @param name the path of the disk or a prefix of its id, as for {@link retire}
   * @throws NOT_FOUND unless exactly one disk matches, or FAILED_PRECONDITION if a disk is being
   *   retired
   */
  async spaceShortfallBytes(name: string, options: AbortOptions = {}): Promise<number> {
    const disk = this.#find(name)
    const room = disk.opened && (await this.#roomWithout(disk, disk.opened, options))
    return room === undefined || room.others === 0 ? 0 : Math.max(0, room.bytes - room.leftBytes)
  }

  async #roomWithout(disk: Disk, opened: Opened, options: AbortOptions) {
    let { bytes } = await opened.store.stats()
    const groups = disk.listed.pinsOf ? await this.chunks.groupsForPins() : ['own']
    const targets = this.#disks.filter(
      (each) => each !== disk && groups.includes(each.listed.pinsOf ? 'pins' : 'own'),
    )
    const others = (await Promise.all(targets.map((each) => this.#infoOf(each)))).filter(
      ({ state }) => state === 'ok' || state === 'full',
    )
    // The free space of a disk that is being retired would be missing from the sum.
    this.#refuseSecondRetire()
    const leftBytes = others.reduce((sum, each) => sum + each.leftBytes, 0)
    // An interrupted retirement may already have copied some of the chunks.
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
        ? `this node has no other disk for the files on ${name}`
        : `this node's other disks don't have enough free space for the ${humanBytes(bytes)} on ${name}`,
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
    const { listed, stalls } = disk
    const { pinsOf } = listed
    const { log, spawn } = this.#components
    const { reserveBytes, repair, layout, peerId, paths } = this.#init
    const capacityBytes = (isInDataDir(listed) ? this.#init : listed).capacityBytes ?? 0
    const components = { ...this.#componentsFor(pinsOf, () => disk), stalls }
    const init: OpenDiskInit = {
      listed,
      path: this.#list.pathOf(listed),
      root: paths.root,
      rootDevice: this.#rootDevice,
      peerId,
      acceptsLoss,
      store: { reserveBytes, repair, layout, capacityBytes },
    }
    try {
      const open =
        pinsOf && spawn
          ? await this.#openInProcess(disk, components, init)
          : { ...(await openDisk(components, init)), ofPins: pinsOf ? stalls : undefined }
      // Remember the id. From now on, a different id means that the disk was emptied or replaced.
      listed.id ??= open.id
      const joined = { ...open, takesNew: true, reportedLosses: 0 }
      disk.opened = Object.assign(joined, { leave: this.chunks.add(joined) })
      disk.problem = undefined
      for (const error of disk.earlyErrors?.splice(0) ?? []) this.#noteError(disk, error)
    } catch (error) {
      const problem = toDpsError(error)
      // Log only the first time, because the disk is retried every few seconds.
      if (problem.code === 'NOT_FOUND' && disk.problem?.code !== 'NOT_FOUND')
        log.warn({ hint: problem.hint }, problem.message)
      disk.problem = problem
    }
  }

  async #openInProcess(disk: Disk, components: OpenDiskComponents, init: OpenDiskInit) {
    // A missing disk is not worth a process.
    await withDeadline(this.#checkMs, init.path, () => requireMarker(init))
    if (disk.retry !== undefined && now() < disk.retry.atMs) throw disk.problem
    let remote: StoreProcess | undefined
    try {
      remote = await this.#processOf(disk.listed.pinsOf!, init.path)
      const open = await openRemoteDisk(remote, components, init)
      disk.retry = undefined
      return { ...open, ofPins: remote }
    } catch (error) {
      await remote?.end()
      const delayMs = Math.min(RETRY_MS_MAX, 2 * (disk.retry?.delayMs ?? this.#checkMs / 4))
      disk.retry = { atMs: now() + delayMs, delayMs }
      throw error
    }
  }

  async #check(): Promise<void> {
    void this.#rootStalls.probe()
    for (const disk of this.#disks) {
      const found = await this.#checkMarker(disk)
      if (disk.opened !== undefined) await this.#closeBroken(disk, disk.opened, found)
      if (found?.id !== undefined && found.id !== disk.listed.id)
        await this.#relocate(disk.listed.path)
      const mayOpen = found !== undefined && disk.closing === undefined
      if (disk.opened === undefined && mayOpen) await this.#open(disk)
      await this.#compare(disk)
    }
    this.#reportVersion()
  }

  /**
   * Reads the id from a disk's marker, with a timeout.
   *
   * @returns undefined if the disk is not responding
   */
  async #checkMarker(disk: Disk): Promise<DiskCheck | undefined> {
    const { listed, opened, stalls } = disk
    // Don't start another call while one is pending, because each hung call blocks a thread.
    if (disk.pendingCheck !== undefined || stalls.problem() !== undefined) return undefined
    if (this.#isStuck(listed.pinsOf)) return undefined
    const read = async () => {
      // A probe blocks like a write, so that of a pin store is left to its process.
      if (opened === undefined && !(listed.pinsOf && this.#components.spawn)) await stalls.probe()
      const found = await (opened?.check() ?? checkFolder(this.#list.pathOf(listed), stalls))
      disk.isReadOnly = found.isReadOnly ?? false
      return found
    }
    const pendingCheck = read().finally(() => {
      disk.pendingCheck = undefined
    })
    disk.pendingCheck = pendingCheck
    return withDeadline(this.#checkMs, 'a disk', () => pendingCheck).catch(() => undefined)
  }

  async #closeBroken(disk: Disk, opened: Opened, found: DiskCheck | undefined): Promise<void> {
    const { id, store, leave } = opened
    const path = this.#list.pathOf(disk.listed)
    const isEmptied = found !== undefined && found.id !== id
    // A node's only disk reopens itself, and so does a full or read-only disk. Keep those open so
    // that their chunks stay readable.
    const hasOther = this.#own.some((each) => each !== disk && !each.stalls.problem())
    const problem = hasOther ? store.problem() : undefined
    const isReadOnlyDisk = async () =>
      problem instanceof ReadOnlyError ||
      (found !== undefined && (disk.listed.pinsOf ? found.isReadOnly : isReadOnly(path)))
    const isBroken =
      problem !== undefined && problem.code !== 'RESOURCE_EXHAUSTED' && !(await isReadOnlyDisk())
    if (!isEmptied && !isBroken) return
    const what = isEmptied ? 'a disk was emptied or removed' : 'a disk is failing'
    this.#components.log.error({ disk: path, err: problem }, what)
    leave()
    this.#closings++
    disk.opened = undefined
    disk.problem = problem
    disk.downSinceMs = isEmptied ? Number.NEGATIVE_INFINITY : now()
    const closed = () => {
      disk.closing = undefined
    }
    disk.closing = opened.close().then(closed, closed)
    if (disk.stalls.problem() === undefined) await disk.closing
  }

  /**
   * Reports lost chunks to `onLost`, once per event: a disk that was emptied, a disk that stays
   * unavailable, or a corrupt volume.
   */
  async #compare({ listed, opened, downSinceMs }: Disk): Promise<void> {
    // No placed file depends on a pin store. See `version` for the losses of pins.
    if (listed.pinsOf) return
    if (opened === undefined) {
      if (listed.isLost || now() - downSinceMs < LOST_AFTER_MS) return
      await this.#onLost()
      listed.isLost = true
    } else if (opened.id !== listed.id) {
      await this.#onLost()
      listed.id = opened.id
    } else if (listed.isLost) {
      delete listed.isLost
    } else if (hasNewCorruption(opened)) {
      const { losses } = opened.store
      const err = opened.store.corruptVolumes().at(-1)
      if (err !== undefined) this.#components.log.error({ err }, 'a volume is damaged')
      if (err !== undefined) this.#components.errors?.note(opened, { place: err.message })
      await this.#onLost()
      opened.reportedLosses = losses
      return
    } else return
    await this.#save()
  }
}

/** Options for retiring a disk. */
export interface RetireOptions extends AbortOptions {
  /**
   * If true, the call fails if the disk is missing or has failed. Otherwise, the disk is removed
   * from the list and its chunks count as lost.
   */
  mustBeOpen?: boolean
  /** If true, a protected disk is removed even if some of its pins can't be moved. */
  mayLeavePins?: boolean
  /** If true, a protected disk is retired even if files will tolerate fewer failures. */
  force?: boolean
}

export interface RetireProgress {
  path: string
  movedBytes: number
  /** True in the final progress message, when nothing is left on the disk. */
  isEmpty: boolean
  /** True in the final progress message if pins remain on the disk, and count as lost. */
  hasLeftPins?: boolean
}

async function refuseUnknownSize(path: string): Promise<void> {
  // `markDisk` reports a folder that is missing or can't be read.
  const space = await fileSystemSpace(path).catch(() => undefined)
  if (space?.isKnown === false) throw unknownSizeError(path, addWithCapacity(path))
}

function addWithCapacity(path: string): string {
  return `add it with an explicit capacity, for example: dps-node disk add ${shellWord(path)} --capacity 500GB`
}

/** Returns the error for a retirement that has stopped because the disk at `gone` is not working. */
export function goneMeanwhile(retiring: string, gone: string): DpsError {
  const why = `${gone === retiring ? 'it' : gone} is missing or has failed`
  return new DpsError('FAILED_PRECONDITION', `${retiring} was not erased: ${why}`, {
    hint: 'mount the disk, then retry once it shows as ok in: dps-node disk ls',
  })
}

/**
 * Waits for a disk's pending check to finish, in case the disk is spinning up. Gives up after the
 * hang timeout.
 */
function lateAnswer({ pendingCheck, stalls }: Disk) {
  return withDeadline(stalls.hangAfterMs, 'a disk', async () => pendingCheck).catch(() => undefined)
}

function hasNewCorruption({ store, reportedLosses }: Opened): boolean {
  return store.losses > reportedLosses
}

function unlessUnavailable(error: unknown): undefined {
  if (toDpsError(error).code !== 'UNAVAILABLE') throw error
}

function now(): number {
  return systemTime.clock.monotonicMs()
}
