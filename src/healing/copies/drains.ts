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
  DEFAULT_POLICY,
  extentsPlacedOn,
  folderVaultsOf,
  type NodeKind,
  overflowVaultOf,
  placeOf,
  policiesOf,
  policyAt,
  readNode,
  type StateClient,
  type View,
} from '../../metadata/index.js'
import { isStranded } from '../../write/index.js'
import { type BacklogInput, drainObstacle, leftOn, shortfallToDrain } from './backlog.js'
import { filesAt } from './held-back.js'
import { type CopyMember, stayingMembers } from './members.js'
import type { ExtentOverview } from './overview.js'
import { checkDriveRedundancy, checkDroppedCopies, type ReductionOptions } from './reductions.js'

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
   * receives no new files until `undrain` is called. Erasure-coded files for which too few nodes
   * remain become full copies.
   *
   * @param node a node name or a peer id prefix
   * @throws NOT_FOUND if no member matches `node`, INVALID_ARGUMENT if several do
   * @throws FAILED_PRECONDITION without starting the drain if no other node can accept files, or if
   *   files would lose redundancy and `force` is not set
   * @throws RESOURCE_EXHAUSTED without starting the drain if the other nodes are too full for it
   * @throws RESOURCE_EXHAUSTED if the drain stalls. The error says why
   */
  async *drain(
    node: string,
    { force, ...options }: ReductionOptions = {},
  ): AsyncGenerator<DrainProgress> {
    const { clock, metadata } = this.#components
    const { peerId, peerIds, wasDraining } = await this.#set(node, true, { ...options, force })
    let latest = Number.POSITIVE_INFINITY
    let movedMs = clock.monotonicMs()
    while (true) {
      const { leftBytes, isFetched } = leftOn(
        this.#components.overview.index?.groups() ?? [],
        peerIds,
      )
      const isEmpty = leftBytes === 0 && (await this.#isEmpty(peerIds, options))
      const view = await metadata.read({ ...options, stale: true })
      const folderVaults = folderVaultsOf(view, peerId)
      yield { peerId, leftBytes, isEmpty, folderVaults, wasDraining }
      if (isEmpty) return
      this.#checkOthers(view, node, peerIds)
      const nowMs = clock.monotonicMs()
      if (leftBytes < latest) movedMs = nowMs
      latest = leftBytes
      const waitMs = isFetched ? FETCHING_STUCK_MS : STUCK_MS
      if (nowMs - movedMs >= waitMs) throw this.#stuck(view, node, peerIds, leftBytes)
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

  async #set(node: string, draining: boolean, { force, ...options }: ReductionOptions) {
    const { metadata, members } = this.#components
    const view = await metadata.read(options)
    const { peerId } = members.resolve(node)
    const peerIds = members.withDisks(peerId)
    const records = peerIds.flatMap((each) => readNode(view, each) ?? [])
    const wasDraining = records.length > 0 && records.every((each) => each.draining)
    if (draining && !wasDraining) {
      this.#checkOthers(view, node, peerIds)
      await this.#checkSpace(view, node, peerIds, options)
      // The copies of a dead machine are already missing.
      const isDead = peerIds.every((each) => {
        const { kind, answers } = this.#components.copyMembers().get(each) ?? {}
        return !answers && kind !== 'part-time'
      })
      if (!isDead) await this.#checkEmptied(view, peerIds, { ...options, force })
    }
    for (const { peerId, incarnation } of records)
      await metadata.execute({ type: 'drainNode', peerId, incarnation, draining }, options)
    return { peerId, peerIds, wasDraining }
  }

  /**
   * Checks that a node can become a spare, whose copies don't count, or a witness, which is emptied
   * as in a drain.
   *
   * @throws FAILED_PRECONDITION with the reason REDUCES_REDUNDANCY, unless `force` is set
   * @throws RESOURCE_EXHAUSTED if the files of a new witness don't fit on the other nodes
   */
  async checkKind(node: string, kind: NodeKind, options: ReductionOptions = {}): Promise<void> {
    if (kind === 'full-time') return
    const view = await this.#components.metadata.read(options)
    const peerIds = [this.#components.members.resolve(node).peerId]
    if (kind === 'part-time') {
      const effect = 'a spare may be off, so this no longer counts its copies of'
      return this.#checkFewerNodes(view, peerIds, options, effect)
    }
    await this.#checkSpace(view, node, peerIds, options)
    await this.#checkEmptied(view, peerIds, options)
  }

  /**
   * Checks that members can be removed without a drain. The copies of a full-time machine that is
   * offline count as missing already, but those of a spare don't.
   *
   * @throws FAILED_PRECONDITION with the reason REDUCES_REDUNDANCY, unless `force` is set
   */
  async checkRemoval(peerIds: readonly string[], options: ReductionOptions = {}): Promise<void> {
    const view = await this.#components.metadata.read(options)
    const counted = [...this.#components.copyMembers().values()].flatMap(
      ({ peerId, kind, answers }) => (answers || kind === 'part-time' ? peerId : []),
    )
    const dropped = peerIds.filter((peerId) => counted.includes(peerId))
    const holds = await Promise.all(dropped.map((peerId) => holdsExtents(view, peerId, options)))
    if (holds.includes(true)) await checkDroppedCopies(view, { counted, dropped }, options)
  }

  #checkOthers(view: View, node: string, peerIds: readonly string[]): void {
    const records = this.#components.members.records.map(
      (each) => readNode(view, each.peerId) ?? each,
    )
    if (records.some((each) => !peerIds.includes(each.peerId) && canTake(each))) return
    const isDraining = records.some((each) => peerIds.includes(each.peerId) && each.draining)
    throw new DpsError(
      'FAILED_PRECONDITION',
      `no other node can store the files that are on ${node}`,
      {
        hint: isDraining
          ? `start another node, or keep the files here: dps-node node undrain ${node}`
          : 'invite another node first: dps-node cluster invite',
      },
    )
  }

  #checkEmptied(view: View, peerIds: readonly string[], options: ReductionOptions): Promise<void> {
    // No other node replaces the copies of a spare.
    return this.#components.copyMembers().get(peerIds[0]!)?.kind === 'part-time'
      ? this.checkRemoval(peerIds, options)
      : this.#checkFewerNodes(view, peerIds, options)
  }

  async #checkFewerNodes(
    view: View,
    peerIds: readonly string[],
    options: ReductionOptions,
    effect?: string,
  ): Promise<void> {
    const staying = stayingMembers(this.#components.copyMembers())
    const leaving = staying.filter(({ peerId }) => peerIds.includes(peerId))
    // The last machine can't be emptied.
    if (leaving.length === staying.length) return
    const policyOf = policiesOf(view)
    const before = { policyOf, nodes: staying.length }
    const after = { policyOf, nodes: staying.length - leaving.length }
    // The overview is empty while it is loading.
    const policies = [
      DEFAULT_POLICY,
      ...this.#backlog(view).groups.flatMap((each) => each.policies),
    ]
    await checkDriveRedundancy(
      view,
      { policies, before, after, ...(effect && { effect }) },
      options,
    )
  }

  async #checkSpace(
    view: View,
    node: string,
    peerIds: readonly string[],
    options: AbortOptions,
  ): Promise<void> {
    // With an overflow vault, full nodes free up space as the files arrive.
    if (overflowVaultOf(view) !== undefined) return
    const input = this.#backlog(view)
    const bytes = shortfallToDrain(input, peerIds)
    if (bytes === 0) return
    const name = input.members.get(peerIds[0]!)?.name || node
    const why = await this.#whyCopiesGrow(view, peerIds, options)
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      `the files on ${name} don't fit on the other nodes, which need ${humanBytes(bytes)} more free space${why}`,
      { hint: 'add a disk or a node, or free up space; see: dps-node node ls' },
    )
  }

  /** Returns a sentence that names a folder whose erasure code needs the given members, if any. */
  async #whyCopiesGrow(
    view: View,
    peerIds: readonly string[],
    options: AbortOptions,
  ): Promise<string> {
    const { groups, members, policyOf } = this.#backlog(view)
    const isDrained = (peerId: string) => peerIds.includes(peerId)
    const staying = stayingMembers(members).filter(({ peerId }) => !isDrained(peerId)).length
    if (!groups.some((group) => isStranded(group, isDrained, staying))) return ''
    for await (const { path, wanted } of filesAt(view, '/', options)) {
      const { needed, shards } = policyOf(wanted)
      if (needed === 1 || shards <= staying) continue
      const { from = '/' } = policyAt(view, placeOf(path))
      return `. Too few nodes would be left for ${needed}+${shards - needed}, so ${from} would need full copies`
    }
    return ''
  }

  #backlog(view: View): BacklogInput {
    const { index } = this.#components.overview
    const members = this.#components.copyMembers()
    return { groups: index?.groups() ?? [], members, policyOf: policiesOf(view) }
  }

  #stuck(view: View, node: string, peerIds: readonly string[], leftBytes: number): DpsError {
    const { message, hint } = drainObstacle(this.#backlog(view), peerIds)
    const size = `${(leftBytes / 1e6).toFixed(1)} MB`
    return new DpsError(
      'RESOURCE_EXHAUSTED',
      `${size} could not be moved off ${node}: ${message}`,
      { hint },
    )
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
