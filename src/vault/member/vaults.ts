/**
 * Manages a cluster's vaults on one member. It fetches their keys, runs a writer for each vault
 * that is assigned to this node, and forwards tasks for other vaults to their writers. If the
 * writer of an S3 vault goes offline, the Raft leader takes over its role.
 */

import { isDeepStrictEqual } from 'node:util'
import {
  type AbortOptions,
  DpsError,
  forEachConcurrently,
  PacedWorker,
  type Part,
  systemTime,
} from '../../base/index.js'
import type { WatchedVault } from '../../healing/index.js'
import type { Alert } from '../../health/index.js'
import {
  asObserved,
  type Getter,
  isInS3,
  isLeading,
  listVaults,
  type Metadata,
  type NodeRecord,
  type ReadOptions,
  readNode,
  VAULTS_KEY,
  type VaultRecord,
  vaultNamed,
} from '../../metadata/index.js'
import { snapshotIdOf } from '../format/snapshot.js'
import {
  VAULT_TASKS,
  type VaultActivity,
  type VaultReport,
  type VaultTaskRequest,
} from '../tasks/report.js'
import type { WriterClient } from './calls.js'
import type { VaultReads } from './reads.js'
import type { Repositories, SnapshotList } from './repositories.js'
import { describeOfflineFolder, shortcomingOf, vaultAlerts, watchedVault } from './status.js'
import type { TrafficMeter } from './traffic-meter.js'
import { notWriter, VaultWriter, type VaultWriterComponents } from './writer.js'

export interface VaultsComponents extends VaultWriterComponents {
  metadata: Metadata
  repositories: Pick<Repositories, 'of' | 'loginOf' | 'keepOnly' | 'snapshotsOf'>
  reads: Pick<VaultReads, 'onFailure'>
  meter: Pick<TrafficMeter, 'total'>
  /** Returns the node records, with each node's state as this node observes it. */
  records(): readonly NodeRecord[]
  /** The client for calling other members' writers. Undefined if the node has no network. */
  client: Pick<WriterClient, 'run' | 'activity' | 'snapshots'> | undefined
}

/**
 * The settings and status of a vault. The fields are described in `protos/dps/api/v1/vaults.proto`.
 */
export interface VaultInfo {
  summary: WatchedVault
  location: string
  endpoint: string
  paths: string[]
  excludedPaths: string[]
  limitBytesPerSecond: number
  lockMs: number
  lockedUntilMs: number
  isReadOnly: boolean
  writer: string
  snapshots: number
  newestId: string
  activity: VaultActivity | undefined
  alerts: Alert[]
  shortcoming: string
  isOnOwnDisk: boolean
}

const POLL_MS = 2_000

/**
 * The node's vault service. It starts and stops the local writers according to the replicated
 * state, and routes each request to the member that is the vault's writer.
 */
export class Vaults implements Part {
  readonly serviceId = 'vaults'
  readonly #components: VaultsComponents
  readonly #worker: PacedWorker
  /** The writers that run on this node, keyed by vault name. */
  readonly #writers = new Map<string, VaultWriter>()
  /** The vault ids at the last poll, joined with commas. */
  #ids: string | undefined

