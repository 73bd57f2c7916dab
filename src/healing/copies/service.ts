/**
 * Reports the state of the copies for the whole cluster, for each node, and for individual files.
 */

import type { CID } from 'multiformats/cid'
import type { AbortOptions, MonotonicClock } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  asObserved,
  coldHealthOf,
  coldStateOf,
  copiesCount,
  diskMembersOf,
  type ExtentRecord,
  extentWith,
  type Getter,
  groupHolder,
  holdersOf,
  isLastHolder,
  isPlacedOn,
  listNodes,
  listVaults,
  type Metadata,
  machineOf,
  memberTitle,
  memberTitles,
  mostHoldersMissing,
  type NodeRecord,
  type NodeReport,
  type ScopeOptions,
  storedAs,
  type View,
} from '../../metadata/index.js'
import type { Metrics } from '../../observability/index.js'
import {
  type EndangeredFile,
  type EndangeredInput,
  endangeredFiles,
  type LostVersion,
  lostVersions,
  type UnreadableContent,
  whyUnreadable,
} from './endangered.js'
import {
  bytesPerHolder,
  type FilesHealth,
  failuresToleratedNow,
  filesHealth,
  type HealthInput,
  withColdFiles,
} from './health.js'
import { asMachines, type NodeOverview } from './machines.js'
import { type CopyMember, needsRepair, stayingMembers } from './members.js'
import type { ExtentOverview } from './overview.js'
import { HistoryOnlyGroups } from './past-groups.js'
import { ReadableFiles, type ReadableFilesComponents } from './readable-files.js'
import { StallTimer } from './stall-timer.js'
import type { UnfinishedRebuild } from './summary.js'

export interface CopiesServiceComponents extends ReadableFilesComponents {
  /** Peer id of this node. */
  peerId: string
  /** Whether this node is the member of a protected disk. */
  isDiskMember?: boolean
  /** Returns the objects in which a read on this node has found a corrupt chunk. */
  corruptHere(options: AbortOptions): Promise<CID[]>
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  /** Returns the state of the local replica, or undefined while this node has no replica. */
  state(): Getter | undefined
  overview: Pick<ExtentOverview, 'index' | 'rate'>
  members(): ReadonlyMap<string, CopyMember>
  records(): readonly NodeRecord[]
  reportOf(peerId: string): NodeReport | undefined
  /**
   * Checks whether this node is restoring files after a rebuild. The node's last report cannot be
   * used for this, because it may predate the rebuild.
   */
  isRestoring(): boolean
  /** Returns this node's current `NodeReport.mayRecall`. */
  mayRecall?(): boolean
  /** Requests fresh reports from the members that have reported losses. */
  recheckLosses(options: AbortOptions): Promise<void>
  metrics: Pick<Metrics, 'gauge'>
  clock: MonotonicClock
}

/** Time without a completed copy after which the health no longer promises that copying will end. */
const STALLED_MS = 5 * 60_000

export interface EndangeredPage {
  files: EndangeredFile[]
  /**
   * For each member, the number of lost files that did not fit in its report. These files may be
   * anywhere in the namespace.
   */
  unlisted: { node: string; files: number }[]
}

/**
 * Reports the redundancy of the cluster's files and the disk usage of its nodes, and exports the
 * health metrics.
 */
export class CopiesService {
  readonly #components: CopiesServiceComponents
  readonly #pastGroups: HistoryOnlyGroups
  readonly #copying: StallTimer

