/**
 * One task of a vault's writer. A turn begins with a command that fences all earlier ones: a writer that was cut off
 * can still upload, but it can't report a snapshot, retire an object, or make a file cold. A long task has several
 * turns: at {@link VaultTurn.pass} it pauses for others, and then goes on where it was.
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
  readFeatureLevel,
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
import { PACK_HEAD_LEVEL } from '../format/pack.js'
import { snapshotIdOf } from '../format/snapshot.js'
import { uploadLockEnd } from '../plan/lock-times.js'
import { Packer } from '../repository/packer.js'
import type { Repository } from '../repository/repository.js'
import type { ScratchTable } from '../repository/scratch.js'
import type { ObjectPutOptions } from '../stores/store.js'
import { emptyReport, type VaultTask } from './report.js'

/** The parts of a member that tasks use. */
export interface TurnComponents {
  metadata: StateClient
  history: Pick<History, 'openStates' | 'seal'>
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
  store: Pick<ChunkStore, 'get' | 'has'>
  writes: Pick<Writes, 'begin' | 'loader' | 'nodes'>
  /** Whether this node is connected to another one. */
  isConnected(peerId: string): boolean
  /** Whether some contents can't be read from their holders. */
  hasUnreadable(): boolean
  /** The contents that their last holders have reported as lost. */
  reportedLost(): readonly FileId[]
  /** The nodes that have too many bytes, by peer id. Empty while that is not known. */
  pressure(): ReadonlyMap<string, NodePressure>
  /** Whether a folder is on a disk that also has this node's own data. */
  isOnOwnDisk(folder: string): Promise<boolean>
  /** Adds a record to this node's audit log. */
  audit(record: { task: VaultTask; subject: string; code: 'OK' | ErrorCode }): void
  /** The cluster's time. */
  clock: Clock
  peerId: string
  log: Log
}

/** How the writer lets a task share the vault with its other tasks. */
export interface TurnSharing {
  mayPause: boolean
  /** See `Turns.isUp` and `Contender.needsObjects`. */
  isUp(how: 'pause' | 'end', needsObjects: boolean): boolean
  /** Resolves with the vault in the task's next turn. */
  pause(): Promise<VaultRecord>
  /** Whether another task has paused for this one. */
  isShared(): boolean
}

/** Maximum number of files in one command. */
export const CONTENTS_AT_ONCE = 256
const PASS_EVERY_MS = 500
/** Limits the record of the vault. Further damaged packs are found again by the next check. */
const DAMAGED_PACKS_MAX = 200

export class VaultTurn {
  readonly member: TurnComponents
  readonly repository: Repository
  readonly options: { signal: AbortSignal }
  readonly report = emptyReport()
  /** Bytes of files that the task has handled. */
  doneBytes = 0
  /** Whether the vault was found in its place. */
  hasAnswered = false
  /** How often the task has paused, and by how much the vault has grown meanwhile. */
  pauses = 0
  grownBytes = 0
  /** The objects that this task has retired. It has just read what replaces them. */
  readonly retired = new Set<string>()
  /** The number of steps that the executor has taken, by a text such as "retired packs (unused)". */
  readonly carriedOut = new Map<string, number>()
  #vault: VaultRecord
  readonly #sharing: TurnSharing
  /** The tables that were made in its earlier turns. */
  readonly #tables: Pick<ScratchTable<unknown>, 'drop'>[] = []
  readonly #limit: BandwidthLimit
  #packer: Packer | undefined
  #sidePacker: Packer | undefined
  readonly #notes = new SerialQueue()
  #isPaused = false
  /** The cluster's catalog, if {@link look} could not read it. */
  #unreadCatalog: string | undefined
  #knownLosses = 0

  /** @param vault with the turn that this node has claimed */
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

  get vault(): VaultRecord {
    return this.#vault
  }

  /** For a task that keeps its progress in the state: whether it should end now, because others wait. */
  get isUp(): boolean {
    return this.#sharing.isUp('end', true)
  }

  /** Whether another task has paused for this one. It may rely on any pack. */
  get isShared(): boolean {
    return this.#sharing.isShared()
  }

  /** Whether this task, another one or a reader has noticed a loss since {@link look}. */
  get hasNewLosses(): boolean {
    return this.repository.losses > this.#knownLosses
  }

