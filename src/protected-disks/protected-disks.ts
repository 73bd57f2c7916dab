/**
 * Manages the protected disks of this machine: runs a cluster member for each one, and adds,
 * replaces and retires disks.
 *
 * Each member runs in its own process, so a hung disk blocks neither the host nor the other disks.
 * Redundancy comes from the cluster's normal replication and erasure coding. This file only chooses
 * the default policy and the host's role to match the disks.
 *
 * Adding a disk only marks its folder and updates the list of disks. A single worker then
 * reconciles the cluster's state with that list by taking the next missing step, so a crash at any
 * point is harmless:
 *
 * - A host that still has chunks in a listed folder (from `disk add`) is drained first. No copy is
 *   placed on it while it shares a physical disk with a member.
 * - Each running member joins the host's cluster. This also brings it back after a recovery, or if
 *   it has diverged. It keeps any files that the drive is missing.
 * - The default policy is set to match the disks, unless the user has chosen another policy or
 *   other machines share it.
 * - The drained host releases those folders and is given its role.
 * - Members whose disks were replaced are removed. One that holds the only copy of a file is drained
 *   instead.
 *
 * A disk is identified by the peer id of its member. Its folder is only where it was last seen, and
 * nothing but a person's command removes it from the list.
 *
 * A retired disk is erased only after its member has been drained and removed. A disk that is not
 * working is dropped from the list but never erased.
 */
import type { ChildProcess } from 'node:child_process'
import { relative, resolve } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  delay,
  fileSystemSpace,
  PacedWorker,
  type Part,
  SerialQueue,
  systemTime,
  toDpsError,
} from '../base/index.js'
import {
  type Collector,
  checkDriveRedundancy,
  type Drains,
  diskIdOfMember,
  type ExtentOverview,
  holdsExtents,
  total,
} from '../healing/index.js'
import type { Fact } from '../health/index.js'
import {
  builtInPolicy,
  type Cluster,
  type ClusterMembers,
  DEFAULT_POLICY,
  diskMembersOf,
  machineOf,
  type NodeRecord,
  type NodeReports,
  type Policy,
  policiesOf,
  readNode,
  runsOnOneMachine,
} from '../metadata/index.js'
import { type Log, silentLog } from '../observability/index.js'
import {
  type DiskInfo,
  type Disks,
  goneMeanwhile,
  isOnDriveOf,
  keptBack,
  locationOf,
  type RetireOptions,
  type RetireProgress,
  unknownSizeError,
} from '../store/index.js'
import {
  type CapacityChange,
  type CapacityInput,
  capacityOf,
  changeOf,
  checkSpace,
  otherMachines,
  protectionChangeOf,
  type Room,
  storesFiles,
  withPins,
} from './capacity.js'
import {
  checkFileSystem,
  checkFolder,
  checkNoClones,
  clonedDisk,
  eraseFolder,
  machineOfFolder,
  markFolder,
} from './disk-folder.js'
import {
  type DiskListContent,
  type DisplacedDisk,
  diskListOf,
  type ProtectedDisk,
  saveDiskList,
  withDiskAt,
} from './disk-list.js'
import type { DiskConnection } from './fan-out.js'
import { layoutOf, type MachineLayout, SCHEMES } from './layout.js'
import { MemberProcess, type RunningMember } from './member-process.js'
import type { PinDisk, PinStores } from './pin-stores.js'
import { rejoin } from './restore.js'

export interface ProtectedDisksComponents {
  cluster: Pick<
    Cluster,
    'brief' | 'invite' | 'revokeInvitation' | 'join' | 'remove' | 'metadata' | 'levels'
  >
  members: Pick<ClusterMembers, 'records' | 'onChange'>
  reports: Pick<NodeReports, 'of'>
  /** The disks that the host itself stores chunks on. */
  disks: Pick<Disks, 'list' | 'retire' | 'reattach'>
  pins: Pick<PinStores, 'noteChange' | 'usedBytes' | 'empty' | 'areMoving'>
  drains: Pick<Drains, 'drain' | 'undrain'>
  collector: Pick<Collector, 'collect'>
  overview: Pick<ExtentOverview, 'index'>
  /**
   * Spawns and connects the disk members. Undefined if this node has no network or cannot start
   * processes, in which case its disk members do not run.
   */
  runtime:
    | {
        spawn(disk: ProtectedDisk, disks: number): ChildProcess
        /** Connects the host to a multiaddr. */
        connect(addr: string, options: AbortOptions): Promise<unknown>
      }
    | undefined
  /**
   * Set if a command is using the data directory of a stopped node. The members then run without a
   * network too, only if the command needs them, and only once.
   */
  offline: { spawn(disk: ProtectedDisk, disks: number): ChildProcess } | undefined
  /** The cluster's clock. */
  clock: Pick<Clock, 'now'>
  log: Log
}

/**
 * How long the host waits for its disk members at startup. Slower members come up in the
 * background.
 */
const START_MS = 15_000
/**
 * How long a command on a stopped node waits for a starting member that shows no progress. The whole
 * start can take hours, because it includes the repair of corrupt databases.
 */
const START_IDLE_MS = 30_000
/**
 * How long writes keep waiting for a disk after its process has started, or after the cluster has
 * found it to be unresponsive. After that, they continue without it.
 */
const AWAITED_MS = 60_000
/** How long a command waits for a new member to join. */
const JOIN_MS = 120_000
const CALL_MS = 5_000
const STEP_MS = 2_000
/**
 * Interval, in milliseconds, at which the host frees migrated chunks while its disks are being
 * converted to protected disks.
 */
const CONVERT_MS = 5_000
const RETRY_MS_MAX = 60_000
const POLL_MS = 100
/** Problems with which a member no longer follows its cluster, although it is running. */
const DETACHED = ['removed', 'diverged', 'histories-conflict', 'catch-up-refused']
const NO_SPACE = {
  usedBytes: 0,
  freeBytes: 0,
  leftBytes: 0,
  capacityBytes: 0,
  celsius: 0,
  hoursOn: 0,
}

/**
 * Runs a cluster member for each protected disk of this machine, and keeps the cluster's state in
 * line with the list of disks.
 */
export class ProtectedDisks {
  /**
   * Lifecycle part that runs the member processes. It starts before the parts that need a quorum,
   * and stops after them.
   */
  readonly processes: Part
  /** Background worker that takes the reconciliation steps described in the file header. */
  readonly worker: PacedWorker
  readonly #components: ProtectedDisksComponents
  readonly #peerId: string
  readonly #dataDir: string
  readonly #log: Log
  /** Member processes, keyed by folder path. */
  readonly #processes = new Map<string, MemberProcess>()
  readonly #introduced = new WeakSet<RunningMember>()
  readonly #joining = new WeakSet<RunningMember>()
  readonly #refusals = new WeakMap<RunningMember, { clusterId: string; error: DpsError }>()
  readonly #commands = new SerialQueue()
  readonly #saving = new SerialQueue()
  #list: DiskListContent = { disks: [] }
  /** The disk that is being retired. It is already excluded from the layout. */
  #retiring: ProtectedDisk | undefined
  /**
   * What is being moved off that disk. A retirement is `paused` while a person decides about pins
   * that can't be moved, so that the drive's files don't return to the disk in the meantime.
   */
  #retireStep: 'files' | 'pins' | 'paused' = 'files'
  #hostDrives: readonly string[] = []
  /** The error from the worker's last step, if that step failed. */
  #failure: DpsError | undefined

