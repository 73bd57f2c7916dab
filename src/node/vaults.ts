/**
 * Assembles the vault services of a node. The read side is created first, because the data plane
 * uses it. The write side is created later, because it uses the data plane.
 */
import { cgroupMemory, type Part } from '../base/index.js'
import type { CopiesService, ExtentOverview, Policies } from '../healing/index.js'
import {
  asObserved,
  DEFAULT_POLICY,
  listVaults,
  type NodeRecord,
  type VaultRecord,
} from '../metadata/index.js'
import type { Host } from '../network/index.js'
import { pressureOf } from '../placement/index.js'
import { isOnDriveOf } from '../store/index.js'
import {
  backupOf,
  ReadTimes,
  Repositories,
  TrafficMeter,
  VaultReads,
  VaultSetup,
  Vaults,
  vaultFacts,
  vaultMetrics,
  WriterClient,
  watchedVault,
  writerServer,
} from '../vault/index.js'
import type { Writes } from '../write/index.js'
import type { Environment } from './environment.js'
import type { MetadataPlane } from './metadata.js'
import type { Storage } from './storage.js'

interface VaultReadingInit {
  storage: Storage
  /** The network host. Undefined if this node runs without a network. */
  host: Host | undefined
  metadataParts: MetadataPlane
}

/** Creates the services that read cold files from vaults and track read times and traffic. */
export function vaultReadingParts(
  environment: Environment,
  { host, metadataParts }: VaultReadingInit,
) {
  const { settings, dir, peerId, clock } = environment
  const { metadata, memberKeys, state } = metadataParts
  const log = environment.log.child({ component: 'vault', service_id: 'vaults' })
  // A removed node may still be connected, but it no longer serves any vault.
  const isConnected = (other: string) =>
    host?.isConnected(other) === true && !metadataParts.members.wasMember(other)
  const meter = new TrafficMeter({ metadata, log })
  const repositories = new Repositories({ metadata, memberKeys, meter, path: dir.paths.vaults })
  const client = host && new WriterClient({ streams: host, log })
  const reads = new VaultReads({ metadata, repositories, client, isConnected, peerId })
  const readTimes = new ReadTimes({ metadata, state, clock, log })
  const closing: Part = {
    serviceId: 'vault-reads',
    stop: () => {
      reads.stop()
      return repositories.close()
    },
  }
  const parts = [
    closing,
    ...(client ? [client] : []),
    ...(settings.offline ? [] : [readTimes, meter]),
  ]
  return { repositories, meter, client, reads, readTimes, isConnected, log, parts }
}

interface VaultWritingInit extends VaultReadingInit {
  reading: ReturnType<typeof vaultReadingParts>
  records(): readonly NodeRecord[]
  writes: Writes
  copies: Pick<CopiesService, 'health'>
  policies: Pick<Policies, 'show' | 'capacityFor'>
  overview: Pick<ExtentOverview, 'index'>
}

/**
 * Creates the services that set up and write to vaults, along with the functions that report their
 * status and problems.
 */
export function vaultWritingParts(environment: Environment, init: VaultWritingInit) {
  const { settings, peerId, clock, metrics } = environment
  const { storage, host, metadataParts, reading, writes, copies, policies, overview, records } =
    init
  const { metadata, memberKeys, history, cluster, members, reportedLost } = metadataParts
  const state = () => {
    const replica = metadataParts.state()
    return replica && asObserved(replica, records())
  }
  const { repositories, meter, client, reads, isConnected, log } = reading
  const isOnOwnDisk = async (folder: string) => isOnDriveOf(folder, await storage.folders())
  const shared = { metadata, memberKeys, repositories, clock, peerId, isOnOwnDisk }
  const setup = new VaultSetup({
    ...shared,
    cluster,
    vaultTables: environment.vaultTables,
    dataDir: settings.dataDir,
    usableBytes: async (options) => {
      const policy = await policies.show(DEFAULT_POLICY, options)
      const placed = overview.index?.groups()
      return placed === undefined ? policy.usableBytes : policies.capacityFor(policy, placed)
    },
  })
  const pressure = () => {
    const nodes = writes.nodes().flatMap(({ peerId, isOnline, isCounted }) => {
      const report = isOnline && isCounted ? metadataParts.reports.of(peerId) : undefined
      return report === undefined || report.diskTroubleMs !== undefined ? [] : [report]
    })
    return pressureOf(nodes, overview.index?.groups() ?? [])
  }
  const vaults = new Vaults({
    ...shared,
    records,
    history,
    store: storage.store,
    writes,
    client,
    reads,
    meter,
    isConnected,
    log,
    audit: ({ task, subject, code }) => {
      const method = `Vault/${task === 'prune' ? 'PruneVault' : 'UpdateVault'}`
      environment.audit.change({
        who: 'vault',
        from: '',
        method,
        paths: [],
        subject,
        code,
        requestId: '',
      })
    },
    reportedLost,
    pressure,
    freeMemoryBytes: () => cgroupMemory().freeBytes,
    hasUnreadable: () => {
      const { failuresTolerated = 0, isPastUnreadable = false } = copies.health() ?? {}
      return failuresTolerated < 0 || isPastUnreadable
    },
  })
  const trafficOf = (vault: VaultRecord) => meter.total(vault, clock.now())
  vaultMetrics(metrics, state, () => clock.now(), trafficOf)
  const watched = () => {
    const view = state()
    return view ? listVaults(view).map((vault) => watchedVault(view, vault, trafficOf(vault))) : []
  }
  const facts = () => {
    const view = state()
    return view
      ? listVaults(view).flatMap((vault) => [...vaultFacts(view, vault, clock.now())])
      : []
  }
  const backups = () => {
    const view = state()
    return view ? listVaults(view).map((vault) => backupOf(view, vault, clock.now())) : []
  }
  const parts: Part[] = settings.offline ? [] : [vaults]
  if (host !== undefined) {
    const isMember = (other: string) => members.isMember(other)
    const methods = {
      read: reads.read.bind(reads),
      run: vaults.runHere.bind(vaults),
      snapshots: vaults.snapshotsHere.bind(vaults),
      activity: vaults.activityHere.bind(vaults),
    }
    parts.push(writerServer({ streams: host, log, isMember }, methods))
  }
  return { vaults, setup, watched, facts, backups, pressure, parts }
}