  /** Whether the store lacks the cluster's catalog, as every older copy does. */
  get lacksCatalog(): boolean {
    const { catalog } = this.#vault.state
    return catalog !== '' && !this.repository.isListed(catalog)
  }

  /**
   * Pauses if it is time to let other tasks work. Calls must not overlap, and no command of this task may be on its way.
   * Afterwards {@link vault} has another token, and maybe another state.
   *
   * @param options.needsObjects false if a prune may delete objects meanwhile
   * @param options.beforePause runs only if the task does pause, while it still has the turn
   * @throws ABORTED if the settings or the writer have changed, and the errors of the packer
   */
  async pass({ needsObjects = true, beforePause = async () => {} } = {}): Promise<void> {
    const { repository } = this
    if (!this.#sharing.mayPause || !this.#sharing.isUp('pause', needsObjects)) return
    await beforePause()
    // Otherwise the next task would upload these blobs again.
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

  /** Lets other tasks pass while `work` goes on, which may wait for them. It must only read the vault. */
  async passDuring(work: Promise<void>): Promise<void> {
    const ended = new AbortController()
    const settled = work.catch(() => {}).then(() => ended.abort())
    try {
      while (
        await delay(PASS_EVERY_MS, ended).then(
          () => true,
          () => false,
        )
      )
        await this.pass()
    } finally {
      await settled
    }
    return work
  }

  /** A linearizable read. @throws ABORTED if the turn is over */
  async view(): Promise<View> {
    const view = await this.member.metadata.read(this.options)
    vaultInTurn(view, this.#vault)
    return view
  }

  /**
   * Finds out what the store has now.
   *
   * @param options.onlyReads goes on with a part of it, and also after a take-over
   * @param options.isBrief lists only a few packs of a large vault, if nothing suggests that the index is out of date
   * @throws the errors of {@link checkOwner}
   */
  async look({ isFull = false, onlyReads = false, isBrief = false } = {}): Promise<void> {
    const { repository, options } = this
    await this.view()
    repository.reader.forget()
    for (const name of this.#vault.state.damagedPacks) repository.damaged.add(name)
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
      // Otherwise the other tasks need this listing too.
      ...(isKnown && !isBrief && { pass: () => this.pass() }),
    })
    this.#knownLosses = repository.losses
    if (!onlyReads) repository.checkListed()
  }

  /** False after an interrupted task, the work of another writer or cluster, a set-back, or a loss. */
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

  /** Whether another cluster or the store itself may have changed the vault. */
  #mayHaveChanged(): boolean {
    const { settings, state } = this.#vault
    return (
      settings.isReadOnly ||
      this.lacksCatalog ||
      state.damage?.isTreated === false ||
      state.failures.some(({ isUnreadable }) => isUnreadable)
    )
  }

  /** A store may refuse only some objects, so only the refused one tells that it is back. @throws READ_REFUSED */
  async checkNothingRefused(): Promise<void> {
    const { repository, options } = this
    const { refused } = repository
    repository.checkAllSeen()
    if (refused !== undefined) await repository.readWhole(refused, options)
    if (repository.refused === refused) repository.refused = undefined
  }

  /**
   * For a task that writes or deletes without reading the snapshots. Reads them only if they aren't those that the cluster has noted.
   *
   * @throws FAILED_PRECONDITION if a newer program has made one
   */
  async checkNothingNewer(): Promise<void> {
    const { repository, options } = this
    const { newest, snapshots } = this.#vault.state
    const names = repository.names('snapshots')
    const areNoted = names.length === snapshots && (!newest || names.includes(newest.name))
    if (!areNoted) await repository.snapshots({ ...options, onRefusal: () => {} })
  }

  /**
   * Each cluster that takes a vault over adds a key. So an unknown key means that this cluster must stop writing.
   *
   * @throws FAILED_PRECONDITION if another cluster has the vault, UNAVAILABLE if a listing may be incomplete, or if the
   * store was set back during the task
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
    // Another step of a cooling has replaced it meanwhile.
    if (catalog !== this.#vault.state.catalog) return
    repository.catalogs.delete(catalog)
    const { name, settings } = this.#vault
    throw new DpsError('UNAVAILABLE', `${settings.location} has lost its newest objects`, {
      hint: `if it is an older copy, connect the right disk. Otherwise run: dps-node vault run ${name}`,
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
   * Records changes in the replicated state. After a failure, the task must end.
   *
   * @param replacedCatalogs earlier catalogs of this cluster, which the same command retires
   */
  note(changes: Partial<VaultState>, replacedCatalogs: string[] = []): Promise<void> {
    for (const name of replacedCatalogs) {
      const isReplaced = changes.catalog !== undefined && changes.catalog !== name
      assert(isObjectName('catalogs', name) && isReplaced, `V3: ${name} is not a replaced catalog`)
    }
    return this.#notes.run(() => this.#note(changes, replacedCatalogs, false))
  }

  /**
   * Like {@link note}, and changes the queue of retired objects in the same command. Only the executor may call it.
   *
   * @param queue.retired becomes the newest batch
   * @param queue.isDeleted removes the oldest batch
   */
  changeQueue(
    changes: Partial<VaultState>,
    { retired = [] as string[], isDeleted = false },
  ): Promise<void> {
    return this.#notes.run(() => this.#note(changes, retired, isDeleted))
  }

  /** Records only the failures, and only if they change. It may be called at any time, and does nothing in a pause. */
  noteFailures(change: (before: VaultState['failures']) => VaultState['failures']): Promise<void> {
    return this.#notes.run(async () => {
      const { state } = this.#vault
      const failures = change(state.failures)
      if (this.#isPaused || JSON.stringify(failures) === JSON.stringify(state.failures)) return
      await this.#record({ ...state, failures })
    })
  }

