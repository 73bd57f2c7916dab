/**
 * The context in which one task of a vault's writer runs. It gives the task access to the
 * repository and the replicated state, and enforces the rules that make this safe.
 *
 * A task works in turns, and each turn starts with a command that fences all earlier ones. Every
 * state change carries the turn's fencing token. A writer that was cut off can therefore still
 * upload objects, but it can't record a snapshot, retire an object, or make a file cold. Other
 * clusters don't share this state, so they are detected through the store instead: a take-over adds
 * a key, and an unknown key stops this cluster from writing.
 *
 * A long task has several turns. At {@link VaultTurn.yield} it flushes its uploads, pauses for
 * other tasks, and then resumes where it was, with a new token. The vault may have changed during
 * the pause, which the task can detect through `pauses` and `hasNewLosses`.
 *
 * State changes are serialized, because each command replaces the vault's whole state. Uploads go
 * through {@link VaultTurn.packer}, which applies the bandwidth limit and Object Lock, and rotates
 * the encryption key after a node has left the cluster.
 */

import {
  assert,
  BandwidthLimit,
  type Clock,
  DpsError,
  delay,
  type ErrorCode,
  plural,
  SerialQueue,
  wireBytes,
} from '../../base/index.js'
import {
  type FileId,
  type History,
  listNodes,
  type MemberKeys,
  readCluster,
  type StateClient,
  type VaultKey,
  type VaultRecord,
  type VaultSettings,
  type VaultState,
  type View,
  vaultInTurn,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { NodePressure } from '../../placement/index.js'
import type { ChunkStore } from '../../store/index.js'
import type { Writes } from '../../write/index.js'
import { isObjectName } from '../format/envelope.js'
import { keyObject, wrapKey } from '../format/keys.js'
import { snapshotIdOf } from '../format/snapshot.js'
import { uploadLockEnd } from '../plan/lock-times.js'
import { Packer } from '../repository/packer.js'
import type { Repository } from '../repository/repository.js'
import type { ScratchTable } from '../repository/scratch.js'
import type { ObjectPutOptions } from '../stores/store.js'
import { emptyReport, type VaultTask } from './report.js'

/** The components of a member that vault tasks use. */
export interface TurnComponents {
  metadata: StateClient
  history: Pick<History, 'openStates' | 'seal'>
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
  store: Pick<ChunkStore, 'get' | 'has'>
  writes: Pick<Writes, 'begin' | 'loader' | 'nodes'>
  /** Checks whether this node is connected to the given peer. */
  isConnected(peerId: string): boolean
  /** Checks whether any files can't be read from the nodes that should store them. */
  hasUnreadable(): boolean
  /** Returns the files and segments that their last holders have reported as lost. */
  reportedLost(): readonly FileId[]
  /**
   * Returns the nodes that are running out of space, keyed by peer id. It is empty while that is
   * unknown.
   */
  pressure(): ReadonlyMap<string, NodePressure>
  /** Checks whether a folder is on the same disk as any of this node's own data. */
  isOnOwnDisk(folder: string): Promise<boolean>
  /** Adds a record to this node's audit log. */
  audit(record: { task: VaultTask; subject: string; code: 'OK' | ErrorCode }): void
  /** The cluster-wide clock. */
  clock: Clock
  peerId: string
  log: Log
}

/** The callbacks through which a task shares access to the vault with the writer's other tasks. */
export interface TurnSharing {
  mayPause: boolean
  /**
   * Checks whether the task should pause or end so that another task can run. See `Turns.isUp` and
   * `Contender.needsObjects`.
   */
  isUp(how: 'pause' | 'end', needsObjects: boolean): boolean
  /**
   * Yields to the other tasks, and resolves with the vault's record once this task may continue.
   */
  pause(): Promise<VaultRecord>
  /** Checks whether another task has started and is currently paused. */
  isShared(): boolean
}

/** Maximum number of files in one replicated command that a vault task sends. */
export const CONTENTS_AT_ONCE = 256
const PASS_EVERY_MS = 500
/**
 * Maximum number of corrupt packs that are stored in the vault's record. Any others are
 * rediscovered by the next check.
 */
const CORRUPT_PACKS_MAX = 200

/**
 * The state of one running vault task: its fencing token, its report, its packers, and its access
 * to the repository.
 */
export class VaultTurn {
  readonly member: TurnComponents
  readonly repository: Repository
  readonly options: { signal: AbortSignal }
  readonly report = emptyReport()
  /** The number of bytes of file data that the task has processed so far. */
  doneBytes = 0
  /** True once the task has successfully listed the vault at its location. */
  hasAnswered = false
  /**
   * The number of times that the task has paused. `grownBytes` is how much the vault grew during
   * those pauses.
   */
  pauses = 0
  grownBytes = 0
  /**
   * The objects that this task has retired. Their replacements have just been read, and don't have
   * to be verified again.
   */
  readonly retired = new Set<string>()
  /**
   * The number of steps that the executor has performed, keyed by a description such as "retired
   * packs (unused)".
   */
  readonly carriedOut = new Map<string, number>()
  #vault: VaultRecord
  readonly #sharing: TurnSharing
  /** The scratch tables that the task created before its last pause. */
  readonly #tables: Pick<ScratchTable<unknown>, 'drop'>[] = []
  readonly #limit: BandwidthLimit
  #packer: Packer | undefined
  #sidePacker: Packer | undefined
  readonly #notes = new SerialQueue()
  #isPaused = false
  /** The name of the cluster's catalog, if {@link refresh} could not read it. */
  #unreadCatalog: string | undefined
  #knownLosses = 0

  /**
   * Creates the context for a task.
   *
   * @param vault the vault's record, with the fencing token that this node has claimed
   */
  constructor(
    member: TurnComponents,
    vault: VaultRecord,
    repository: Repository,
    signal: AbortSignal,
    sharing: TurnSharing,
  ) {
    this.#sharing = sharing
    this.member = member
    this.repository = repository
    this.options = { signal }
    this.#vault = vault
    this.#limit = new BandwidthLimit(vault.settings.limitBytesPerSecond)
  }

  /**
   * The vault's record as of the task's start or last resumption, including the changes that the
   * task has committed since.
   */
  get vault(): VaultRecord {
    return this.#vault
  }

  /**
   * True if the task should end now because other tasks are waiting. Used by tasks that save their
   * progress in the replicated state instead of pausing.
   */
  get isUp(): boolean {
    return this.#sharing.isUp('end', true)
  }

  /** True if another task is currently paused. That task may be relying on any pack. */
  get isShared(): boolean {
    return this.#sharing.isShared()
  }

  /** True if any task or reader has detected a loss since the last {@link refresh}. */
  get hasNewLosses(): boolean {
    return this.repository.losses > this.#knownLosses
  }

  /**
   * True if the store is missing the cluster's current catalog. This is always the case if the
   * store holds an older copy of the vault.
   */
  get lacksCatalog(): boolean {
    const { catalog } = this.#vault.state
    return catalog !== '' && !this.repository.isListed(catalog)
  }

  /**
   * Pauses the task if it is time to let other tasks run. After a pause, {@link vault} has a new
   * fencing token and possibly a different state. Calls must not overlap, and none of this task's
   * commands may be in flight.
   *
   * @param options.needsObjects false if a prune may delete objects during the pause
   * @param options.beforePause called only if the task actually pauses, while it still has the turn
   * @throws ABORTED if the settings or the writer have changed, and any error from the packer
   */
  async yield({ needsObjects = true, beforePause = async () => {} } = {}): Promise<void> {
    const { repository } = this
    if (!this.#sharing.mayPause || !this.#sharing.isUp('pause', needsObjects)) return
    await beforePause()
    // Flush first, or the next task would upload the same blobs again.
    await this.#packer?.flush()
    this.#tables.push(...repository.index.scratch.takeNewTables())
    const { storedBytes } = repository
    this.#isPaused = true
    this.pauses++
    await this.#notes.settled()
    this.#vault = await this.#sharing.pause()
    this.#isPaused = false
    this.grownBytes += repository.storedBytes - storedBytes
  }

  /**
   * Waits for `work`, and periodically lets other tasks run, because `work` may depend on them.
   * `work` must not write to the vault.
   */
  async yieldDuring(work: Promise<void>): Promise<void> {
    const ended = new AbortController()
    const settled = work.catch(() => {}).then(() => ended.abort())
    try {
      while (
        await delay(PASS_EVERY_MS, ended).then(
          () => true,
          () => false,
        )
      )
        await this.yield()
    } finally {
      await settled
    }
    return work
  }

  /**
   * Returns a linearizable view of the replicated state.
   *
   * @throws ABORTED if the task's fencing token is stale
   */
  async view(): Promise<View> {
    const view = await this.member.metadata.read(this.options)
    vaultInTurn(view, this.#vault)
    return view
  }

  /**
   * Refreshes the listings of the vault's catalogs, snapshots, keys and packs.
   *
   * @param options.onlyReads continues even if the listings are incomplete or another cluster has
   *   taken over
   * @param options.isBrief lists only a few packs of a large vault, unless there is a sign that the
   *   index is stale
   * @throws the same errors as {@link checkOwner}
   */
  async refresh({ isFull = false, onlyReads = false, isBrief = false } = {}): Promise<void> {
    const { repository, options } = this
    await this.view()
    repository.reader.clearCache()
    for (const name of this.#vault.state.damagedPacks) repository.corruptPacks.add(name)
    repository.refused ??= this.#vault.state.failures.find(({ refused }) => refused)?.refused
    await repository.readCatalogs({ ...options, isFull })
    const { catalog } = this.#vault.state
    this.#unreadCatalog = repository.catalogs.has(catalog) ? undefined : catalog
    await repository.list('snapshots', options)
    await repository.list('keys', options)
    this.hasAnswered = true
    if (!onlyReads) this.#checkKeys()
    const isKnown = this.#isAsNoted() || (this.isShared && !this.#mayHaveChanged())
    await repository.refresh({
      ...options,
      isFull,
      isBrief: isBrief && isKnown,
      // Pause only if the index is current. Otherwise the other tasks need this listing too.
      ...(isKnown && !isBrief && { pass: () => this.yield() }),
    })
    this.#knownLosses = repository.losses
    if (!onlyReads) repository.checkListed()
  }

  /**
   * Checks whether the local index matches the vault's recorded state. They differ after an
   * interrupted task, a write by another writer or cluster, a rollback, or a loss.
   */
  #isAsNoted(): boolean {
    const { index, storedBytes } = this.repository
    const { state } = this.#vault
    return (
      state.newest !== undefined &&
      index.note('verified') === state.newest.name &&
      storedBytes === state.storedBytes &&
      !this.#mayHaveChanged()
    )
  }

  /** Checks whether another cluster, or the store itself, may have changed the vault. */
  #mayHaveChanged(): boolean {
    const { settings, state } = this.#vault
    return (
      settings.isReadOnly ||
      this.lacksCatalog ||
      state.damage?.isTreated === false ||
      state.failures.some(({ isUnreadable }) => isUnreadable)
    )
  }

  /**
   * Checks that the store is no longer withholding anything. It reads the last refused object
   * again, because a store may refuse only some objects.
   *
   * @throws UNAVAILABLE with the reason READ_REFUSED if an object or a listing is still refused
   */
  async checkNothingRefused(): Promise<void> {
    const { repository, options } = this
    const { refused } = repository
    repository.checkAllSeen()
    if (refused !== undefined) await repository.readWhole(refused, options)
    if (repository.refused === refused) repository.refused = undefined
  }

  /**
   * Checks that no snapshot was written by a newer version of dps-node. Intended for tasks that
   * write or delete without reading the snapshots. The snapshots are read only if the listing
   * differs from the cluster's record.
   *
   * @throws FAILED_PRECONDITION if a newer version has written a snapshot
   */
  async checkNothingNewer(): Promise<void> {
    const { repository, options } = this
    const { newest, snapshots } = this.#vault.state
    const names = repository.names('snapshots')
    const areNoted = names.length === snapshots && (!newest || names.includes(newest.name))
    if (!areNoted) await repository.snapshots({ ...options, onRefusal: () => {} })
  }

  /**
   * Checks that this cluster still owns the vault. Every take-over adds a key, so an unknown key
   * means that this cluster must stop writing.
   *
   * @throws FAILED_PRECONDITION if another cluster has taken over the vault
   * @throws UNAVAILABLE if a listing may be incomplete, or if the store was rolled back during the
   *   task
   */
  async checkOwner(): Promise<void> {
    await this.repository.list('keys', this.options)
    this.#checkKeys()
    this.repository.checkListed()
    await this.#checkCatalog()
  }

  async #checkCatalog(): Promise<void> {
    const { repository, options } = this
    const { catalog } = this.#vault.state
    if (catalog === this.#unreadCatalog || !(await repository.hasLost(catalog, options))) return
    // Another offloading step has replaced the catalog in the meantime.
    if (catalog !== this.#vault.state.catalog) return
    repository.catalogs.delete(catalog)
    const { name, settings } = this.#vault
    throw new DpsError('UNAVAILABLE', `${settings.location} has lost its newest objects`, {
      hint: `if this is an older copy of the vault, connect the right disk. Otherwise run: dps-node vault run ${name}`,
    })
  }

  #checkKeys(): void {
    const { name, settings, state } = this.#vault
    const known = [...state.keys.map((key) => keyObject(key).name), ...state.foreignKeys]
    if (settings.isReadOnly || this.repository.names('keys').every((key) => known.includes(key)))
      return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `another cluster has taken over ${settings.location}`,
      {
        hint: `to take it back, stop that cluster, then run: dps-node vault take-over ${name}`,
      },
    )
  }

  /**
   * Commits changes to the vault's record in the replicated state. If this fails, the task must
   * end.
   *
   * @param replacedCatalogs this cluster's earlier catalogs, which the same command retires
   */
  commit(changes: Partial<VaultState>, replacedCatalogs: string[] = []): Promise<void> {
    for (const name of replacedCatalogs) {
      const isReplaced = changes.catalog !== undefined && changes.catalog !== name
      assert(isObjectName('catalogs', name) && isReplaced, `V3: ${name} is not a replaced catalog`)
    }
    return this.#notes.run(() => this.#note(changes, replacedCatalogs, false))
  }

  /**
   * Commits changes like {@link commit}, and updates the queue of retired objects in the same
   * command. Only the executor may call this.
   *
   * @param queue.retired the objects to append to the queue as a new batch
   * @param queue.isDeleted if true, the oldest batch is removed from the queue
   */
  changeQueue(
    changes: Partial<VaultState>,
    { retired = [] as string[], isDeleted = false },
  ): Promise<void> {
    return this.#notes.run(() => this.#note(changes, retired, isDeleted))
  }

  /**
   * Updates the vault's recorded failures if they have changed, and leaves the rest of its state
   * alone. It is safe to call at any time, and does nothing while the task is paused.
   */
  commitFailures(
    change: (before: VaultState['failures']) => VaultState['failures'],
  ): Promise<void> {
    return this.#notes.run(async () => {
      const { state } = this.#vault
      const failures = change(state.failures)
      if (this.#isPaused || JSON.stringify(failures) === JSON.stringify(state.failures)) return
      await this.#record({ ...state, failures })
    })
  }

  async #note(changes: Partial<VaultState>, retired: string[], isDeleted: boolean): Promise<void> {
    const damagedPacks = [...this.repository.corruptPacks].slice(0, CORRUPT_PACKS_MAX)
    const state = {
      ...this.#vault.state,
      damagedPacks,
      packs:
        this.repository.index.counters.packs -
        retired.filter((name) => this.repository.index.pack(name)).length,
      storedBytes: this.repository.storedBytes,
      ...changes,
    }
    if (retired.length === 0) return this.#record(state, retired, isDeleted)
    await this.repository.hide(retired, async () => {
      await this.#record(state, retired, isDeleted)
      // The repository reads the queue from this node's replica, so wait until that has applied the
      // command.
      await this.view()
    })
  }

  async #record(state: VaultState, retired: string[] = [], isDeleted = false): Promise<void> {
    const { id, turn } = this.#vault
    await this.member.metadata.execute(
      { type: 'noteVault', id, turn, state, retired, isDeleted },
      this.options,
    )
    this.#vault = { ...this.#vault, state }
  }

  /**
   * Returns the task's packer, through which all of its uploads must go. The first call creates a
   * new encryption key if a node has left the cluster, and uploads any keys that are missing from
   * the store.
   */
  async packer(): Promise<Packer> {
    if (this.#packer !== undefined) return this.#packer
    const { member, repository, options } = this
    const { settings, state } = this.#vault
    const view = await this.view()
    const { id, membership } = state.keys.at(-1)!
    // The only member that has the key may be offline.
    const known = await member.memberKeys.find(id, options).catch(() => undefined)
    if (known === undefined || membership !== (await membershipOf(view))) {
      await this.commit({ keys: [...state.keys, await newKey(member.memberKeys, view, settings)] })
    }
    const { keys } = this.#vault.state
    for (const object of keys.map(keyObject)) {
      const stored = await repository.readWhole(object.name, options)
      if (stored === undefined) await repository.put(object, this.#putOptions())
    }
    const key = await member.memberKeys.find(keys.at(-1)!.id, options)
    this.#packer = new Packer(repository, key, () => this.#putOptions())
    return this.#packer
  }

  /**
   * Returns a second packer, whose file uploads can continue while {@link packer} writes a catalog.
   */
  async sidePacker(): Promise<Packer> {
    this.#sidePacker ??= (await this.packer()).concurrentPacker()
    return this.#sidePacker
  }

  #putOptions(): ObjectPutOptions {
    const { settings } = this.#vault
    const untilMs = uploadLockEnd(this.#vault, this.repository.store.now())
    return {
      ...this.options,
      limit: this.#limit,
      ...(settings.lockMs > 0 && { lockUntilMs: untilMs }),
    }
  }

  /**
   * Waits for any remaining uploads, completes the report, and deletes the task's temporary data.
   *
   * @param options.isLast false if another task is still active, whose temporary data must be kept
   */
  async end({ isLast }: { isLast: boolean }): Promise<void> {
    await this.#packer?.settled()
    await this.#sidePacker?.settled()
    const { newest, storedBytes } = this.#vault.state
    this.report.snapshotId = newest ? snapshotIdOf(newest.name) : ''
    this.report.isComplete = newest?.missing === 0
    this.report.storedBytes = storedBytes
    this.report.uploadedBytes =
      (this.#packer?.uploadedBytes ?? 0) + (this.#sidePacker?.uploadedBytes ?? 0)
    const made = this.#isPaused ? [] : this.repository.index.scratch.takeNewTables()
    await this.repository.dropTemporary(isLast ? undefined : [...this.#tables, ...made])
  }
}

/**
 * Returns a message if the store is missing snapshots that this cluster created, and undefined
 * otherwise. Only a member of the cluster can detect this.
 */
export function rollbackOf({ repository, vault }: VaultTurn): string | undefined {
  const { newest, snapshots } = vault.state
  // Another cluster may be pruning a read-only vault.
  if (vault.settings.isReadOnly) return undefined
  const listed = repository.names('snapshots')
  if (newest !== undefined && !listed.includes(newest.name)) {
    return `it has been rolled back: its newest snapshot (${new Date(newest.timeMs).toISOString()}) is missing`
  }
  return listed.length < snapshots
    ? `it has lost ${plural(snapshots - listed.length, 'snapshot')}`
    : undefined
}

/**
 * Generates a new encryption key for a vault, and wraps it so that the vault's 24 words can decrypt
 * it.
 */
export async function newKey(
  memberKeys: Pick<MemberKeys, 'createSecret'>,
  view: View,
  { recipient }: Pick<VaultSettings, 'recipient'>,
): Promise<VaultKey> {
  const membership = await membershipOf(view)
  const key = await memberKeys.createSecret()
  return { id: key.id, wrapped: wireBytes(await wrapKey(key, recipient)), membership }
}

/**
 * Returns a string that changes whenever a node leaves the cluster, but not when one joins. It
 * consists of the cluster id and the number of nodes that have left.
 */
async function membershipOf(view: View): Promise<string> {
  const members = (await listNodes(view)).filter(({ state }) => state !== 'removed')
  const { clusterId = '', nextIncarnation = 1 } = readCluster(view) ?? {}
  return `${clusterId} ${nextIncarnation - 1 - members.length}`
}
