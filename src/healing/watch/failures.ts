/** Simulates the failure of nodes, zones or disks, and runs failure drills. */
import { type AbortOptions, DpsError, type WallClock } from '../../base/index.js'
import {
  type Cluster,
  type ClusterMembers,
  coldTotalsOf,
  type Drills,
  type Getter,
  isInS3,
  listVaults,
} from '../../metadata/index.js'
import { diskIdOfMember } from '../copies/machines.js'
import type { CopyMember } from '../copies/members.js'
import type { ExtentOverview } from '../copies/overview.js'
import { type FailureOutcome, type LostDisk, whatIf } from '../copies/what-if.js'
import type { ClusterWatch } from './cluster-watch.js'

export interface FailuresComponents {
  cluster: Pick<Cluster, 'brief'>
  records: Pick<ClusterMembers, 'resolve' | 'withDisks'>
  overview: Pick<ExtentOverview, 'index' | 'rate'>
  watch: Pick<ClusterWatch, 'members'>
  members(): ReadonlyMap<string, CopyMember>
  /** Returns the state of this node's replica, if it has one. */
  state(): Getter | undefined
  drills: Pick<Drills, 'run'>
  clock: WallClock
}

/** The nodes and disks that are assumed to fail at the same time. */
export interface FailureScenario {
  /** The failing nodes, as names or peer id prefixes. */
  nodes: readonly string[]
  /** A zone in which all nodes fail, or an empty string for none. */
  zone: string
  /** Id prefix of a failing disk, or an empty string for none. */
  disk: string
}

/**
 * Default duration of a drill: long enough to watch the other nodes notice the failure, but too
 * short for them to replace the node's copies.
 */
const DRILL_MS = 2 * 60_000

/** Predicts the outcome of failure scenarios, and runs drills when they are safe. */
export class Failures {
  readonly #components: FailuresComponents
  readonly #graceMs: number

  constructor(components: FailuresComponents, { graceMs }: { graceMs: number }) {
    this.#components = components
    this.#graceMs = graceMs
  }

  /**
   * Predicts what would happen after the given failure, without changing anything.
   *
   * @throws NOT_FOUND for an unknown node, zone or disk
   * @throws INVALID_ARGUMENT if the scenario is empty, or if a name matches several nodes
   * @throws UNAVAILABLE while the extent index is still loading
   */
  simulate({ nodes, zone, disk }: FailureScenario): FailureOutcome {
    const { cluster, overview, records, members: current } = this.#components
    const { index, rate } = overview
    if (index === undefined)
      throw new DpsError('UNAVAILABLE', 'the node is still loading the cluster state')
    const members = current()
    const failed = new Set(nodes.flatMap((node) => records.withDisks(records.resolve(node).peerId)))
    const inZone = [...members.values()].filter((member) => zone !== '' && member.zone === zone)
    if (zone !== '' && inZone.length === 0) {
      throw new DpsError('NOT_FOUND', `no node is in the zone ${JSON.stringify(zone)}`, {
        hint: 'list the nodes with their zones: dps-node node ls',
      })
    }
    for (const { peerId } of inZone) failed.add(peerId)
    const lost = disk === '' ? undefined : this.#findDisk(disk)
    // A node can't work without its only disk.
    if (lost?.isOnly) failed.add(lost.peerId)
    if (failed.size === 0 && lost === undefined)
      throw new DpsError(
        'INVALID_ARGUMENT',
        'specify a node, zone or disk whose failure to simulate',
      )
    return whatIf({
      groups: index.groups(),
      members,
      policyOf: index.policies.of,
      leader: cluster.brief().leader,
      rateBytesPerSecond: rate.bytesPerSecond,
      graceMs: this.#graceMs,
      failed,
      coldBytes: this.#coldBytesOn(failed, lost),
      disk: lost?.isOnly ? undefined : lost,
    })
  }

  /**
   * Returns the size of the cold files that the failure would affect. A vault on any disk of a node
   * is attributed to each of that node's disks, like the node's other files.
   */
  #coldBytesOn(failed: ReadonlySet<string>, disk: LostDisk | undefined): number {
    const state = this.#components.state()
    if (state === undefined) return 0
    return listVaults(state)
      .filter(({ settings }) => !isInS3(settings))
      .filter(
        ({ writer, state }) => failed.has(writer) || (writer === disk?.peerId && state.isOnOwnDisk),
      )
      .reduce((sum, { name }) => sum + coldTotalsOf(state, name).sizeBytes, 0)
  }

  /**
   * Makes a node behave as if it had failed. The node recovers automatically afterwards.
   *
   * @param node a node name or a peer id prefix
   * @param durationMs from 1 second to 10 minutes, or 0 for the default of 2 minutes
   * @throws FAILED_PRECONDITION if the cluster would lose its quorum or its files would have no
   *   redundancy left
   * @throws any error from {@link simulate} or `Drills.run`
   */
  async drill(
    node: string,
    durationMs: number,
    options: AbortOptions = {},
  ): Promise<{ peerId: string; untilMs: number }> {
    const { records, drills, clock } = this.#components
    const { peerId } = records.resolve(node)
    const { summary, votersLeft, votersNeeded, failuresTolerated } = this.simulate({
      nodes: [peerId],
      zone: '',
      disk: '',
    })
    if (votersLeft < votersNeeded || failuresTolerated < 1) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `a drill would be too risky right now: ${summary}`,
        {
          hint: `see what would happen: dps-node node what-if ${node}`,
        },
      )
    }
    const forMs = durationMs || DRILL_MS
    await Promise.all(records.withDisks(peerId).map((each) => drills.run(each, forMs, options)))
    return { peerId, untilMs: clock.now() + forMs }
  }

  #findDisk(given: string): LostDisk & { isOnly: boolean } {
    const found = this.#components.watch.members().flatMap(({ peerId, machine, disks }) =>
      disks
        .filter(({ id }) => (machine ? diskIdOfMember(peerId) : id).startsWith(given))
        .map(({ usedBytes, leftBytes }) => {
          return { peerId, usedBytes, leftBytes, isOnly: disks.length === 1 }
        }),
    )
    if (found.length === 1) return found[0]!
    const what = found.length === 0 ? 'no disk has' : 'several disks have'
    throw new DpsError('NOT_FOUND', `${what} an id that starts with ${JSON.stringify(given)}`, {
      hint: 'list the disks of a node: dps-node disk ls',
    })
  }
}