  constructor(components: VaultsComponents) {
    this.#components = components
    this.#worker = new PacedWorker(
      { ...systemTime, log: components.log },
      (signal) => this.#step({ signal }),
      {
        name: this.serviceId,
        follow: () => [
          components.metadata.onApplied((keys) => {
            if (keys === 'all' || keys.includes(VAULTS_KEY)) this.#worker.wake()
            this.#worker.noteChange()
            for (const writer of this.#writers.values()) writer.noteChange()
          }),
          components.reads.onFailure(({ name }) => this.#writers.get(name)?.reportReadFailure()),
        ],
        slowsWhenIdle: true,
        retryMaxMs: 15_000,
      },
    )
  }

  /** Starts watching the replicated state for vaults whose writer is this node. */
  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Aborts all running tasks, and waits for the writers to stop. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    const reason = new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' })
    await Promise.all([...this.#writers.values()].map((writer) => writer.stop(reason)))
  }

  /** Whether a vault that this node writes may still have files that are on no member. */
  mayRecall(state: Getter): boolean {
    return listVaults(state).some(
      (vault) =>
        vault.writer === this.#components.peerId &&
        vault.state.newest !== undefined &&
        this.#writers.get(vault.name)?.isSearched !== true,
    )
  }

  /** Returns the settings, status, alerts and current activity of every vault. */
  async list(options: ReadOptions = {}): Promise<VaultInfo[]> {
    const { metadata, clock, meter, records } = this.#components
    const view = asObserved(await metadata.read(options), records())
    const describe = async (vault: VaultRecord): Promise<VaultInfo> => {
      const { location, endpoint, paths, limitBytesPerSecond, lockMs, isReadOnly } = vault.settings
      const { lockedUntilMs, snapshots, newest } = vault.state
      return {
        summary: watchedVault(view, vault, meter.total(vault, clock.now())),
        location,
        endpoint,
        paths: [...paths],
        excludedPaths: [...(vault.settings.excludedPaths ?? [])],
        limitBytesPerSecond,
        lockMs,
        lockedUntilMs,
        isReadOnly,
        writer: readNode(view, vault.writer)?.name || vault.writer,
        snapshots,
        newestId: newest ? snapshotIdOf(newest.name) : '',
        activity: await this.#activityOf(vault, options),
        alerts: vaultAlerts(view, vault, clock.now()),
        shortcoming: shortcomingOf(view, vault),
        isOnOwnDisk: vault.state.isOnOwnDisk === true,
      }
    }
    return Promise.all(listVaults(view).map(describe))
  }

  /**
   * Runs a task on the vault's writer, and returns its report. The task waits for its turn if
   * another one is running. A change of the vault's settings or writer aborts the task, except that
   * a recall then continues, because a take-over is expected during a rebuild.
   *
   * @throws NOT_FOUND if the vault doesn't exist
   * @throws UNAVAILABLE if the store is unreachable or the node with the vault's folder is offline
   * @throws any other error from the store
   */
  async run(request: VaultTaskRequest, options: AbortOptions = {}): Promise<VaultReport> {
    const { metadata } = this.#components
    const setupIn = (view: Getter) => {
      const { id, writer, settings } = vaultNamed(view, request.name)
      return { id, writer, settings }
    }
    for (;;) {
      const view = await metadata.read(options)
      const before = setupIn(view)
      try {
        return await this.#runOnWriter(view, request, options)
      } catch (error) {
        if (request.task !== 'recall') throw error
        const after = await metadata.read(options).then(setupIn, () => before)
        if (isDeepStrictEqual(before, after)) throw error
      }
    }
  }

  async #runOnWriter(
    view: Getter,
    request: VaultTaskRequest,
    options: AbortOptions,
  ): Promise<VaultReport> {
    const { client, isConnected, peerId } = this.#components
    const vault = vaultNamed(view, request.name)
    if (client !== undefined && isConnected(vault.writer))
      return client.run(vault, request, options)
    if (vault.writer !== peerId && !isInS3(vault.settings)) throw folderIsAway(view, vault)
    if (vault.writer !== peerId) await this.#replaceWriter(vault, options)
    return this.runHere(request, options)
  }

  /**
   * Runs a task on this node. Unlike {@link run}, it never forwards the task, and fails if this
   * node is not the vault's writer.
   *
   * @throws INVALID_ARGUMENT if the task is unknown
   */
  async runHere(request: VaultTaskRequest, options: AbortOptions): Promise<VaultReport> {
    if (!VAULT_TASKS.includes(request.task)) {
      throw new DpsError('INVALID_ARGUMENT', `the task must be one of: ${VAULT_TASKS.join(', ')}`)
    }
    await this.#components.metadata.read(options)
    this.#worker.wake()
    await this.#worker.settled(options)
    const writer = this.#writers.get(request.name)
    if (writer === undefined) throw notWriter(request.name)
    return writer.run(request, options)
  }

  /**
   * Lists the most recent snapshots of a vault, through its writer if that is connected.
   *
   * @throws NOT_FOUND if the vault doesn't exist
   * @throws UNAVAILABLE if the store is unreachable or the node with the vault's folder is offline
   * @throws any other error from the store
   */
  async snapshots(name: string, options: AbortOptions = {}): Promise<SnapshotList> {
    const { metadata, repositories, client, isConnected, peerId } = this.#components
    const view = await metadata.read(options)
    const vault = vaultNamed(view, name)
    if (client !== undefined && isConnected(vault.writer)) return client.snapshots(vault, options)
    if (vault.writer !== peerId && !isInS3(vault.settings)) throw folderIsAway(view, vault)
    return repositories.snapshotsOf(vault, options)
  }

  /**
   * Serves a {@link snapshots} request from another member. Fails if this node is not the vault's
   * writer.
   */
  async snapshotsHere(name: string, options: AbortOptions): Promise<SnapshotList> {
    const { metadata, repositories, peerId } = this.#components
    const vault = vaultNamed(await metadata.read(options), name)
    if (vault.writer !== peerId) throw notWriter(name)
    return repositories.snapshotsOf(vault, options)
  }

  /**
   * Returns the task that this node is running for a vault, or undefined if it is idle or is not
   * the writer.
   */
  activityHere(name: string): VaultActivity | undefined {
    return this.#writers.get(name)?.activity
  }

  async #activityOf(vault: VaultRecord, options: AbortOptions): Promise<VaultActivity | undefined> {
    const { client, isConnected } = this.#components
    if (!isConnected(vault.writer)) return this.activityHere(vault.name)
    return client?.activity(vault, options).catch(() => undefined)
  }