  async #note(changes: Partial<VaultState>, retired: string[], isDeleted: boolean): Promise<void> {
    const damagedPacks = [...this.repository.damaged].slice(0, DAMAGED_PACKS_MAX)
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
      // The repository follows this node's state, which must not lag behind.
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

  /** The only way to write. It makes a new key if a node has left, and uploads the keys that the store lacks. */
  async packer(): Promise<Packer> {
    if (this.#packer !== undefined) return this.#packer
    const { member, repository, options } = this
    const { settings, state } = this.#vault
    const view = await this.view()
    const { id, membership } = state.keys.at(-1)!
    // The only member that has the key may be away.
    const known = await member.memberKeys.find(id, options).catch(() => undefined)
    if (known === undefined || membership !== (await membershipOf(view))) {
      await this.note({ keys: [...state.keys, await newKey(member.memberKeys, view, settings)] })
    }
    const { keys } = this.#vault.state
    for (const object of keys.map(keyObject)) {
      const stored = await repository.readWhole(object.name, options)
      if (stored === undefined) await repository.put(object, this.#putOptions())
    }
    const key = await member.memberKeys.find(keys.at(-1)!.id, options)
    const hasHeads = readFeatureLevel(view) >= PACK_HEAD_LEVEL
    this.#packer = new Packer(repository, key, () => this.#putOptions(), { hasHeads })
    return this.#packer
  }

  /** A second packer, for files whose uploads go on while {@link packer} writes a catalog. */
  async sidePacker(): Promise<Packer> {
    this.#sidePacker ??= (await this.packer()).urgentTwin()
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

  /** Waits for uploads that still run, and completes the report. @param options.isLast false if another task goes on */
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

/** Says if the store lacks snapshots that the cluster has made. Only a member can know this. */
export function rollbackOf({ repository, vault }: VaultTurn): string | undefined {
  const { newest, snapshots } = vault.state
  // Another cluster may be pruning it.
  if (vault.settings.isReadOnly) return undefined
  const listed = repository.names('snapshots')
  if (newest !== undefined && !listed.includes(newest.name)) {
    return `it serves an old state: its newest snapshot (${new Date(newest.timeMs).toISOString()}) is gone`
  }
  return listed.length < snapshots
    ? `it has lost ${plural(snapshots - listed.length, 'snapshot')}`
    : undefined
}

export async function newKey(
  memberKeys: Pick<MemberKeys, 'createSecret'>,
  view: View,
  { recipient }: Pick<VaultSettings, 'recipient'>,
): Promise<VaultKey> {
  const membership = await membershipOf(view)
  const key = await memberKeys.createSecret()
  return { id: key.id, wrapped: wireBytes(await wrapKey(key, recipient)), membership }
}

/** The cluster and the number of nodes that have left it. Joins don't change it. */
async function membershipOf(view: View): Promise<string> {
  const members = (await listNodes(view)).filter(({ state }) => state !== 'removed')
  const { clusterId = '', nextIncarnation = 1 } = readCluster(view) ?? {}
  return `${clusterId} ${nextIncarnation - 1 - members.length}`
}