  constructor(components: CopiesServiceComponents) {
    this.#components = components
    this.#copying = new StallTimer(components.clock)
    this.#pastGroups = new HistoryOnlyGroups({
      ...components,
      readableFiles: (view) => {
        const lost = this.#losses().flatMap(({ lost }) => lost)
        return new ReadableFiles(components, { view, members: components.members(), lost })
      },
    })
    measure(components.metrics, () => this.health())
  }

  /**
   * Returns the health of all files in the cluster, or undefined until the state has been loaded.
   */
  health(): FilesHealth | undefined {
    const { index } = this.#components.overview
    if (index === undefined || this.#components.records().length === 0) return undefined
    const groups = index.groups()
    const members = this.#components.members()
    const losses = this.#losses()
    const losers = new Set(losses.map(({ peerId }) => peerId))
    // A last holder stays confirmed, so the state counts an extent with its lost files as readable.
    const mayBeLost = ({ holders, needed }: HealthInput['groups'][number]) =>
      needed === 0 &&
      holders.some(({ state }) => state === 'pending') &&
      holders.every(({ peerId, state }) => state === 'pending' || losers.has(peerId))
    const files = {
      groups,
      hasLosses: losses.some(({ lostCount }) => lostCount > 0),
      hasPastLosses: losses.some(({ lost, lostCount }) => lost.length > lostCount),
      pastGroups: this.#pastGroups.among(
        groups.filter((group) => failuresToleratedNow(group, members) < 0 || mayBeLost(group)),
      ),
    }
    const expected = this.#healthOf(files)
    // Copying doesn't begin before an offline member has had its time to return.
    const isWaiting = stayingMembers(members).some(({ graceLeftMs }) => graceLeftMs > 0)
    const isStalled = this.#copying.stalledMs(isWaiting ? 0 : expected.leftBytes) >= STALLED_MS
    const health = isStalled ? this.#healthOf({ ...files, isStalled }) : expected
    const state = this.#components.state()
    if (state === undefined) return health
    return withColdFiles(health, coldHealthOf(asObserved(state, this.#components.records())))
  }

  /**
   * Lists the files at or below a path that are lost or at risk, according to this node's replica.
   * The last page lists the members that have lost more files than fit in their reports. That page
   * is omitted if a scope is given, because those files may be outside it.
   *
   * @throws NOT_FOUND if the path doesn't exist, INVALID_ARGUMENT if it is malformed
   */
  async *endangered(
    path: string,
    options: AbortOptions & ScopeOptions = {},
  ): AsyncGenerator<EndangeredPage> {
    await this.#components.recheckLosses(options)
    const input = await this.#endangeredInput(options)
    const losses = this.#losses()
    const { peerId } = this.#components
    // Users give up on the files that are listed as lost, so corruption in a slice, a pin or a kept
    // folder is not enough to list one.
    const isLast = (fileId: Uint8Array) =>
      isPlacedOn(input.view, peerId, fileId) && isLastHolder(input.view, peerId, fileId)
    const unreported = await this.#unreportedLosses(input.view, options)
    const lost = [...input.lost, ...unreported.filter(isLast)]
    for await (const files of endangeredFiles(this.#byFile(input, lost, options), path, options))
      yield { files, unlisted: [] }
    const unlisted = losses
      .map(({ node, lost, lostCount }) => ({ node, files: lostCount - lost.length }))
      .filter(({ files }) => files > 0)
    if (unlisted.length > 0 && options.scope === undefined) yield { files: [], unlisted }
  }

  /**
   * Lists lost files and earlier versions like {@link lostVersions}, but skips the scan if the
   * cluster has lost nothing.
   */
  async *lost(
    path: string,
    options: AbortOptions & ScopeOptions = {},
  ): AsyncGenerator<LostVersion[]> {
    await this.#components.recheckLosses(options)
    const health = this.health()
    const input = await this.#endangeredInput(options)
    const unreported = await this.#unreportedLosses(input.view, options)
    const isIntact =
      health &&
      !['lost', 'unrestored'].includes(health.unreadable ?? '') &&
      !health.isPastUnreadable
    if (isIntact && unreported.length === 0) return
    yield* lostVersions(this.#byFile(input, [...input.lost, ...unreported], options), path, options)
  }

  /** Completes the input of a listing, so that it judges each file by its own chunks. */
  #byFile(input: EndangeredInput, lost: Uint8Array[], options: AbortOptions): EndangeredInput {
    const files = new ReadableFiles(this.#components, { ...input, lost }, options)
    return { ...input, lost, isReadable: (fileId) => files.has(fileId) }
  }

  /**
   * Checks whether all files and earlier versions in the cluster are readable, as far as this node
   * knows. Also returns false while an online member has not sent a report yet. Does not read any
   * entries.
   */
  async isIntact(options: AbortOptions = {}): Promise<boolean> {
    await this.#components.recheckLosses(options)
    const { view, rebuild } = await this.#endangeredInput(options)
    if (rebuild || (await this.#unreportedLosses(view, options)).length > 0) return false
    const health = this.health()
    return health !== undefined && !health.unreadable && !health.isPastUnreadable
  }

  /**
   * Returns the locally corrupt objects that have no other copy. Member reports include them only
   * after a scrub or repair has failed.
   */
  async #unreportedLosses(view: View, options: AbortOptions): Promise<Uint8Array[]> {
    const corrupt = (await this.#components.corruptHere(options)).map(({ bytes }) => bytes)
    return corrupt.filter((fileId) => copiesCount(view, fileId) === 1)
  }

  /**
   * Returns the reason why an object is currently unreadable, or undefined if it is readable or the
   * cluster doesn't have it.
   */
  async whyUnreadable(cid: CID): Promise<UnreadableContent | undefined> {
    if (this.#components.records().length === 0) return undefined
    return whyUnreadable(await this.#endangeredInput({}), cid.bytes)
  }

  /**
   * Like {@link whyUnreadable}, but confirms a loss with fresh reports, because the object may just
   * have been stored again.
   */
  async confirmUnreadable(cid: CID, options: AbortOptions): Promise<UnreadableContent | undefined> {
    if ((await this.whyUnreadable(cid)) === undefined) return undefined
    await this.#components.recheckLosses(options)
    return await this.whyUnreadable(cid)
  }

  /**
   * Calls `options.onStale` if this node has no quorum. Use it before responding from in-memory
   * state. It never waits for a quorum.
   */
  async noteIfStale(options: AbortOptions): Promise<void> {
    // Errors are ignored, because a node without a replica still reports what it has in memory.
    await this.#components.metadata.read({ ...options, stale: true }).catch(() => {})
  }

  async #endangeredInput(options: AbortOptions): Promise<EndangeredInput> {
    const { metadata, members } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const lost = this.#losses().flatMap(({ lost }) => lost)
    return {
      view,
      observed: asObserved(view, this.#components.records()),
      members: members(),
      lost,
      rebuild: this.#rebuild(),
      withBadDisk: this.#withBadDisk(),
      vault: this.#unsearchedVault(),
    }
  }

  /** Returns the names of the machines that have a damaged or missing disk. */
  #withBadDisk(): string[] {
    const { records, reportOf } = this.#components
    const machines = records()
      .filter(
        ({ peerId, state }) =>
          state !== 'removed' && reportOf(peerId)?.machine?.disks.some(needsRepair),
      )
      .map(machineOf)
    return memberTitles(records(), machines)
  }

  /** Returns the name of a vault that may still have the files that are on no member. */
  #unsearchedVault(): string | undefined {
    const { peerId, state, members, reportOf, mayRecall } = this.#components
    const view = state()
    const mayHave = (writer: string) =>
      writer === peerId ? mayRecall?.() : members().has(writer) && reportOf(writer)?.mayRecall
    return (
      view && listVaults(view).find(({ writer, state }) => state.newest && mayHave(writer))?.name
    )
  }

  #rebuild(): UnfinishedRebuild | undefined {
    const { records, reportOf, isRestoring } = this.#components
    const restoring = records().filter(({ peerId, state }) => {
      const report = reportOf(peerId)
      // A member that has just joined has not yet reported which files it has.
      return report === undefined ? state === 'online' || state === 'joining' : report.isRestoring
    })
    if (restoring.length === 0 && !isRestoring()) return undefined
    const tooFull = restoring.filter(({ peerId }) => reportOf(peerId)?.lacksRoomToRestore)
    return { tooFull: memberTitles(records(), tooFull.map(machineOf)) }
  }

  /** Returns the members that have lost files for which they were the last holder. */
  #losses() {
    const { records, reportOf } = this.#components
    return records().flatMap(({ peerId }) => {
      const { lost = [], lostCount = 0 } = reportOf(peerId) ?? {}
      if (lostCount + lost.length === 0) return []
      return { peerId, node: memberTitle(records(), peerId), lost, lostCount }
    })
  }

  /** Returns the peer ids of the members that report having all of their files, and no corruption. */
  reliableMembers(): Set<string> {
    const { members, reportOf } = this.#components
    const reliable = [...members().values()].filter(({ peerId, answers, isDoubtful }) => {
      const { complete, lost = [] } = reportOf(peerId) ?? {}
      return answers && complete && !isDoubtful && lost.length === 0
    })
    return new Set(reliable.map(({ peerId }) => peerId))
  }

  /** Lists all machines with their disk usage. Disk members are merged into their host. */
  nodes(): NodeOverview[] {
    return asMachines(this.members())
  }

  /**
   * Lists all members with their disk usage. Unlike {@link nodes}, it lists each disk member
   * separately.
   */
  members(): NodeOverview[] {
    const { records, members, reportOf, overview } = this.#components
    const placed = new Map<string, number>()
    for (const { holders, sizeBytes, needed } of overview.index?.groups() ?? []) {
      const bytes = bytesPerHolder({ sizeBytes, needed })
      for (const { peerId } of holders) {
        placed.set(peerId, (placed.get(peerId) ?? 0) + bytes)
      }
    }
    const known = members()
    return records().flatMap((record) => {
      const { peerId, name, zone, kind, state, leaving, draining, machine, diskPath } = record
      const member = known.get(peerId)
      if (member === undefined) return []
      const report = reportOf(peerId)
      const shownState = member.absence === 'disk' ? 'suspect' : state
      return {
        peerId,
        name,
        zone,
        state: leaving ? 'leaving' : draining ? 'draining' : shownState,
        role: member.votes ? 'voter' : 'learner',
        kind,
        ...(machine !== undefined && { machine, diskPath }),
        capacityBytes: report?.capacityBytes,
        usedBytes: report?.usedBytes,
        freeBytes: report?.freeBytes,
        servedBytes: report?.servedBytes,
        provenRanges: report?.provenRanges,
        placedBytes: placed.get(peerId) ?? 0,
      }
    })
  }

  /**
   * Returns the number of nodes that can fail without making the given file unreadable, or -1 if it
   * is already unreadable. Returns undefined if the file is not in any extent, for example because
   * the cluster doesn't have it.
   */
  async failuresToleratedBy(cid: CID, options: AbortOptions = {}): Promise<number | undefined> {
    const state = await this.#components.metadata.read({ ...options, stale: true })
    if (coldStateOf(state, cid.bytes)?.state === 'lost') return -1
    const parts = storedAs(state, cid.bytes)
    const groups = parts.flatMap((fileId) => extentWith(state, fileId) ?? []).map(groupOf)
    if (groups.length === 0) return undefined
    const lost = this.#losses().flatMap(({ lost }) => lost)
    const isLost = lost.some((each) => parts.some((part) => Buffer.compare(part, each) === 0))
    const { failuresTolerated, isPastUnreadable } = this.#healthOf({ groups, hasLosses: isLost })
    if (failuresTolerated >= 0 && !isPastUnreadable) return failuresTolerated
    const input = { view: state, members: this.#components.members(), lost }
    return (await new ReadableFiles(this.#components, input, options).has(cid.bytes)) ? 0 : -1
  }

  /**
   * Checks whether a file can be read from this machine's protected disks alone. Always false on a
   * machine that has none.
   */
  async isOnProtectedDisks(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    const own = this.#ownMembers(this.#components.records())
    if (own.length === 0) return false
    const { metadata, members } = this.#components
    const current = members()
    const counts = (peerId: string) => own.includes(peerId) && current.get(peerId)?.answers === true
    return copiesCount(await metadata.read({ ...options, stale: true }), cid.bytes, counts) > 0
  }

  /** Implements `VerifierComponents.spreadParts`. */
  async spreadParts(cid: CID, options: AbortOptions = {}): Promise<CID[] | undefined> {
    const { metadata, isDiskMember } = this.#components
    const view = await metadata.read({ ...options, stale: true }).catch((error) => {
      // A disk member would otherwise check nothing, and report success.
      if (isDiskMember) throw error
      return undefined
    })
    // A stopped node has only just opened its replica, and has not loaded the records yet.
    const own = this.#ownMembers(view ? await listNodes(view, options) : [])
    const isSpread = view && holdersOf(view, cid.bytes).some((peerId) => own.includes(peerId))
    if (!isSpread) return isDiskMember ? [] : undefined
    const parts = storedAs(view, cid.bytes)
    const slices = parts.flatMap((part) => extentWith(view, part)?.coding?.slices ?? [])
    return [...parts, ...slices].map((fileId) => cidOfBytes(fileId))
  }

  /** Returns the peer ids of the members on this machine, or none if it has no protected disks. */
  #ownMembers(records: readonly NodeRecord[]): string[] {
    const { peerId } = this.#components
    const machine = records.find((each) => each.peerId === peerId)?.machine ?? peerId
    const disks = diskMembersOf(records, machine)
    return disks.length === 0 ? [] : [machine, ...disks.map((each) => each.peerId)]
  }

  #healthOf(files: Omit<HealthInput, 'members' | 'policyOf' | 'rateBytesPerSecond'>): FilesHealth {
    const { members, overview } = this.#components
    return filesHealth({
      ...files,
      members: members(),
      rebuild: this.#rebuild(),
      hasBadDisk: this.#withBadDisk().length > 0,
      vault: this.#unsearchedVault(),
      ...(overview.index && { policyOf: overview.index.policies.of }),
      rateBytesPerSecond: overview.rate.bytesPerSecond,
    })
  }
}

function groupOf({
  holders,
  coding,
  policies,
  sizeBytes,
}: ExtentRecord): HealthInput['groups'][number] {
  return {
    holders: holders.map(groupHolder),
    policies: policies.map(({ policy }) => policy),
    needed: coding?.needed ?? 0,
    extents: 1,
    sizeBytes,
    ...mostHoldersMissing(holders),
  }
}

/**
 * Registers the health gauges. The first gauge computes the health and also sets the others, which
 * works because they are collected after it.
 */
function measure(metrics: Pick<Metrics, 'gauge'>, health: () => FilesHealth | undefined): void {
  metrics.gauge({
    name: 'dps_files_failures_tolerated',
    help: 'Number of node failures that the files can tolerate, or -1 if some files are already unreadable.',
    collect: (failuresTolerated) => {
      const now = health()
      // The gauges are omitted until the health is known.
      if (now === undefined) {
        for (const gauge of [failuresTolerated, lacking, left]) gauge.remove()
        return
      }
      failuresTolerated.set(now.failuresTolerated)
      lacking.set(now.underReplicated)
      left.set(now.leftBytes)
    },
  })
  const lacking = metrics.gauge({
    name: 'dps_files_under_replicated_extents',
    help: 'Number of extents with fewer copies than they should have.',
  })
  const left = metrics.gauge({
    name: 'dps_files_repair_left_bytes',
    help: 'Bytes that still have to be copied, excluding copies for which there is not enough free space.',
  })
}
