/**
 * Wires the protected disks into the rest of the node, and derives the settings of their disk
 * members.
 */
import { memoryForDisk } from '../base/index.js'
import type { Host } from '../network/index.js'
import {
  isUnreadable,
  memberDirOf,
  PinStores,
  type ProtectedDisk,
  ProtectedDisks,
} from '../protected-disks/index.js'
import type { DurabilityPlane } from './durability.js'
import { type Environment, tableOf } from './environment.js'
import type { MetadataPlane } from './metadata.js'
import { type NodeSettings, nodeNameOf } from './settings.js'
import type { Storage } from './storage.js'

interface Planes {
  storage: Storage
  host: Host | undefined
  metadataParts: MetadataPlane
  durability: DurabilityPlane
}

/**
 * Maximum number of characters of the host's name to use in a disk member's name. It leaves space
 * for the `-diskN` suffix within the 63-character limit.
 */
const NAME_CHARS_MAX = 54

/**
 * Creates the service that runs a disk member for each protected disk and the one that keeps pins
 * there, and registers them with the machine report.
 */
export function protectedDisksOf(
  environment: Environment,
  { storage, host, metadataParts, durability }: Planes,
): { protectedDisks: ProtectedDisks; pinStores: PinStores } {
  const { settings, peerId, clock, log, metrics } = environment
  const { spawnDiskMember, dataDir } = settings
  const { cluster, members, reports, machine } = metadataParts
  const { drains, collector, overview } = durability
  const spawn =
    spawnDiskMember &&
    ((disk: ProtectedDisk, disks: number) =>
      spawnDiskMember(memberSettings(settings, peerId, disk, disks)))
  const runtime = host && spawn && { spawn, connect: host.connect.bind(host) }
  const offline = settings.offline && spawn ? { spawn } : undefined
  const pins = new PinStores(
    {
      disks: storage.disks,
      references: storage.references,
      protectedDisks: () => disks.forPins(),
      state: () => cluster.metadata.read({ stale: true }).catch(() => undefined),
      onMembersChange: (listener) => members.onChange(() => disks.isActive && listener()),
      table: tableOf(environment, 'pin-stores'),
      log,
    },
    { peerId, isOffline: settings.offline },
  )
  const disks: ProtectedDisks = new ProtectedDisks(
    {
      cluster,
      members,
      reports,
      disks: storage.disks,
      pins,
      drains,
      collector,
      overview,
      runtime,
      offline,
      clock,
      log,
    },
    { peerId, dataDir },
  )
  machine.protectedDisks = disks
  machine.pinStores = pins
  metrics.gauge({
    name: 'dps_disk_free_bytes',
    help: 'Space left for files on each working disk of this machine, protected or not.',
    labelNames: ['disk'],
    collect: (gauge) => {
      // Unlike the disks themselves, the last report never hangs.
      const own = reports.of(peerId)?.machine?.disks ?? []
      gauge.reset()
      for (const { id, leftBytes } of [...own, ...disks.listed()].filter(
        (each) => !isUnreadable(each),
      ))
        gauge.set({ disk: id }, leftBytes)
    },
  })
  return { protectedDisks: disks, pinStores: pins }
}

/**
 * Derives a disk member's settings from those of its host.
 * @param disks the number of protected disks, which share the machine's memory budget
 */
function memberSettings(
  settings: NodeSettings,
  machine: string,
  { path, capacityBytes, number, port = 0 }: ProtectedDisk,
  disks: number,
): NodeSettings {
  const { node, network, api, s3, ipfs } = settings
  const [listen = '/ip4/127.0.0.1/tcp/0'] = network.listen.filter((addr) =>
    /\/tcp\/\d+$/.test(addr),
  )
  const { save: _save, spawnDiskMember: _spawn, vaultTables: _tables, ...shared } = settings
  return {
    ...shared,
    // A running node restarts its members, which would then accept later losses too.
    acceptsLoss: settings.offline && settings.acceptsLoss === true,
    dataDir: memberDirOf(path),
    diskOf: { machine, diskPath: path, hostDir: settings.dataDir },
    node: {
      name: `${nodeNameOf(settings).slice(0, NAME_CHARS_MAX)}-disk${number}`,
      zone: node.zone,
      mode: node.mode === 'cloud' ? 'hybrid' : node.mode,
      memoryBytes: memoryForDisk(node.memoryBytes, disks),
    },
    network: {
      ...network,
      listen: [listen.replace(/\d+$/, String(port))],
      isDefaultListen: false,
      announce: [],
      upnp: false,
    },
    api: {
      ...api,
      listen: '127.0.0.1:0',
      lan: false,
      publicUrl: '',
      certificate: '',
      key: '',
      sharedKeyListen: '',
      sharedKey: '',
    },
    s3: { ...s3, listen: '', accessKey: '', secretKey: '', buckets: [] },
    ipfs: { ...ipfs, gateway: false },
    store: { ...settings.store, capacityBytes },
    cluster: { ...settings.cluster, join: '' },
  }
}
