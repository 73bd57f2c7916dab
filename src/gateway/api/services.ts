/** All methods of the API, with the services behind them. */

import type { Clock } from '../../base/index.js'
import {
  AccessService,
  BytesService,
  ClusterService,
  ContentService,
  DeviceService,
  DiskService,
  DurabilityService,
  EditService,
  HistoryService,
  MonitorService,
  NamespaceService,
  NodeService,
  S3Service,
  SyncService,
  VaultService,
  VersionsService,
} from '../../contract/index.js'
import type { Buckets } from '../../drive/index.js'
import type { AppLogins } from '../access/app-logins.js'
import type { BrowserSessions } from '../access/browser-sessions.js'
import type { LoginLimits } from '../access/login-limits.js'
import type { AuditLog } from '../audit/audit-log.js'
import type {
  AddedSpace,
  ArchiveControl,
  AuthorityControl,
  BalanceControl,
  ClusterControl,
  ClusterMonitor,
  CopiesCheckControl,
  CopiesControl,
  DeviceControl,
  DiskControl,
  DrainControl,
  FileEditing,
  HistoryControl,
  KeptFolderControl,
  NamespaceFiles,
  NodeControl,
  PeopleControl,
  PinControl,
  PolicyControl,
  QuotaControl,
  ResumableUploads,
  S3KeyControl,
  ScrubControl,
  SetBackControl,
  VaultControl,
  VaultSetupControl,
} from '../services.js'
import { accessService, type NodeAddresses } from './access-service.js'
import { bytesService } from './bytes-service.js'
import { clusterService } from './cluster-service.js'
import { type ContentServiceComponents, contentService } from './content-service.js'
import { deviceService } from './device-service.js'
import { diskService } from './disk-service.js'
import { durabilityService } from './durability-service.js'
import { editService } from './edit-service.js'
import { Health, ServerReflection } from './grpc/codec.js'
import { healthService } from './grpc/health-service.js'
import { reflectionService } from './grpc/reflection-service.js'
import { historyService } from './history-service.js'
import { type ApiMethod, methodsOf } from './methods.js'
import { monitorService } from './monitor-service.js'
import { namespaceService } from './namespace-service.js'
import { nodeService } from './node-service.js'
import {
  ACCESS_RIGHTS,
  BYTES_RIGHTS,
  CLUSTER_RIGHTS,
  CONTENT_RIGHTS,
  DEVICE_RIGHTS,
  DISK_RIGHTS,
  DURABILITY_RIGHTS,
  EDIT_RIGHTS,
  HEALTH_RIGHTS,
  HISTORY_RIGHTS,
  MONITOR_RIGHTS,
  NAMESPACE_RIGHTS,
  NODE_RIGHTS,
  REFLECTION_RIGHTS,
  S3_RIGHTS,
  SYNC_RIGHTS,
  VAULT_RIGHTS,
  VERSIONS_RIGHTS,
} from './rights.js'
import { s3Service } from './s3-service.js'
import { syncService } from './sync-service.js'
import { vaultService } from './vault-service.js'
import { versionsService } from './versions-service.js'

export interface Services extends ContentServiceComponents {
  /** The cluster's time. @default this machine's */
  clock?: Clock
  node: NodeControl
  cluster: ClusterControl
  /** Signs certificates for connections of other machines. */
  authorities: AuthorityControl
  namespace: NamespaceFiles
  uploads: ResumableUploads
  editing: FileEditing
  history: HistoryControl
  archive: ArchiveControl
  vaults: VaultControl
  vaultSetup: VaultSetupControl
  copies: CopiesControl
  drains: DrainControl
  balancer: BalanceControl
  addedSpace: AddedSpace
  policies: PolicyControl
  quotas: QuotaControl
  pins: PinControl
  keptFolders: KeptFolderControl
  scrubber: ScrubControl
  disks: DiskControl
  copiesCheck: CopiesCheckControl
  monitor: ClusterMonitor
  sessions: BrowserSessions
  s3Keys: S3KeyControl
  buckets: Pick<Buckets, 'public'>
  people: PeopleControl
  devices: DeviceControl
  setBacks: SetBackControl
  audit?: AuditLog
}

export function apiMethods(
  services: Services & { limits: LoginLimits; appLogins: AppLogins },
  addresses: NodeAddresses,
): ApiMethod[] {
  const methods = [
    ...methodsOf(NodeService, NODE_RIGHTS, nodeService(services.node)),
    ...methodsOf(ContentService, CONTENT_RIGHTS, contentService(services)),
    ...methodsOf(BytesService, BYTES_RIGHTS, bytesService(services.namespace)),
    ...methodsOf(
      ClusterService,
      CLUSTER_RIGHTS,
      clusterService(services, addresses.authorityHosts),
    ),
    ...methodsOf(NamespaceService, NAMESPACE_RIGHTS, namespaceService(services)),
    ...methodsOf(DurabilityService, DURABILITY_RIGHTS, durabilityService(services)),
    ...methodsOf(EditService, EDIT_RIGHTS, editService(services.editing)),
    ...methodsOf(MonitorService, MONITOR_RIGHTS, monitorService(services.monitor)),
    ...methodsOf(DeviceService, DEVICE_RIGHTS, deviceService(services, addresses)),
    ...methodsOf(DiskService, DISK_RIGHTS, diskService(services.disks)),
    ...methodsOf(VaultService, VAULT_RIGHTS, vaultService(services.vaults, services.vaultSetup)),
    ...methodsOf(
      HistoryService,
      HISTORY_RIGHTS,
      historyService(services.history, services.archive),
    ),
    ...methodsOf(
      VersionsService,
      VERSIONS_RIGHTS,
      versionsService(services.namespace.past, services.clock),
    ),
    ...methodsOf(SyncService, SYNC_RIGHTS, syncService(services)),
    ...methodsOf(S3Service, S3_RIGHTS, s3Service(services, addresses.s3)),
    ...methodsOf(AccessService, ACCESS_RIGHTS, accessService(services, addresses)),
  ]
  const has = (name: string) => methods.some(({ desc }) => desc.parent.typeName === name)
  methods.push(
    ...methodsOf(Health, HEALTH_RIGHTS, healthService(services.node, has)),
    ...methodsOf(
      ServerReflection,
      REFLECTION_RIGHTS,
      reflectionService(() => methods),
    ),
  )
  return methods
}
