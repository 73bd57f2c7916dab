/**
 * Builds the machine report that this node sends to the other members for display in dashboards.
 */

import {
  type Cluster,
  type ClusterMembers,
  type MachineReport,
  REPORTED_DISKS_MAX,
  REPORTED_LINKS_MAX,
  REPORTED_PATH_CHARS_MAX,
  type SpaceUse,
} from '../metadata/index.js'
import type { Host } from '../network/index.js'
import type { Metrics } from '../observability/index.js'
import type { PinStores, ProtectedDisks } from '../protected-disks/index.js'
import type { Disks } from '../store/index.js'

export interface MachineReporterComponents {
  storage: { disks: Pick<Disks, 'list' | 'corruptIds'> }
  /** The network host. Undefined if this node runs without a network. */
  host: Pick<Host, 'peers'> | undefined
  cluster: Pick<Cluster, 'writeMs'>
  members: Pick<ClusterMembers, 'others'>
  metrics: Metrics
}

/** Collects this machine's disks, link latencies and transfer rates for the node's report. */
export class MachineReporter {
  /** Port of the API server, or 0 until it has started. */
  apiPort = 0
  /** Returns the latest measurement of disk usage. Assigned once the space meter exists. */
  space: () => SpaceUse | undefined = () => undefined
  /** The service for protected disks. Assigned once it has been created. */
  protectedDisks: Pick<ProtectedDisks, 'isActive' | 'isAwaited' | 'withoutMember'> | undefined
  /** The stores for pins on those disks. Assigned at the same time. */
  pinStores: Pick<PinStores, 'isCrowding' | 'facts'> | undefined
  readonly #components: MachineReporterComponents
  readonly #version: string
  readonly #publicUrl: string | undefined
  readonly #rates = new Map<string, { bytes: number; atMs: number }>()

  constructor(
    components: MachineReporterComponents,
    { version, publicUrl }: Pick<MachineReport, 'version' | 'publicUrl'>,
  ) {
    this.#components = components
    this.#version = version
    this.#publicUrl = publicUrl
  }

  /** Returns a fresh report. Transfer rates are averaged over the time since the previous call. */
  async report(): Promise<MachineReport> {
    const { storage, cluster } = this.#components
    const disks = [...(await storage.disks.list()), ...(this.protectedDisks?.withoutMember() ?? [])]
    const corrupt = storage.disks.corruptIds()
    const space = this.space()
    return {
      ...(space && { space }),
      version: this.#version,
      uptimeMs: Math.round(process.uptime() * 1000),
      disks: disks.slice(0, REPORTED_DISKS_MAX).map(({ path, ...disk }) => {
        // A disk with a corrupt volume is reported as failing, so that the other members know that
        // a repair may bring files back.
        const state = corrupt.includes(disk.id) ? 'failing' : disk.state
        // In a report, a capacity of 0 means that the disk is not ready.
        const capacityBytes = disk.capacityBytes || disk.usedBytes
        return { ...disk, state, capacityBytes, path: path.slice(-REPORTED_PATH_CHARS_MAX) }
      }),
      links: this.#links(),
      apiPort: this.apiPort,
      ...(this.#publicUrl && { publicUrl: this.#publicUrl }),
      clientInRate: await this.#rate('dps_api_content_bytes_total', 'in'),
      clientOutRate: await this.#rate('dps_api_content_bytes_total', 'out'),
      peerRate:
        (await this.#rate('dps_exchange_bytes_total', 'in')) +
        (await this.#rate('dps_exchange_bytes_total', 'out')),
      writeUs: Math.round(cluster.writeMs * 1000),
    }
  }

  #links(): MachineReport['links'] {
    const { host, members } = this.#components
    const others = members.others()
    if (others.length >= REPORTED_LINKS_MAX) return []
    return (host?.peers() ?? [])
      .filter(({ peerId }) => others.includes(peerId))
      .map(({ peerId, latencyMs = 0 }) => ({ peerId, latencyUs: Math.round(latencyMs * 1000) }))
  }

  /** Returns the growth of a byte counter since the previous call, in bytes per second. */
  async #rate(name: string, direction: string): Promise<number> {
    const bytes = await this.#components.metrics.valueOf(name, { direction })
    const key = `${name} ${direction}`
    const atMs = performance.now()
    const before = this.#rates.get(key)
    this.#rates.set(key, { bytes, atMs })
    if (before === undefined || atMs <= before.atMs) return 0
    return Math.round(((bytes - before.bytes) / (atMs - before.atMs)) * 1000)
  }
}