  constructor(components: ProtectedDisksComponents, init: { peerId: string; dataDir: string }) {
    this.#components = components
    this.#peerId = init.peerId
    this.#dataDir = init.dataDir
    this.#log = components.log.child({ component: 'store', service_id: 'protected-disks' })
    // A command has already waited for a member that hangs while it starts.
    const stop = (member: MemberProcess) =>
      member.stop(components.offline && !member.running ? 0 : undefined)
    this.processes = {
      serviceId: 'disk-members',
      start: () => this.#start(),
      stop: async () => void (await Promise.all([...this.#processes.values()].map(stop))),
    }
    const step = async (signal: AbortSignal) => {
      const waitMs = await this.#step({ signal })
      this.#failure = undefined
      return waitMs
    }
    this.worker = new PacedWorker({ ...systemTime, log: this.#log }, step, {
      name: 'protected-disks',
      retryMinMs: STEP_MS,
      retryMaxMs: RETRY_MS_MAX,
      follow: (worker) => [
        components.members.onChange(() => this.isActive && worker.wakeWithin(STEP_MS)),
      ],
      onError: (err) => {
        this.#failure = toDpsError(err)
        this.#log.debug({ err }, 'could not set up the protected disks; retrying')
      },
    })
  }

  /** Whether this machine has protected disks. */
  get isActive(): boolean {
    return this.#list.disks.length + this.#records().length > 0
  }

  /**
   * Whether this host was restored from its disks and has not yet rejoined the cluster stored on
   * them.
   */
  get isRestoring(): boolean {
    return this.#list.restore !== undefined
  }

  async #start(): Promise<void> {
    const file = diskListOf(this.#dataDir)
    const { value, isCorrupt, repair } = await file.read()
    // The markers on the disks are enough to rebuild the list.
    if (isCorrupt)
      this.#log.error(`${file.path} is damaged; add each disk again: dps-node disk add DIR`)
    const warning = await repair()
    if (warning !== undefined) this.#log.warn(warning)
    this.#list = value ?? this.#list
    if (this.#components.runtime === undefined) return
    const untilMs = performance.now() + START_MS
    await this.#runAll(() => untilMs, {})
    await this.#introduce({})
  }

  /**
   * Starts the members that have no process yet, and waits until each is running, has failed or is
   * past its deadline.
   */
  async #runAll(
    deadlineOf: (member: MemberProcess) => number,
    options: AbortOptions,
  ): Promise<void> {
    for (const disk of this.#list.disks) if (!this.#processes.has(disk.path)) this.#run(disk.path)
    const isAwaited = (member: MemberProcess) =>
      !member.running && !member.failure && performance.now() < deadlineOf(member)
    while ([...this.#processes.values()].some(isAwaited)) await delay(POLL_MS, options)
  }

  #run(path: string): void {
    const { offline } = this.#components
    const runtime = offline ?? this.#components.runtime
    if (runtime === undefined) return
    const spawn = () => {
      const disk = this.#list.disks.find((each) => each.path === path)!
      // Another program may have taken the port.
      const keepsPort = (member.failure?.code ?? 'NOT_FOUND') !== 'FAILED_PRECONDITION'
      return runtime.spawn(keepsPort ? disk : { ...disk, port: 0 }, this.#list.disks.length)
    }
    // A command reports the failures of disks itself.
    const log = offline ? silentLog : this.#log.child({ disk: path })
    const member: MemberProcess = new MemberProcess(
      {
        spawn,
        onChange: () => {
          this.worker.wake()
          this.#components.pins.noteChange()
        },
        log,
      },
      { restarts: offline === undefined },
    )
    this.#processes.set(path, member)
    member.start()
  }

  async #restart(path: string, timeoutMs?: number): Promise<void> {
    await this.#processes.get(path)?.stop(timeoutMs)
    this.#run(path)
  }

  /** Saves a change to the listed disks, and stops the processes of folders that it has dropped. */
  async #saveDisks(changes: Partial<DiskListContent>): Promise<void> {
    const saved = this.#save(changes)
    const dropped = [...this.#processes].filter(([path]) => !this.#isListed({ path }))
    for (const [path] of dropped) this.#processes.delete(path)
    await Promise.all([saved, ...dropped.map(([, member]) => member.stop())])
  }

  #save(changes: Partial<DiskListContent> = {}): Promise<void> {
    this.#list = { ...this.#list, ...changes }
    this.#components.pins.noteChange()
    return this.#saving.run(() => saveDiskList(this.#dataDir, this.#list))
  }

  #records(): NodeRecord[] {
    return diskMembersOf(this.#components.members.records, this.#peerId)
  }

  #recordOf({ peerId }: ProtectedDisk): NodeRecord | undefined {
    return this.#records().find((record) => record.peerId === peerId)
  }

  #runningOn({ path }: { path: string }): RunningMember | undefined {
    return this.#processes.get(path)?.running
  }

  /** Returns this machine's disks that have no folder in the list. */
  #unlisted(): DisplacedDisk[] {
    const { disks, displaced = [] } = this.#list
    const others = this.#records().filter(({ peerId }) =>
      [...disks, ...displaced].every((disk) => disk.peerId !== peerId),
    )
    return [
      ...displaced,
      ...others.map(({ peerId, diskPath = '' }) => ({ peerId, path: diskPath })),
    ]
  }

