/** Reports the state of copies: for the whole cluster, for each node, and for a single file. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import {
  type AuthorityClient,
  contentOf,
  type ExtentRecord,
  extentOf,
  extentsOf,
  type Getter,
  type GroupHolder,
  groupHolder,
  isNumbered,
  isUnnumbered,
  type NodeKind,
  type NodeRecord,
  type NodeReport,
  storedAs,
} from '../../metadata/index.js'
import type { Metrics } from '../../observability/index.js'
import { type FilesHealth, filesHealth, type HealthInput } from './health.js'
import type { CopyMember } from './members.js'
import type { ExtentOverview } from './overview.js'

export interface CopiesServiceComponents {
  authority: Pick<AuthorityClient, 'read'>
  overview: Pick<ExtentOverview, 'index' | 'rate'>
  members(): ReadonlyMap<string, CopyMember>
  records(): readonly NodeRecord[]
  reportOf(peerId: string): NodeReport | undefined
  metrics: Pick<Metrics, 'gauge'>
}

export interface NodeOverview {
  peerId: string
  name: string
  zone: string
  state: string
  role: string
  kind: NodeKind
  /** These three are undefined until the node has reported. */
  capacityBytes: number | undefined
  usedBytes: number | undefined
  /** Bytes that new files may use. */
  freeBytes: number | undefined
  /** Bytes of chunks that the node has sent to others since its start. Undefined until it has reported. */
  servedBytes: number | undefined
  /** Parts of files that the node has proved to have since its start. Undefined until it has reported. */
  provenRanges: number | undefined
  /** Size of the cluster's files that are placed on the node. */
  placedBytes: number
}

export class CopiesService {
  readonly #components: CopiesServiceComponents

  constructor(components: CopiesServiceComponents) {
    this.#components = components
    measure(components.metrics, () => this.health())
  }

  /** Undefined until the state was read. */
  health(): FilesHealth | undefined {
    const { index } = this.#components.overview
    return index && this.#healthOf(index.groups())
  }

  /** All members, with their disk space. */
  nodes(): NodeOverview[] {
    const { records, members, reportOf, overview } = this.#components
    const placed = new Map<string, number>()
    for (const { holders, sizeBytes, needed } of overview.index?.groups() ?? []) {
      for (const { peerId, hasSlice } of holders) {
        const bytes = hasSlice ? Math.ceil(sizeBytes / needed) : sizeBytes
        placed.set(peerId, (placed.get(peerId) ?? 0) + bytes)
      }
    }
    const known = members()
    return records().flatMap(({ peerId, name, zone, kind, state, leaving, draining }) => {
      const member = known.get(peerId)
      if (member === undefined) return []
      const report = reportOf(peerId)
      return {
        peerId,
        name,
        zone,
        state: leaving ? 'leaving' : draining ? 'draining' : state,
        role: member.votes ? 'voter' : 'learner',
        kind,
        capacityBytes: report?.capacityBytes,
        usedBytes: report?.usedBytes,
        freeBytes: report?.freeBytes,
        servedBytes: report?.servedBytes,
        provenRanges: report?.provenRanges,
        placedBytes: placed.get(peerId) ?? 0,
      }
    })
  }

  /** The number of nodes that may fail before this content can't be read. Undefined if the cluster doesn't have it. */
  async marginOf(cid: CID, options: AbortOptions = {}): Promise<number | undefined> {
    const state = await this.#components.authority.read({ ...options, stale: true })
    const groups = storedAs(state, cid.bytes).flatMap((fileId) => groupsOf(state, fileId))
    return groups.length === 0 ? undefined : this.#healthOf(groups).margin
  }

  #healthOf(groups: HealthInput['groups']): FilesHealth {
    const { members, overview } = this.#components
    return filesHealth({
      groups,
      members: members(),
      ...(overview.index && { policyOf: overview.index.policies.of }),
      rateBytesPerSecond: overview.rate.bytesPerSecond,
    })
  }
}

/** One group for each extent of a content. */
function groupsOf(state: Getter, fileId: Uint8Array): HealthInput['groups'] {
  const content = contentOf(state, fileId)
  if (content === undefined) return []
  if (!isUnnumbered(content)) {
    const extents = isNumbered(content) ? extentsOf(content) : []
    return extents.map((extent) => groupOf(extentOf(state, extent)))
  }
  const policies = content.policies.map(({ policy }) => policy)
  const holders = content.holders.map((peerId): GroupHolder => {
    return { peerId, state: 'confirmed', isComplete: true, hasSlice: false }
  })
  return [{ holders, policies, needed: 0, extents: 1, sizeBytes: content.sizeBytes }]
}

/** An extent without a record has no holders. */
function groupOf(record: ExtentRecord | undefined): HealthInput['groups'][number] {
  const holders = (record?.holders ?? []).map(groupHolder)
  const needed = record?.coding?.needed ?? 0
  const policies = (record?.policies ?? []).map(({ policy }) => policy)
  return { holders, policies, needed, extents: 1, sizeBytes: record?.sizeBytes ?? 0 }
}

/** The first gauge computes the health and sets the others too, because they are read after it. */
function measure(metrics: Pick<Metrics, 'gauge'>, health: () => FilesHealth | undefined): void {
  metrics.gauge({
    name: 'dps_files_margin',
    help: "Number of nodes that may fail before something can't be read. -1: something can't be read now.",
    collect: (margin) => {
      const now = health()
      // Without a value there is nothing to show yet.
      if (now === undefined) {
        for (const gauge of [margin, lacking, left]) gauge.remove()
        return
      }
      margin.set(now.margin)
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
    help: 'Bytes that must still be copied, as far as there is room.',
  })
}
