/** Drains nodes. Draining a node moves all files that are placed on it to other nodes. */
import {
  type AbortOptions,
  DpsError,
  delay,
  humanBytes,
  type MonotonicClock,
} from '../../base/index.js'
import {
  type ClusterMembers,
  extentsPlacedOn,
  folderVaultsOf,
  overflowVaultOf,
  readNode,
  type StateClient,
  type View,
} from '../../metadata/index.js'
import { shortfallToDrain } from './backlog.js'
import { bytesPerHolder } from './health.js'
import type { CopyMember } from './members.js'
import type { ExtentOverview } from './overview.js'

export interface DrainsComponents {
  metadata: StateClient
  members: Pick<ClusterMembers, 'resolve' | 'records' | 'withDisks'>
  copyMembers(): ReadonlyMap<string, CopyMember>
  overview: Pick<ExtentOverview, 'index'>
  clock: MonotonicClock
}

export interface DrainProgress {
  peerId: string
  leftBytes: number
  /** True once the node no longer holds any of the cluster's files. */
  isEmpty: boolean
  /**
   * Names of the vaults that are local folders on the node. Draining moves neither these vaults nor
   * the cold files in them.
   */
  folderVaults?: readonly string[]
  /** True if the node was already draining before this call. */
  wasDraining?: boolean
}

const POLL_MS = 500
/** Time without progress after which `drain` stops waiting and fails. */
const STUCK_MS = 60_000
/**
 * Longer timeout that replaces `STUCK_MS` while other nodes are fetching files, because one extent
 * can take minutes on a slow connection.
 */
const FETCHING_STUCK_MS = 30 * 60_000

/** Starts, monitors and cancels the draining of nodes. */
export class Drains {
  readonly #components: DrainsComponents

  constructor(components: DrainsComponents) {
    this.#components = components
  }

  /**
   * Moves all of the cluster's files off a node and its disk members, and yields the progress until
   * the node is empty. The leader keeps draining even if the caller stops waiting. The node
   * receives no new files until `undrain` is called.
   *
   * @param node a node name or a peer id prefix
   * @throws NOT_FOUND if no member matches `node`, INVALID_ARGUMENT if several do
   * @throws FAILED_PRECONDITION if no other node can accept files
   * @throws RESOURCE_EXHAUSTED without starting the drain if the other nodes are too full for it
   * @throws RESOURCE_EXHAUSTED if the drain stalls, because no other node has enough free space or
   *   the only copies are on an offline node
   */
  async *drain(node: string, options: AbortOptions = {}): AsyncGenerator<DrainProgress> {
    const { clock, members, metadata } = this.#components
    const { peerId, peerIds, wasDraining } = await this.#set(node, true, options)
    let latest = Number.POSITIVE_INFINITY
    let movedMs = clock.monotonicMs()
    while (true) {
      const { leftBytes, isFetched } = this.#leftOn(peerIds)
      const isEmpty = leftBytes === 0 && (await this.#isEmpty(peerIds, options))
      const folderVaults = folderVaultsOf(await metadata.read({ ...options, stale: true }), peerId)
      yield { peerId, leftBytes, isEmpty, folderVaults, wasDraining }
      if (isEmpty) return
      if (members.records.every((each) => peerIds.includes(each.peerId) || !canTake(each))) {
        throw new DpsError(
          'FAILED_PRECONDITION',
          `no other node can store the files that are on ${node}`,
          {
            hint: `start another node, or keep the files here: dps-node node undrain ${node}`,
          },
        )
      }
      const nowMs = clock.monotonicMs()
      if (leftBytes < latest) movedMs = nowMs
      latest = leftBytes
      const waitMs = isFetched ? FETCHING_STUCK_MS : STUCK_MS
      if (nowMs - movedMs >= waitMs) throw stuck(node, leftBytes)
      await delay(POLL_MS, options)
    }
  }

  /**
   * Cancels a drain, so that the node receives files again. The node keeps the files that it still
   * has.
   *
   * @throws NOT_FOUND if no member matches `node`, INVALID_ARGUMENT if several do
   */
  async undrain(node: string, options: AbortOptions = {}): Promise<{ peerId: string }> {
    const { peerId } = await this.#set(node, false, options)
    return { peerId }
  }

  async #set(node: string, draining: boolean, options: AbortOptions) {
    const { metadata, members } = this.#components
    const view = await metadata.read(options)
    const { peerId } = members.resolve(node)
    const peerIds = members.withDisks(peerId)
    const records = peerIds.flatMap((each) => readNode(view, each) ?? [])
    const wasDraining = records.every((each) => each.draining)
    if (draining && !wasDraining) this.#checkSpace(view, node, peerIds)
    for (const { peerId, incarnation } of records)
      await metadata.execute({ type: 'drainNode', peerId, incarnation, draining }, options)
    return { peerId, peerIds, wasDraining }
  }

  #checkSpace(view: View, node: string, peerIds: readonly string[]): void {
    const { index } = this.#components.overview
    // With an overflow vault, full nodes free up space as the files arrive.
    if (index === undefined || overflowVaultOf(view) !== undefined) return
    const members = this.#components.copyMembers()
    const input = { groups: index.groups(), members, policyOf: index.policies.of }
    const bytes = shortfallToDrain(input, peerIds)
    if (bytes === 0) return
    const name = members.get(peerIds[0]!)?.name || node
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      `the files on ${name} don't fit on the other nodes, which need ${humanBytes(bytes)} more free space`,
      { hint: 'add a disk or a node, or free up space; see: dps-node node ls' },
    )
  }

  /**
   * Returns the number of bytes still placed on the given members. `isFetched` is true while other
   * nodes are due to fetch some of them.
   */
  #leftOn(peerIds: readonly string[]): { leftBytes: number; isFetched: boolean } {
    const groups = this.#components.overview.index?.groups() ?? []
    const left = groups.flatMap((group) =>
      group.holders
        .filter(({ peerId }) => peerIds.includes(peerId))
        .map(({ state }) => ({ state, sizeBytes: bytesPerHolder(group) })),
    )
    return {
      leftBytes: left.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      isFetched: left.some(({ state }) => state === 'leaving'),
    }
  }

  /**
   * Checks that the given members hold no extents. Uses a linearizable read, because the overview
   * may lag slightly.
   */
  async #isEmpty(peerIds: readonly string[], options: AbortOptions): Promise<boolean> {
    const view = await this.#components.metadata.read(options)
    for (const peerId of peerIds) if (await holdsExtents(view, peerId, options)) return false
    return true
  }
}

/** Checks whether any extent is placed on the given member. */
export async function holdsExtents(
  view: View,
  peerId: string,
  options: AbortOptions = {},
): Promise<boolean> {
  for await (const page of extentsPlacedOn(view, peerId, options)) if (page.length > 0) return true
  return false
}

function canTake({ state, leaving, draining, kind }: ClusterMembers['records'][number]): boolean {
  return state !== 'removed' && !leaving && !draining && kind === 'full-time'
}

function stuck(node: string, leftBytes: number): DpsError {
  const size = `${(leftBytes / 1e6).toFixed(1)} MB`
  return new DpsError(
    'RESOURCE_EXHAUSTED',
    `${size} could not be moved off ${node}: the other nodes don't have enough free space, an erasure code needs more nodes, or no node is available to send the data`,
    { hint: 'start the offline nodes, or add a disk or a node; see: dps-node node ls' },
  )
}
