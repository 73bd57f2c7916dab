/** Empties nodes: moves all files that the cluster has placed on a node to others. */
import { type AbortOptions, DpsError, delay, type MonotonicClock } from '../../base/index.js'
import {
  type ClusterMembers,
  extentsPlacedOn,
  folderVaultsOf,
  readNode,
  type StateClient,
} from '../../metadata/index.js'
import { bytesPerHolder } from './health.js'
import type { ExtentOverview } from './overview.js'

export interface DrainsComponents {
  metadata: StateClient
  members: Pick<ClusterMembers, 'resolve' | 'records'>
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
   * Moves all files of the cluster from the node to others, and ends when the node holds none. The leader continues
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
    const { peerId, wasDraining } = await this.#set(node, true, options)
    let latest = Number.POSITIVE_INFINITY
    let movedMs = clock.monotonicMs()
    while (true) {
      const { leftBytes, isFetched } = this.#leftOn(peerId)
      const isEmpty = leftBytes === 0 && (await this.#isEmpty(peerId, options))
      const folderVaults = folderVaultsOf(await metadata.read({ ...options, stale: true }), peerId)
      yield { peerId, leftBytes, isEmpty, folderVaults, wasDraining }
      if (isEmpty) return
      if (members.records.every((each) => each.peerId === peerId || !canTake(each))) {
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
    const { peerId, incarnation } = members.resolve(node)
    const wasDraining = readNode(view, peerId)?.draining === true
    await metadata.execute({ type: 'drainNode', peerId, incarnation, draining }, options)
    return { peerId, wasDraining }
  }

  /** @returns `isFetched`: true while other nodes must fetch files that this node holds */
  #leftOn(peerId: string): { leftBytes: number; isFetched: boolean } {
    const groups = this.#components.overview.index?.groups() ?? []
    const left = groups.filter(({ holders }) => holders.some((each) => each.peerId === peerId))
    return {
      leftBytes: left.reduce((sum, group) => sum + bytesPerHolder(group), 0),
      isFetched: left.some(({ holders }) =>
        holders.some((each) => each.peerId === peerId && each.state === 'leaving'),
      ),
    }
  }

  /** Reads the newest state, because the overview may be a moment behind. */
  async #isEmpty(peerId: string, options: AbortOptions): Promise<boolean> {
    const view = await this.#components.metadata.read(options)
    for await (const page of extentsPlacedOn(view, peerId, options)) {
      if (page.length > 0) return false
    }
    return true
  }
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
