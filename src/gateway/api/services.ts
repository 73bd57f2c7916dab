/** Assembles all API methods from the services that implement them. */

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
  RecoveryService,
  S3Service,
  SyncService,
  VaultService,
  VersionsService,
} from '../../api-protocol/index.js'
import type { Clock } from '../../base/index.js'
import type { Buckets, ResumableUploads } from '../../drive/index.js'
import type { ProblemList } from '../../healing/index.js'
import type { AppLogins } from '../access/app-logins.js'
import type { BrowserSessions } from '../access/browser-sessions.js'
import type { LoginLimits } from '../access/login-limits.js'
import type { AuditLog } from '../audit/audit-log.js'
import type {
  AddedSpace,
  AlertControl,
  ArchiveControl,
  AuthorityControl,
  BalanceControl,
  ClusterControl,
  ClusterMonitor,
  ContentVerifier,
  CopiesCheckControl,
  CopiesControl,
  DeviceControl,
  DiskControl,
  DrainControl,
  ExtentCompactor,
  FileEditing,
  GarbageCollector,
  HistoryControl,
  KeptFolderControl,
  NamespaceFiles,
  NodeControl,
  PinControl,
  PolicyControl,
  QuestionControl,
  QuotaControl,
  RecoveryControl,
  RelayControl,
  RollbackControl,
  S3KeyControl,
  ScrubControl,
  UserControl,
  VaultControl,
  VaultSetupControl,
  WebControl,
} from '../services.js'
import {
  type AccessServiceComponents,
  accessService,
  type NodeAddresses,
} from './access-service.js'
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
import { recoveryService } from './recovery-service.js'
import { s3Service } from './s3-service.js'
import { syncService } from './sync-service.js'
import { vaultService } from './vault-service.js'
import { versionsService } from './versions-service.js'
import { WholeMachine } from './whole-machine.js'

export interface Services extends ContentServiceComponents {
  /**
   * The cluster's clock.
   *
   * @default this machine's clock
   */
  clock?: Clock
  node: NodeControl
  cluster: ClusterControl
  /** Signs the certificates for connections from other machines. */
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
  collector: GarbageCollector
  /** @default `gc` compacts nothing */
  compactor?: ExtentCompactor
  verifier: ContentVerifier
  scrubber: ScrubControl
  disks: DiskControl
  copiesCheck: CopiesCheckControl
  monitor: ClusterMonitor
  alerts: AlertControl
  problems: Pick<ProblemList, 'current'>
  sessions: BrowserSessions
  s3Keys: S3KeyControl
  buckets: Pick<Buckets, 'public'>
  people: UserControl
  devices: DeviceControl
  questions: QuestionControl
  rollbacks: RollbackControl
  recovery: RecoveryControl
  relays: RelayControl
  webAddress: WebControl
  audit?: AuditLog
  /**
   * Returns the public URL of another member that is online, if there is one.
   *
   * @default no member has one
   */
  memberUrl?: AccessServiceComponents['memberUrl']
}

/** Builds the list of all API methods, including the gRPC health and reflection services. */
export function apiMethods(
  services: Services & { limits: LoginLimits; appLogins: AppLogins },
  addresses: NodeAddresses,
): ApiMethod[] {
  const machine = new WholeMachine(services)
  const methods = [
    ...methodsOf(NodeService, nodeService(services.node, machine)),
    ...methodsOf(ContentService, contentService(services, machine)),
    ...methodsOf(BytesService, bytesService(services.namespace)),
    ...methodsOf(ClusterService, clusterService(services, addresses.authorityHosts)),
    ...methodsOf(NamespaceService, namespaceService(services)),
    ...methodsOf(DurabilityService, durabilityService(services, machine)),
    ...methodsOf(EditService, editService(services.editing)),
    ...methodsOf(MonitorService, monitorService(services.monitor, services.alerts)),
    ...methodsOf(DeviceService, deviceService(services, addresses)),
    ...methodsOf(DiskService, diskService(services.disks, machine)),
    ...methodsOf(VaultService, vaultService(services.vaults, services.vaultSetup)),
    ...methodsOf(HistoryService, historyService(services.history, services.archive)),
    ...methodsOf(VersionsService, versionsService(services.namespace.past, services.clock)),
    ...methodsOf(SyncService, syncService(services)),
    ...methodsOf(S3Service, s3Service(services, addresses.s3)),
    ...methodsOf(RecoveryService, recoveryService(services.recovery)),
    ...methodsOf(AccessService, accessService(services, addresses)),
  ]
  const has = (name: string) => methods.some(({ desc }) => desc.parent.typeName === name)
  methods.push(
    ...methodsOf(Health, healthService(services.node, has)),
    ...methodsOf(
      ServerReflection,
      reflectionService(() => methods),
    ),
  )
  return methods
}