  /** Whether every disk of this machine is present and working. */
  #isComplete(): boolean {
    const isMissing = this.#unlisted().some(({ isReplaced }) => !isReplaced)
    return !isMissing && !this.#list.disks.some((disk) => this.#problemOf(disk))
  }

  // ---- Status

  /** Lists all disks of the machine, starting with the host's own disks. */
  async list(options: AbortOptions = {}): Promise<DiskInfo[]> {
    const { pins } = this.#components
    const [all, pinned] = await Promise.all([this.#listForDrive(options), pins.usedBytes(options)])
    return all.map((info) => {
      const disk = this.#list.disks.find(({ peerId = '' }) => diskIdOfMember(peerId) === info.id)
      // A disk without a capacity has not reported yet, or is not working.
      const bytes = (info.capacityBytes > 0 && pinned.get(disk?.peerId ?? '')) || 0
      const capacityBytes = info.capacityBytes + (disk?.capacityBytes ? 0 : bytes)
      return { ...info, usedBytes: info.usedBytes + bytes, capacityBytes }
    })
  }

  /** Lists the protected disks that can hold pins. It includes those that are missing. */
  forPins(): PinDisk[] {
    const absent = this.#unlisted().filter(({ isReplaced }) => !isReplaced)
    const listed = this.#list.disks.flatMap((disk): PinDisk | [] => {
      const { peerId, path, capacityBytes } = disk
      if (peerId === undefined) return []
      const { usedBytes, capacityBytes: totalBytes } = this.#infoOf(disk)
      const isPresent = this.#components.offline || this.#runningOn(disk)?.peerId === peerId
      const isWorking = Boolean(isPresent) && this.#problemOf(disk) === undefined
      const leaving = this.#retireStep === 'files' ? 'retiring' : 'drained'
      const state = disk === this.#retiring ? leaving : isWorking ? 'ok' : 'failed'
      return { peerId, path, state, usedBytes, totalBytes, limitBytes: capacityBytes }
    })
    const none = { state: 'failed', usedBytes: 0, totalBytes: 0, limitBytes: 0 } as const
    return [...listed, ...absent.map(({ peerId, path }) => ({ peerId, path, ...none }))]
  }

  /** Like {@link list}, but without the space of pins, which the drive can't use. */
  async #listForDrive(options: AbortOptions): Promise<DiskInfo[]> {
    const own = await this.#components.disks.list(options)
    const current = await Promise.all(this.#list.disks.map((disk) => this.#check(disk, options)))
    const listed = current.map((info) => {
      const usedBytes = own.find(({ path }) => path === info.path)?.usedBytes ?? 0
      return { ...info, usedBytes: info.usedBytes + usedBytes }
    })
    const unlisted = this.#unlisted().map(({ peerId, path }): DiskInfo => {
      return { id: diskIdOfMember(peerId), path, ...NO_SPACE, state: 'missing' }
    })
    return [...own.filter((disk) => !this.#isListed(disk)), ...listed, ...unlisted]
  }

  /** Lists the protected disks as they have last reported themselves. */
  listed(): DiskInfo[] {
    return this.#list.disks.map((disk) => this.#infoOf(disk))
  }

  /** Returns a connection to the member of each protected disk, or the reason why there is none. */
  async connections(options: AbortOptions = {}): Promise<DiskConnection[]> {
    const { offline } = this.#components
    if (offline !== undefined)
      await this.#runAll(({ activeMs }) => activeMs + START_IDLE_MS, options)
    const missing = (path: string) => ({
      path,
      failure: new DpsError('NOT_FOUND', 'it is missing'),
    })
    const listed = this.#list.disks.map((disk): DiskConnection => {
      const { path } = disk
      const { running, failure } = this.#processes.get(path) ?? {}
      const refusal = this.#refusalOf(disk)
      if (refusal !== undefined) return { path, failure: refusal }
      if (running !== undefined)
        return { path, client: running.client, isOffline: () => this.#isOffline(disk) }
      if (failure?.code === 'NOT_FOUND') return missing(path)
      return { path, failure: failure ?? new DpsError('UNAVAILABLE', 'it is not responding yet') }
    })
    const unlisted = this.#unlisted()
      .map(({ path }) => missing(path))
      .filter((disk) => !this.#isListed(disk))
    return [...listed, ...unlisted]
  }

  /** Lists the disks with their identities, and says why a disk is not in use. */
  identities(): { path: string; peerId: string | undefined; failure: string | undefined }[] {
    const listed = this.#list.disks.map((disk) => {
      const { failure } = this.#processes.get(disk.path) ?? {}
      const why = failure?.code === 'NOT_FOUND' ? 'it is missing' : failure?.message
      return { path: disk.path, peerId: disk.peerId, failure: why }
    })
    const unlisted = this.#unlisted().filter(({ isReplaced }) => !isReplaced)
    return [
      ...listed,
      ...unlisted.map(({ path, peerId }) => ({ path, peerId, failure: 'it is missing' })),
    ]
  }

  /**
   * Resolves when every disk that is present has joined the host's cluster or has been refused, or
   * after a timeout. Missing disks are looked for again first.
   */
  async settled(options: AbortOptions = {}): Promise<void> {
    const { cluster, runtime } = this.#components
    if (runtime === undefined) return
    const untilMs = performance.now() + JOIN_MS
    for (const member of this.#processes.values()) member.retryNow()
    const isPending = (disk: ProtectedDisk) => {
      const { running, isStarting } = this.#processes.get(disk.path) ?? {}
      if (running === undefined) return isStarting === true
      if (!this.#introduced.has(running)) return true
      const hasJoined = this.#recordOf(disk)?.state === 'online' && !this.#joining.has(running)
      return cluster.brief().leader !== undefined && !hasJoined && !this.#refusalOf(disk)
    }
    while (this.#list.disks.some(isPending) && performance.now() < untilMs)
      await delay(POLL_MS, options)
  }

  /**
   * Checks whether a member is a disk of this machine that writes should wait for, because nothing
   * shows that it is more than slow. A disk that is missing, refused or reports errors is not.
   */
  isAwaited({ peerId, state, stateSinceMs }: NodeRecord): boolean {
    const { reports, runtime, clock } = this.#components
    const disk = this.#list.disks.find((each) => each.peerId === peerId)
    const member = runtime && disk && this.#processes.get(disk.path)
    if (!disk || !member || member.failure || this.#refusalOf(disk)) return false
    const { diskTroubleMs = 0, machine } = reports.of(peerId) ?? {}
    if (machine?.disks[0]?.state === 'failing') return false
    const silentMs = Math.max(diskTroubleMs, state === 'offline' ? clock.now() - stateSinceMs : 0)
    return Math.min(silentMs, performance.now() - member.startedMs) < AWAITED_MS
  }

  /** The state of a stopped node says nothing about its disks now. */
  #isOffline(disk: ProtectedDisk): boolean {
    return this.#components.offline === undefined && this.#recordOf(disk)?.state === 'offline'
  }

  #isListed({ path }: { path: string }): boolean {
    return this.#list.disks.some((disk) => disk.path === path)
  }

  #infoOf(disk: ProtectedDisk): DiskInfo {
    const { path, peerId = '' } = disk
    const id = diskIdOfMember(peerId)
    const problem = this.#problemOf(disk)
    const reported = this.#components.reports.of(peerId)?.machine?.disks[0]
    if (problem !== undefined)
      return {
        id,
        path,
        ...NO_SPACE,
        ...(reported?.hardware && { hardware: reported.hardware }),
        ...(reported?.errors && { errors: reported.errors }),
        state: problem.code === 'disk-missing' ? 'missing' : 'failing',
      }
    const state =
      disk === this.#retiring ? 'retiring' : ((reported?.state ?? 'ok') as DiskInfo['state'])
    return { ...NO_SPACE, ...reported, freeBytes: reported?.leftBytes ?? 0, id, path, state }
  }

  /**
   * Returns the current state of a disk. If its last report says that it is failing, the member is
   * asked, because reports also say so for a single corrupt volume, and for seconds after its repair.
   */
  async #check(disk: ProtectedDisk, options: AbortOptions): Promise<DiskInfo> {
    const info = this.#infoOf(disk)
    const member = this.#runningOn(disk)
    const { diskTroubleMs = 0 } = this.#components.reports.of(disk.peerId ?? '') ?? {}
    const isOnlyReported =
      this.#problemOf(disk)?.code === 'disk-unresponsive' &&
      !this.#isOffline(disk) &&
      diskTroubleMs < AWAITED_MS
    if (member === undefined || !isOnlyReported) return info
    const call = { ...(options.signal && { signal: options.signal }), timeoutMs: CALL_MS }
    const response = await member.client.disks.listDisks({}, call).catch(() => undefined)
    const now = response?.disks[0]
    if (now?.state !== 'ok' && now?.state !== 'full') return info
    const { usedBytes, leftBytes, capacityBytes } = now
    const state = disk === this.#retiring ? 'retiring' : now.state
    return { ...info, usedBytes, freeBytes: leftBytes, leftBytes, capacityBytes, state }
  }

  #problemOf(disk: ProtectedDisk): Fact | undefined {
    const { path, peerId = '' } = disk
    // A disk whose member has never started has no id yet.
    const about = { subject: diskIdOfMember(peerId) || `${disk.number}`, disk: path }
    const { failure } = this.#processes.get(path) ?? {}
    if (failure?.code === 'NOT_FOUND') return { code: 'disk-missing', ...about, cause: failure }
    if (failure !== undefined) return { code: 'disk-stopped', ...about, cause: failure }
    const refusal = this.#refusalOf(disk)
    if (refusal !== undefined) return { code: 'disk-foreign', ...about, cause: refusal }
    if (!this.#processes.has(path)) return undefined
    const { diskTroubleMs, machine } = this.#components.reports.of(peerId) ?? {}
    const isFailing = diskTroubleMs !== undefined || machine?.disks[0]?.state === 'failing'
    return this.#isOffline(disk) || isFailing ? { code: 'disk-unresponsive', ...about } : undefined
  }

  /**
   * Returns the disks that are not working and have no cluster member. The cluster's alerts don't
   * cover these disks.
   */
  withoutMember(): DiskInfo[] {
    const failed = this.#list.disks.filter((disk) => !this.#recordOf(disk) && this.#problemOf(disk))
    const members = this.#records().map(({ peerId }) => peerId)
    const absent = this.#unlisted().filter((each) => !members.includes(each.peerId))
    return [
      ...failed.map((disk) => this.#infoOf(disk)),
      ...absent.map(({ peerId, path }): DiskInfo => {
        return { id: diskIdOfMember(peerId), path, ...NO_SPACE, state: 'missing' }
      }),
    ]
  }

  /**
   * Reports unusable disks, folders that share a physical disk, a running restore, and any
   * persistent failure of the background worker.
   */
  facts(): Fact[] {
    const { disks } = this.#list
    const facts = disks.flatMap((disk) => this.#problemOf(disk) ?? [])
    for (const { peerId, path } of this.#unlisted())
      facts.push({ code: 'disk-not-restored', subject: diskIdOfMember(peerId), disk: path })
    const used = new Map(this.#hostDrives.map((drive) => [drive, this.#dataDir]))
    for (const disk of disks) {
      const { drives = [], peerId = '' } = this.#runningOn(disk) ?? {}
      const other = drives.map((drive) => used.get(drive)).find(Boolean)
      if (other !== undefined) {
        const about = { subject: diskIdOfMember(peerId), disk: disk.path }
        facts.push({ code: 'disks-share-device', ...about, cause: sameDrive(disk.path, other) })
      }
      for (const drive of drives) used.set(drive, disk.path)
    }
    if (this.isRestoring) facts.push({ code: 'restoring', cause: this.#failure })
    // The omitted errors are usually transient. If they last, the worker is reported as failing.
    const cause = this.#failure
    if (cause !== undefined && !['UNAVAILABLE', 'DEADLINE_EXCEEDED'].includes(cause.code))
      facts.push({ code: 'disk-setup-failed', subject: this.worker.serviceId, cause })
    return facts
  }

  // ---- Commands

  /**
   * Turns the given folders, and any disks added with `disk add`, into protected disks. A folder
   * whose disk was lost gets a new member. Resolves when the members have joined.
   *
   * @param options.capacityBytes capacity limit for each of the given folders
   * @returns a sentence that describes how files are now stored, and the change of capacity
   * @throws FAILED_PRECONDITION if a folder is not empty, cannot be made private, or shares a
   *   physical disk with another folder; RESOURCE_EXHAUSTED if the files would not fit; UNAVAILABLE
   *   without a quorum, or while the drive waits for an update. In these cases nothing has changed
   * @throws DEADLINE_EXCEEDED if a member is slow to join. The worker keeps trying
   */
  protect(
    folders: readonly string[],
    { capacityBytes = 0, ...options }: AbortOptions & { capacityBytes?: number } = {},
  ): Promise<{ layout: string; change: CapacityChange }> {
    return this.#commands.run(async () => {
      const { added, before } = await this.#plan(folders, capacityBytes, options)
      for (const { path } of added) await markFolder(path, this.#peerId)
      if (this.#retireStep === 'paused') this.#endRetirement()
      const kept = this.#list.disks.filter(({ path }) => added.every((disk) => disk.path !== path))
      // The first layout may replace the built-in default policy.
      const first = !this.isActive && {
        scheme: this.#list.scheme ?? schemeText(builtInPolicy(DEFAULT_POLICY)!),
      }
      const displaced = this.#withReplaced(added)
      await this.#save({ disks: [...kept, ...added], displaced, needsLayout: true, ...first })
      for (const { path } of added) await this.#restart(path)
      const untilMs = performance.now() + JOIN_MS
      const hasJoined = ({ path }: ProtectedDisk) => {
        const disk = this.#list.disks.find((each) => each.path === path)!
        return this.#recordOf(disk)?.state === 'online' && this.#infoOf(disk).capacityBytes > 0
      }
      while (!added.every(hasJoined)) {
        const failure = added
          .map((disk) => this.#processes.get(disk.path)?.failure ?? this.#refusalOf(disk))
          .find(Boolean)
        if (failure !== undefined) throw failure
        if (performance.now() > untilMs) {
          const why = this.#failure ? `: ${this.#failure.message}` : ''
          throw new DpsError('DEADLINE_EXCEEDED', `the disks are not in use yet${why}`, {
            hint: 'the node will keep trying; see: dps-node status',
          })
        }
        await delay(POLL_MS, options)
      }
      // Apply the policy now, so that the next write already uses it.
      await this.#applyPolicy(options)
      const after = await this.#capacityInput(options)
      return { layout: capacityOf(after).layout, change: changeOf(before, after) }
    })
  }

  /** Estimates the effect of {@link protect} without changing anything. It throws the same errors. */
  preview(
    folders: readonly string[],
    options: AbortOptions = {},
  ): Promise<{ layout: string; change: CapacityChange }> {
    return this.#commands.run(async () => {
      const { before, after } = await this.#plan(folders, 0, options)
      return { layout: capacityOf(after).layout, change: changeOf(before, after) }
    })
  }

  /** Returns the displaced disks, with those marked as replaced whose folder a new disk has taken. */
  #withReplaced(added: readonly ProtectedDisk[]): DisplacedDisk[] {
    const isTaken = ({ path }: { path: string }) => added.some((disk) => disk.path === path)
    const listed = this.#list.disks.flatMap(({ peerId, path }) =>
      peerId !== undefined && isTaken({ path }) ? { peerId, path } : [],
    )
    return [...this.#unlisted(), ...listed].map((disk) =>
      isTaken(disk) ? { ...disk, isReplaced: true } : disk,
    )
  }

  /**
   * Takes back those of the folders that hold one of this machine's disks, wherever they were
   * mounted before. It needs no quorum, because these disks may be what the quorum is missing.
   *
   * @returns the other folders
   * @throws FAILED_PRECONDITION if a folder is a copy of a running disk, or its member can't start
   */
  attach(folders: readonly string[], options: AbortOptions = {}): Promise<string[]> {
    return this.#commands.run(async () => {
      const own: string[] = []
      for (const path of folders.map((each) => resolve(each))) {
        if (this.#components.runtime === undefined) break
        const isOwn = (await machineOfFolder(path)) === this.#peerId
        if (this.#runningOn({ path }) === undefined) {
          if (isOwn) own.push(path)
        } else if (!isOwn) {
          // The disk was just swapped, and its member has not noticed yet. It must write no more.
          await this.#restart(path, 0)
          await this.settled(options)
        }
      }
      const identities = await checkNoClones(own, this.#runningPaths())
      for (const [path, peerId] of identities) {
        await this.#saveDisks(withDiskAt(this.#list, path, peerId))
        await this.#restart(path)
      }
      if (identities.size > 0) await this.settled(options)
      for (const disk of this.#list.disks.filter(({ path }) => identities.has(path))) {
        const failure = this.#processes.get(disk.path)?.failure ?? this.#refusalOf(disk)
        if (failure !== undefined) throw failure
      }
      return folders.filter((each) => !identities.has(resolve(each)))
    })
  }

  /** Returns the folders of the running members, keyed by peer id. */
  #runningPaths(): Map<string, string> {
    return new Map(
      [...this.#processes].flatMap(([path, { running }]) =>
        running ? [[running.peerId, path] as const] : [],
      ),
    )
  }

  /**
   * Checks all preconditions of {@link protect}. Returns the disks to add to the list, and the space
   * before and after.
   */
  async #plan(folders: readonly string[], capacityBytes: number, options: AbortOptions) {
    await this.#checkNode(options)
    const own = (await this.#components.disks.list(options)).filter((disk) => !this.#isListed(disk))
    const [hostDisks, legacy]: [DiskInfo[], DiskInfo[]] = [[], []]
    for (const disk of own) {
      if (disk.state !== 'ok' && disk.state !== 'full') {
        throw new DpsError('FAILED_PRECONDITION', `${disk.path} is ${disk.state}`, {
          hint: 'bring it back online or retire it first; see: dps-node disk ls',
        })
      }
      ;((await isOnDriveOf(disk.path, [this.#dataDir])) ? hostDisks : legacy).push(disk)
    }
    const working = this.#list.disks.filter((disk) => this.#problemOf(disk) === undefined)
    const paths = [
      ...new Set([...legacy.map(({ path }) => path), ...folders.map((each) => resolve(each))]),
    ]
    const fresh = paths.filter((path) => working.every((disk) => disk.path !== path))
    if (fresh.length + working.length === 0) {
      throw new DpsError('FAILED_PRECONDITION', 'this node has only one physical disk', {
        hint: 'mount another disk and specify an empty folder on it: dps-node disk protect /mnt/second/dps',
      })
    }
    const returning = new Set((await checkNoClones(fresh, this.#runningPaths())).values())
    const vacated = this.#list.disks.filter(({ peerId }) => returning.has(peerId ?? ''))
    const replaced = new Set([...fresh, ...returning, ...vacated.map(({ path }) => path)])
    const others = [this.#dataDir, ...working.map(({ path }) => path)]
    const before = await this.#capacityInput(options)
    const rooms = before.disks.filter(({ path }) => !replaced.has(path))
    const added: ProtectedDisk[] = []
    for (const path of fresh) {
      const former = legacy.find((disk) => disk.path === path)
      await checkFolder(path, this.#peerId, former !== undefined)
      for (const other of others) if (await isOnDriveOf(path, [other])) throw sameDrive(path, other)
      await checkFileSystem(path)
      others.push(path)
      const { totalBytes, freeBytes, isKnown } = await fileSystemSpace(path)
      const isLimited = former !== undefined && former.capacityBytes < totalBytes
      const limit = isLimited ? former.capacityBytes : former ? 0 : capacityBytes
      if (!isKnown && limit === 0)
        throw unknownSizeError(
          path,
          'run the command again with --capacity SIZE to set how much space may be used',
        )
      // Until a disk is converted, both the host and the member keep a ballast file on it.
      const { reserveBytes, ballastBytes } = keptBack(totalBytes)
      const spaceBytes = freeBytes - reserveBytes - ballastBytes
      const leftBytes = Math.max(0, Math.min(spaceBytes, former?.leftBytes ?? (limit || Infinity)))
      rooms.push(roomOf(path, [{ usedBytes: former?.usedBytes ?? 0, leftBytes }]))
      const number = Math.max(0, ...[...this.#list.disks, ...added].map((each) => each.number)) + 1
      added.push({ path, capacityBytes: limit, number })
    }
    const after = { ...before, host: roomOf(this.#dataDir, hostDisks), disks: rooms }
    if (this.#list.disks.length === 0) {
      // A draining host stores nothing until the conversion is complete.
      if (legacy.length > 0) checkSpace({ ...after, host: roomOf('', []) }, 'conversion')
      checkSpace(after, 'move')
    }
    return { added, before, after }
  }

  async #checkNode(options: AbortOptions): Promise<void> {
    const { runtime, cluster, members } = this.#components
    if (runtime === undefined) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'protected disks require a running node with networking enabled',
        {
          hint: 'start the node in any mode except local_only: dps-node start',
        },
      )
    }
    await cluster.metadata.read(options)
    await cluster.levels.makeWritable(options)
    const { kind, name } = members.records.find(({ peerId }) => peerId === this.#peerId) ?? {}
    if (kind === 'full-time' || this.isActive) return
    throw new DpsError('FAILED_PRECONDITION', `a ${kind} node can't protect its disks`, {
      hint: `if it is always on, first run: dps-node node set ${name || this.#peerId} --full-time`,
    })
  }

  /** Checks whether `name` is the path or the id of a protected disk. */
  has(name: string): boolean {
    return this.#find(name) !== undefined
  }

  #find(
    name: string,
  ): { disk?: ProtectedDisk; peerId: string | undefined; path: string } | undefined {
    const all = [
      ...this.#list.disks.map((disk) => ({ disk, peerId: disk.peerId, path: disk.path })),
      ...this.#unlisted(),
    ]
    return all.find(
      ({ peerId, path }) =>
        relative(path, name) === '' ||
        (name.length >= 4 && diskIdOfMember(peerId ?? '').startsWith(name)),
    )
  }

  /**
   * Moves a protected disk's files, and then its pins, to the other disks, and erases it. A disk that
   * is not working is removed without being drained or erased. Yields the number of bytes moved so far,
   * and for a working disk first the change of capacity.
   *
   * @param name a path or id that {@link has} accepts
   * @throws RESOURCE_EXHAUSTED if the other disks do not have enough free space
   * @throws FAILED_PRECONDITION during a conversion or another retirement, or if `mustBeOpen` is set
   *   and the disk is not working
   * @throws UNAVAILABLE without a quorum
   * @throws an error with the reason PINS_NOT_MOVED, unless `mayLeavePins` is set. The disk then
   *   stays drained until the next change of the disks, or a restart
   */
  async *retire(
    name: string,
    { mustBeOpen, mayLeavePins, force, ...options }: RetireOptions = {},
  ): AsyncGenerator<RetireProgress & { change?: CapacityChange }> {
    const { cluster, runtime, pins } = this.#components
    const { disk, peerId, path } = this.#find(name)!
    if (runtime === undefined) await this.#checkNode(options)
    await cluster.metadata.read(options)
    const { state } = disk ? await this.#check(disk, options) : { state: 'missing' }
    const isWorking = state !== 'missing' && state !== 'failing'
    if (mustBeOpen && !isWorking) throw goneMeanwhile(path, path)
    const isMember = this.#records().some((record) => record.peerId === peerId)
    // Only for a cluster member can we verify that the other disks have all of its files.
    const isBusy = isWorking && (!isMember || (await this.#legacyDisks(options)).length > 0)
    const paused = this.#retireStep === 'paused' ? this.#retiring : undefined
    if (this.#retiring !== paused || isBusy) {
      throw new DpsError('FAILED_PRECONDITION', 'the disks are still being set up or changed', {
        hint: 'wait for that to finish; see: dps-node status',
      })
    }
    this.#retiring = disk
    this.#retireStep = 'files'
    let [movedBytes, hasLeftPins, isPaused] = [0, false, false]
    try {
      if (isWorking) {
        // The space check counts on every other disk.
        if (paused && paused.peerId !== peerId)
          await this.#setDraining(paused.peerId!, false, options)
        const before = await this.#capacityInput(options)
        const after = { ...before, disks: before.disks.filter((each) => each.path !== path) }
        const isRewritten =
          schemeText(capacityOf(after).scheme) !== schemeText(before.policyOf(DEFAULT_POLICY))
        checkSpace(after, isRewritten ? 'rewrite' : 'move')
        const view = await cluster.metadata.read(options)
        await checkDriveRedundancy(view, protectionChangeOf(before, after), { ...options, force })
        // The check leaves out the pins, because they get only the space that the drive can spare.
        const pinBytes = (await pins.usedBytes(options)).get(peerId!) ?? 0
        const { usableBytes: afterBytes } = capacityOf(withPins(after, pinBytes))
        yield {
          path,
          movedBytes,
          isEmpty: false,
          change: { ...changeOf(before, after), afterBytes },
        }
        for await (movedBytes of this.#empty(peerId!, options))
          yield { path, movedBytes, isEmpty: false }
        this.#retireStep = 'pins'
        const filesBytes = movedBytes
        try {
          for await (const bytes of pins.empty(peerId!, options)) {
            movedBytes = filesBytes + bytes
            yield { path, movedBytes, isEmpty: false }
          }
        } catch (err) {
          hasLeftPins = toDpsError(err).reason === 'PINS_NOT_MOVED'
          isPaused = hasLeftPins && !mayLeavePins
          if (!hasLeftPins || isPaused) throw err
          this.#log.warn({ err, disk: path }, 'gave up the pins on a retired disk')
        }
      }
      if (isMember)
        await cluster.remove(peerId!, { ...options, force: !isWorking, revocation: 'invitations' })
      await this.#forget({ disk, peerId }, { needsLayout: true })
    } finally {
      if (isPaused) this.#retireStep = 'paused'
      else this.#endRetirement()
    }
    const reason = isWorking
      ? 'the other disks have confirmed all of its files'
      : 'it is missing or has failed'
    this.#log.warn(
      { disk: path, reason },
      isWorking ? 'erasing a retired disk' : 'removed a disk without erasing it',
    )
    if (isWorking) await eraseFolder(path)
    yield { path, movedBytes, isEmpty: true, hasLeftPins }
  }

  #endRetirement(): void {
    this.#retiring = undefined
    this.#retireStep = 'files'
    this.worker.wake()
  }

  /** Removes a disk from the list and stops its process, without changing anything on the disk. */
  #forget(
    { disk, peerId }: { disk?: ProtectedDisk | undefined; peerId: string | undefined },
    changes: Partial<DiskListContent> = {},
  ): Promise<void> {
    const isOther = (each: { peerId?: string | undefined }) =>
      peerId === undefined ? each !== disk : each.peerId !== peerId
    const { disks, displaced = [] } = this.#list
    return this.#saveDisks({
      disks: disks.filter(isOther),
      displaced: displaced.filter(isOther),
      ...changes,
    })
  }

  /**
   * Drains a member and yields the number of bytes moved so far. If the drain is interrupted, the
   * worker puts the member back into service.
   */
  async *#empty(peerId: string, options: AbortOptions): AsyncGenerator<number> {
    await this.#save({ needsLayout: true })
    await this.#applyPolicy(options)
    await this.#applyRole(options)
    let totalBytes = 0
    for await (const { leftBytes } of this.#components.drains.drain(peerId, {
      ...options,
      force: true,
    })) {
      totalBytes = Math.max(totalBytes, leftBytes)
      yield totalBytes - leftBytes
    }
  }

  // ---- The worker

  async #step(options: AbortOptions): Promise<number | undefined> {
    const { cluster, runtime } = this.#components
    if (runtime === undefined || (!this.isActive && !this.#list.needsLayout)) return undefined
    await this.#introduce(options)
    if (this.#list.restore !== undefined) return await this.#restore(this.#list.restore, options)
    if (cluster.brief().leader === undefined) return STEP_MS
    await this.#matchRecords(options)
    const legacy = await this.#legacyDisks(options)
    if (legacy.length > 0) await this.#setDraining(this.#peerId, true, options)
    const joins = await Promise.allSettled(
      this.#list.disks.map((disk) => this.#join(disk, options)),
    )
    if (this.#list.needsLayout && this.#retiring === undefined) {
      const isKnown = (disk: ProtectedDisk) =>
        this.#problemOf(disk) || this.#infoOf(disk).capacityBytes > 0
      const refusal = joins.find((each) => each.status === 'rejected')
      if (refusal !== undefined) throw refusal.reason
      if (!this.#list.disks.every(isKnown)) return STEP_MS
      const { disks } = this.#list
      await this.#applyPolicy(options)
      if (legacy.length > 0 && !(await this.#convert(legacy, options))) return CONVERT_MS
      await this.#applyRole(options)
      const replaced = this.#unlisted().flatMap((each) => (each.isReplaced ? each.peerId : []))
      for (const { peerId } of this.#records())
        if (!replaced.includes(peerId)) await this.#setDraining(peerId, false, options)
      if (disks === this.#list.disks) await this.#save({ needsLayout: false })
    }
    for (const each of joins) if (each.status === 'rejected') throw each.reason
    await this.#removeReplaced(options)
    // A running member that is not online may turn out to have diverged.
    const isUnheard = (disk: ProtectedDisk) => this.#runningOn(disk) && this.#isOffline(disk)
    return this.#list.disks.some(isUnheard) ? CONVERT_MS : undefined
  }

  /**
   * Brings a list that was restored from a backup or from the disks up to date. It gets the disks
   * whose folder is free, and loses the missing ones that a person has retired since.
   */
  async #matchRecords(options: AbortOptions): Promise<void> {
    const { cluster } = this.#components
    const isFree = ({ path, isReplaced }: DisplacedDisk) => !isReplaced && !this.#isListed({ path })
    const isRetired = (peerId: string | undefined) => {
      const record = this.#components.members.records.find((each) => each.peerId === peerId)
      return record?.state === 'removed' && record.leaving
    }
    const gone = this.identities().filter(({ peerId, failure }) => failure && isRetired(peerId))
    if (this.#retiring !== undefined || (gone.length === 0 && !this.#unlisted().some(isFree)))
      return
    const view = await cluster.metadata.read(options)
    for (const { peerId } of gone) await this.#forget({ peerId })
    for (const disk of this.#unlisted()) {
      if (!isFree(disk) || readNode(view, disk.peerId)?.leaving) continue
      await this.#saveDisks(withDiskAt(this.#list, disk.path, disk.peerId))
      this.#run(disk.path)
    }
  }

  /** Updates the list for the members that have started in another disk's folder. */
  async #identify(): Promise<void> {
    for (const [path, process] of [...this.#processes]) {
      const { peerId } = process.running ?? {}
      const listed = this.#list.disks.find((disk) => disk.path === path)
      if (peerId === undefined || listed === undefined || listed.peerId === peerId) continue
      const known = this.#list.disks.find((disk) => disk.peerId === peerId)
      if (known !== undefined && this.#runningOn(known)?.peerId === peerId) {
        await process.reject(clonedDisk(path, known.path))
        continue
      }
      await this.#saveDisks(withDiskAt(this.#list, path, peerId)).catch((err) =>
        this.#log.warn({ err }, 'could not save the list of disks'),
      )
      if (known === undefined) continue
      this.#log.warn({ disk: path, from: known.path }, 'a disk is mounted in a different place')
      if (known.capacityBytes !== listed.capacityBytes) await this.#restart(path)
    }
  }

  /**
   * Connects newly started members to the host and to each other, because the replicated state may
   * still have their old addresses.
   */
  async #introduce({ signal }: AbortOptions): Promise<void> {
    const call = { ...(signal && { signal }), timeoutMs: CALL_MS }
    await this.#identify()
    const all = this.#list.disks.flatMap((disk) => this.#runningOn(disk) ?? [])
    if (all.length > 0) this.#hostDrives = (await locationOf([this.#dataDir])).drives
    for (const disk of this.#list.disks) {
      const member = this.#runningOn(disk)
      if (member === undefined || member.peerId !== disk.peerId || this.#introduced.has(member))
        continue
      const addr = member.addrs.find((each) => each.startsWith('/ip4/127.')) ?? member.addrs[0]!
      const others = all.filter((other) => other !== member)
      // If a connection fails, that peer later finds the member through its node record.
      await Promise.allSettled([
        this.#components.runtime!.connect(addr, call),
        ...others.map(({ client }) => client.node.swarmConnect({ addr }, call)),
      ])
      // Until a disk has been converted, the host has chunks on it too.
      await this.#components.disks
        .reattach(disk.path, { adopts: true })
        .catch((err) => this.#log.warn({ err }, "could not open the host's chunks on a disk"))
      this.#introduced.add(member)
      const port = Number(/\/tcp\/(\d+)/.exec(addr)![1])
      if (disk.port === port) continue
      disk.port = port
      await this.#save().catch((err) => this.#log.warn({ err }, 'could not save the list of disks'))
    }
  }

  async #restore(
    { force, from }: NonNullable<DiskListContent['restore']>,
    options: AbortOptions,
  ): Promise<number> {
    const { cluster } = this.#components
    const members = this.#list.disks.flatMap((disk) => this.#runningOn(disk) ?? [])
    // If another machine has taken over the drive, a person joins that one, and the disks follow.
    const hasJoined = () =>
      this.#components.members.records.some(({ peerId }) => peerId !== this.#peerId)
    if (!hasJoined()) {
      const failure = [...this.#processes.values()].find((each) => each.failure)?.failure
      if (failure !== undefined && !force) throw failure
      if ([...this.#processes.values()].some((each) => !each.running && !each.failure))
        return STEP_MS
      await rejoin({ cluster, peerId: this.#peerId, members, force, from }, options)
    }
    if (!hasJoined()) return STEP_MS
    // The previous disk list is lost, so assume that a policy which a layout could have chosen was
    // chosen automatically.
    const scheme = schemeText(policiesOf(await cluster.metadata.read(options))(DEFAULT_POLICY))
    const isOfLayout = SCHEMES.some((each) => schemeText(each) === scheme)
    const needsLayout = this.#isComplete()
    await this.#save({ restore: undefined, needsLayout, ...(isOfLayout && { scheme }) })
    return 0
  }

  /** Makes a disk's member join the host's cluster, unless it has already joined. */
  async #join(disk: ProtectedDisk, options: AbortOptions): Promise<void> {
    const { cluster } = this.#components
    const member = this.#runningOn(disk)
    const record = this.#recordOf(disk)
    if (member === undefined || member.peerId !== disk.peerId || disk === this.#retiring) return
    if (record?.state === 'online' && record.diskPath !== disk.path) {
      const { peerId, incarnation } = record
      const place = { machine: this.#peerId, diskPath: disk.path }
      await cluster.metadata.execute(
        { type: 'setNodeMachine', peerId, incarnation, ...place },
        options,
      )
    }
    const { problems = [] } = this.#components.reports.of(member.peerId)?.health ?? {}
    const isDetached = ({ code }: { code: string }) => DETACHED.includes(code)
    const isFollowing = record?.state === 'online' && !problems.some(isDetached)
    if (isFollowing || record?.leaving || this.#refusalOf(disk)) return
    const { clusterId, warnings } = await member.client.cluster.clusterStatus(
      {},
      { ...options, timeoutMs: CALL_MS },
    )
    const isCutOff = warnings.some((each) => isDetached(each) || each.code === 'no-leader')
    if (record !== undefined && clusterId === cluster.brief().id && !isCutOff) return
    // The layout is not chosen again while a disk is missing.
    if (!this.#list.needsLayout && this.#isComplete()) await this.#save({ needsLayout: true })
    const { token, id } = await cluster.invite({ ttlMs: JOIN_MS }, options)
    this.#joining.add(member)
    try {
      await member.client.cluster.join({ token }, { ...options, timeoutMs: JOIN_MS })
    } catch (cause) {
      await cluster.revokeInvitation(id, options)
      const { code, message } = toDpsError(cause)
      if (code !== 'FAILED_PRECONDITION' && code !== 'PERMISSION_DENIED') throw cause
      const error = new DpsError(
        code,
        `the disk holding ${disk.path} belongs to a different drive or has been locked out: ${message}`,
        {
          cause,
          hint: 'to get the files that are on it, stop the node and run: dps-node recover',
        },
      )
      this.#refusals.set(member, { clusterId: cluster.brief().id, error })
    } finally {
      this.#joining.delete(member)
    }
  }

  /**
   * Returns the error with which the host's cluster rejected a disk's member, if any. The join is
   * not retried, because it would be rejected again.
   */
  #refusalOf(disk: ProtectedDisk): DpsError | undefined {
    const member = this.#runningOn(disk)
    const refusal = member && this.#refusals.get(member)
    return refusal?.clusterId === this.#components.cluster.brief().id ? refusal.error : undefined
  }

  /**
   * Returns the disks added with `disk add` that now have their own member, but that the host still
   * uses directly.
   */
  async #legacyDisks(options: AbortOptions): Promise<DiskInfo[]> {
    return (await this.#components.disks.list(options)).filter((disk) => this.#isListed(disk))
  }

  /**
   * Frees the chunks that have been migrated, and releases the legacy folders once the host no
   * longer holds any files.
   * @returns whether the conversion is complete
   */
  async #convert(legacy: readonly DiskInfo[], options: AbortOptions): Promise<boolean> {
    const { cluster, collector, disks } = this.#components
    const isDrained = !(await holdsExtents(
      await cluster.metadata.read(options),
      this.#peerId,
      options,
    ))
    for await (const _ of collector.collect(options));
    if (!isDrained || (await this.#components.pins.areMoving(options))) return false
    // The remaining data belongs only to this node, and moves to the data directory.
    for (const { path } of legacy)
      for await (const _ of disks.retire(path, { ...options, mustBeOpen: true }));
    return true
  }

  /** Returns the space on the host's own disks, and on each protected disk. */
  async #rooms(options: AbortOptions): Promise<{ host: Room; disks: Room[] }> {
    const own = (await this.#components.disks.list(options)).filter((disk) => !this.#isListed(disk))
    const all = await this.#listForDrive(options)
    const absent = this.#unlisted().filter(({ isReplaced }) => !isReplaced)
    const rooms = [
      ...this.#list.disks.map(({ path }) =>
        roomOf(path, [all.find((each) => each.path === path)!]),
      ),
      // Another disk has the folder of these, so their peer ids stand in for it.
      ...absent.map(({ peerId }) => roomOf(peerId, [])),
    ]
    // Assume that a disk which is currently missing will come back.
    const largest = Math.max(...rooms.map(({ totalBytes }) => totalBytes))
    const disks = rooms.map((room) => ({ ...room, totalBytes: room.totalBytes || largest }))
    return { host: roomOf(this.#dataDir, own), disks }
  }

  async #layout(options: AbortOptions): Promise<MachineLayout> {
    const { host, disks } = await this.#rooms(options)
    const staying = disks.filter(({ path }) => path !== this.#retiring?.path)
    return layoutOf(
      host.totalBytes,
      staying.map(({ totalBytes }) => totalBytes),
      this.#filesBytes(),
    )
  }

  async #capacityInput(options: AbortOptions): Promise<CapacityInput> {
    const { cluster, members, overview, reports } = this.#components
    const policyOf = policiesOf(await cluster.metadata.read(options))
    const groups = overview.index?.groups()
    if (groups === undefined)
      throw new DpsError('UNAVAILABLE', 'the node is still loading the cluster state')
    const others = otherMachines(members.records, this.#peerId, (peerId) => reports.of(peerId))
    const keepsPolicy = this.#keepsPolicy(policyOf(DEFAULT_POLICY))
    const hasOtherMachines = members.records.some(
      (each) => storesFiles(each) && machineOf(each) !== this.#peerId,
    )
    const drive = { others, groups, policyOf, keepsPolicy, hasOtherMachines }
    return { ...(await this.#rooms(options)), ...drive }
  }

  /** Checks whether other machines share the default policy, or the user has chosen it. */
  #keepsPolicy(now: Policy): boolean {
    const automatic =
      this.#list.scheme ?? (!this.isActive && schemeText(builtInPolicy(DEFAULT_POLICY)!))
    const isChosen = schemeText(now) !== automatic || Boolean(now.minCopies || now.zones)
    return isChosen || !runsOnOneMachine(this.#components.members.records)
  }

  /**
   * Returns the total size of the drive's files, including earlier versions and trash, or undefined
   * until the state has been loaded.
   */
  #filesBytes(): number | undefined {
    const groups = this.#components.overview.index?.groups()
    return groups?.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  }

  /**
   * Sets the default policy to match the disks, unless other machines share the policy or the user
   * has chosen a different one.
   */
  async #applyPolicy(options: AbortOptions): Promise<void> {
    const { cluster, members } = this.#components
    const now = policiesOf(await cluster.metadata.read(options))(DEFAULT_POLICY)
    const { scheme } = await this.#layout(options)
    if (!runsOnOneMachine(members.records)) return
    if (schemeText(now) !== schemeText(scheme)) {
      if (this.#keepsPolicy(now)) return
      const policy = { ...now, ...scheme }
      await cluster.metadata.execute({ type: 'setPolicy', name: DEFAULT_POLICY, policy }, options)
    }
    if (this.#list.scheme !== schemeText(scheme)) await this.#save({ scheme: schemeText(scheme) })
  }

  async #applyRole(options: AbortOptions): Promise<void> {
    const { cluster, members } = this.#components
    const own = members.records.find(({ peerId }) => peerId === this.#peerId)
    if (own === undefined) return
    const kind = (await this.#layout(options)).hostStores ? 'full-time' : 'witness'
    const { peerId, incarnation } = own
    if (own.kind !== kind)
      await cluster.metadata.execute({ type: 'setNode', peerId, incarnation, kind }, options)
    await this.#setDraining(peerId, false, options)
  }

  async #setDraining(peerId: string, draining: boolean, options: AbortOptions): Promise<void> {
    const { cluster, members } = this.#components
    const record = members.records.find((each) => each.peerId === peerId)
    if (record === undefined || record.draining === draining) return
    const { incarnation } = record
    await cluster.metadata.execute({ type: 'drainNode', peerId, incarnation, draining }, options)
  }

  /**
   * Removes the disks that a person has replaced, once the new disk in their folder has joined. A
   * disk is kept if removing it would make some files unreadable. It is then drained, so that the
   * other files regain their redundancy without waiting for it to return.
   */
  async #removeReplaced(options: AbortOptions): Promise<void> {
    const { cluster } = this.#components
    for (const { peerId, path, isReplaced } of this.#unlisted()) {
      const successor = this.#list.disks.find((disk) => disk.path === path)
      const record = this.#records().find((each) => each.peerId === peerId)
      const hasSuccessor = successor && this.#recordOf(successor)?.state === 'online'
      if (!isReplaced || !hasSuccessor || record?.state === 'online') continue
      if (record !== undefined) {
        const removal = { ...options, revocation: 'invitations' as const }
        const { onlyCopies } = await cluster.remove(peerId, { ...removal, dryRun: true })
        if (onlyCopies > 0) {
          await this.#setDraining(peerId, true, options)
          continue
        }
        await cluster.remove(peerId, removal)
      }
      await this.#forget({ peerId })
    }
  }
}

function schemeText({ needed, shards }: { needed: number; shards: number }): string {
  return `${needed}/${shards}`
}

/** Adds up the space that is available for files on some disks. */
function roomOf(path: string, disks: readonly Pick<DiskInfo, 'usedBytes' | 'leftBytes'>[]): Room {
  const freeBytes = total(disks, 'leftBytes')
  return { path, totalBytes: total(disks, 'usedBytes') + freeBytes, freeBytes }
}

function sameDrive(folder: string, other: string): DpsError {
  const message = `${folder} is on the same physical disk as ${other}, so they would fail together`
  return new DpsError('FAILED_PRECONDITION', message, {
    hint: 'check that the disk is mounted, and use only one folder per disk; see: dps-node disk ls',
  })
}