  async #step(options: AbortOptions): Promise<number | undefined> {
    const { metadata, repositories, memberKeys } = this.#components
    const view = await metadata.read({ stale: true })
    const vaults = listVaults(view)
    await this.#runWriters(vaults)
    const ids = vaults.map(({ id }) => id)
    // Skip the cleanup on the first poll, because the replica may not have applied its log yet.
    if (this.#ids !== undefined && ids.join() !== this.#ids) await repositories.keepOnly(ids)
    this.#ids = ids.join()
    await forEachConcurrently(1, vaults, async (vault) => {
      // Fetch the keys right away, because the member that created a key could be lost at any time.
      await repositories.loginOf(vault.settings, options)
      if (isLeading(metadata) && this.#needsWriter(view, vault))
        await this.#replaceWriter(vault, options)
      await Promise.all(vault.state.keys.map(({ id }) => memberKeys.find(id, options)))
    })
    return vaults.length > 0 ? POLL_MS : undefined
  }

  async #runWriters(vaults: readonly VaultRecord[]): Promise<void> {
    const own = vaults.filter(({ writer }) => writer === this.#components.peerId)
    for (const [name, writer] of this.#writers) {
      if (own.some((vault) => vault.name === name)) continue
      this.#writers.delete(name)
      await writer.stop(notWriter(name))
    }
    for (const vault of own) {
      const writer = this.#writers.get(vault.name) ?? new VaultWriter(this.#components, vault.name)
      this.#writers.set(vault.name, writer)
      writer.follow(vault)
      writer.start()
    }
  }

  async #replaceWriter({ id, turn, writer }: VaultRecord, { signal }: AbortOptions): Promise<void> {
    const { metadata, peerId } = this.#components
    if (writer !== peerId)
      await metadata.execute({ type: 'claimVault', id, turn, writer: peerId }, { signal })
  }

  /**
   * Checks whether a vault needs a new writer. Always false for a vault in a folder, which is tied
   * to its node. A new writer must first index all packs, so a writer that is merely suspected to
   * be offline is replaced only if the disks are filling up.
   */
  #needsWriter(view: Getter, { settings, writer }: VaultRecord): boolean {
    const { state = 'removed' } = readNode(view, writer) ?? {}
    const isFilling = () => [...this.#components.pressure().values()].some(({ isHigh }) => isHigh)
    const isLate = state === 'suspect' && settings.isOverflow === true && isFilling()
    return isInS3(settings) && (state === 'offline' || state === 'removed' || isLate)
  }
}

function folderIsAway(view: Getter, vault: VaultRecord): DpsError {
  const { what, hint } = describeOfflineFolder(view, vault)
  return new DpsError('UNAVAILABLE', `the vault '${vault.name}' ${what}`, { hint })
}
