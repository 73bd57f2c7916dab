/** Empties nodes: moves all files that the cluster has placed on a node to others. */
import { type AbortOptions, DpsError, delay, type MonotonicClock } from '../../base/index.js'
import {
  type ClusterMembers,
  extentsPlacedOn,
  folderVaultsOf,
  readNode,
  type StateClient,
  type View,
} from '../../metadata/index.js'
import { bytesPerHolder } from './health.js'
import type { ExtentOverview } from './overview.js'

export interface DrainsComponents {
  metadata: StateClient
  members: Pick<ClusterMembers, 'resolve' | 'records' | 'withDisks'>
  overview: Pick<ExtentOverview, 'index'>
  clock: MonotonicClock
}

export interface DrainProgress {
  peerId: string
  leftBytes: number
  /** True when the node holds no files of the cluster any more. */
  isEmpty: boolean
  /** The names of the vaults that are folders of the node. They stay there, with their cold files. */
  folderVaults?: readonly string[]
  /** True if the drain had begun before this call. */
  wasDraining?: boolean
}

const LOOK_MS = 500
/** `drain` gives up waiting after this time without any progress. */
const STUCK_MS = 60_000
/** The same while other nodes are fetching files. A slow connection needs minutes for one extent. */
const FETCHING_STUCK_MS = 30 * 60_000

export class Drains {
  readonly #components: DrainsComponents

  constructor(components: DrainsComponents) {
    this.#components = components
  }

  /**
   * Moves all files of the cluster from the node and its disk members to others, and ends when the node holds none. The leader continues
   * even if the caller stops waiting. The node gets no files until `undrain`.
   *
   * @param node a name, or the beginning of a peer id
   * @throws NOT_FOUND if no member matches `node`, INVALID_ARGUMENT if several do
   * @throws FAILED_PRECONDITION if no other node can take files
   * @throws RESOURCE_EXHAUSTED if nothing has moved for a while: no other node has room, or the only copies are on a
   * node that is away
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
        throw new DpsError('FAILED_PRECONDITION', `no other node can take the files of ${node}`, {
          hint: `start another node, or keep the files here: dps-node node undrain ${node}`,
        })
      }
      const nowMs = clock.monotonicMs()
      if (leftBytes < latest) movedMs = nowMs
      latest = leftBytes
      const waitMs = isFetched ? FETCHING_STUCK_MS : STUCK_MS
      if (nowMs - movedMs >= waitMs) throw stuck(node, leftBytes)
      await delay(LOOK_MS, options)
    }
  }

  /**
   * Lets the node get files again. It keeps the files that it still has.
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
    for (const { peerId, incarnation } of records)
      await metadata.execute({ type: 'drainNode', peerId, incarnation, draining }, options)
    return { peerId, peerIds, wasDraining: records.every((each) => each.draining) }
  }

  /** @returns `isFetched`: true while other nodes must fetch files that these members hold */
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

  /** Reads the newest state, because the overview may be a moment behind. */
  async #isEmpty(peerIds: readonly string[], options: AbortOptions): Promise<boolean> {
    const view = await this.#components.metadata.read(options)
    for (const peerId of peerIds) if (await holdsExtents(view, peerId, options)) return false
    return true
  }
}

/** Whether any extent is placed on a member. */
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
    `${size} are still on ${node}: no other node has room for them, their erasure code needs more nodes, or nobody can send them`,
    { hint: 'start the nodes that are away, or add a disk or a node; see: dps-node node ls' },
  )
}
