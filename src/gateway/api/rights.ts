/**
 * The verb of each API method, and the paths that it uses.
 * Each call is checked against this. A new method doesn't compile without its line here.
 */

import type {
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
import type { Health, ServerReflection } from './grpc/codec.js'
import type { ServiceRights } from './methods.js'

/** For methods that show nothing of the files. */
const nothing = { paths: () => [] }
/** For methods that answer with what is in the caller's scope, and take no path. */
const ownFolders = { paths: () => ['/'], isScoped: true } as const

export const NODE_RIGHTS: ServiceRights<typeof NodeService> = {
  id: { verb: 'read', ...nothing },
  status: { verb: 'read', ...nothing },
  stop: 'manage',
  swarmPeers: 'read',
  swarmAddrs: 'read',
  swarmConnect: 'manage',
  swarmDisconnect: 'manage',
  findProviders: 'read',
  // Lets everybody read the content.
  provide: 'manage',
  // The node would dial any address for the caller.
  ping: 'manage',
  diagnose: 'manage',
  // Errors can name any path.
  listWorkers: 'manage',
}

export const CONTENT_RIGHTS: ServiceRights<typeof ContentService> = {
  publishPaths: 'local',
  publishDirectory: 'manage',
  fetch: 'read',
  readSmallFiles: 'read',
  list: 'read',
  stat: 'read',
  listChunks: 'read',
  offerToIpfs: 'manage',
  // Everybody may read a pinned content, also if it has a private path.
  pinAdd: 'manage',
  pinRemove: 'manage',
  pinList: 'read',
  keepFolder: 'write',
  releaseFolder: 'write',
  keptFolders: 'read',
  collect: 'manage',
  verify: 'manage',
}

export const BYTES_RIGHTS: ServiceRights<typeof BytesService> = {
  readBytes: { verb: 'read', paths: ({ path }) => [path] },
  // The path is in the first message of the stream. The method checks it before it stores anything.
  writeBytes: { verb: 'write', paths: () => [] },
}

export const CLUSTER_RIGHTS: ServiceRights<typeof ClusterService> = {
  clusterStatus: { verb: 'read', ...nothing },
  invite: 'manage',
  listInvitations: 'manage',
  removeInvitation: 'manage',
  join: 'manage',
  leave: 'manage',
  onlyCopies: 'read',
  promote: 'manage',
  demote: 'manage',
  remove: 'manage',
  transfer: 'manage',
  recover: 'manage',
  markRestored: 'manage',
  showAuthority: 'manage',
  replaceAuthority: 'manage',
}

export const DURABILITY_RIGHTS: ServiceRights<typeof DurabilityService> = {
  repairStatus: 'read',
  listEndangeredFiles: { verb: 'read', paths: ({ path }) => [path || '/'], isScoped: true },
  balanceStatus: 'read',
  balance: 'manage',
  listNodes: 'read',
  drainNode: 'manage',
  undrainNode: 'manage',
  setNode: 'manage',
  listPolicies: { verb: 'read', ...nothing },
  showPolicy: { verb: 'read', ...nothing },
  estimateRoom: 'read',
  setPolicy: 'manage',
  removePolicy: 'manage',
  checkCopies: 'manage',
  scrubStatus: 'read',
  runScrub: 'manage',
  pauseScrub: 'manage',
  applyPolicy: { verb: 'write', paths: ({ path }) => [path] },
}

export const MONITOR_RIGHTS: ServiceRights<typeof MonitorService> = {
  watchCluster: 'read',
  whatIf: 'read',
  readSamples: 'read',
  runDrill: 'manage',
}

export const DISK_RIGHTS: ServiceRights<typeof DiskService> = {
  listDisks: 'read',
  addDisk: 'local',
  retireDisk: 'manage',
}

export const VAULT_RIGHTS: ServiceRights<typeof VaultService> = {
  listVaults: 'read',
  runVaultTask: 'manage',
  removeVault: 'manage',
  // They let the node use a folder of its machine, or any address that it can reach.
  addVault: 'local',
  setVault: 'local',
  takeOverVault: 'local',
  rebuildFromVault: 'local',
}

export const ACCESS_RIGHTS: ServiceRights<typeof AccessService> = {
  webLogin: 'login',
  whoAmI: { verb: 'read', ...nothing },
  listUsers: 'manage',
  setUser: 'manage',
  removeUser: 'manage',
  // Everybody has their own tokens. The methods limit them to those of the caller.
  listTokens: { verb: 'read', ...nothing },
  createToken: { verb: 'self', ...nothing },
  addPasskey: { verb: 'self', ...nothing },
  removePasskey: { verb: 'self', ...nothing },
  showAccount: { verb: 'self', ...nothing },
  changePassword: { verb: 'self', ...nothing },
  endLogin: { verb: 'self', ...nothing },
  setLink: { verb: 'self', ...nothing },
  removeToken: { verb: 'self', ...nothing },
  listAudit: 'manage',
}

export const DEVICE_RIGHTS: ServiceRights<typeof DeviceService> = {
  inviteDevice: { verb: 'self', ...nothing },
  addAppDevice: { verb: 'self', ...nothing },
  showAppLogin: { verb: 'self', ...nothing },
  listDevices: { verb: 'read', ...nothing },
  // Also for read-only devices. It changes nothing but what the lists say about the caller.
  reportDevice: { verb: 'read', ...nothing },
}

const everything = { paths: () => ['/'] }

export const HISTORY_RIGHTS: ServiceRights<typeof HistoryService> = {
  listBlocks: { verb: 'read', ...ownFolders },
  showBlock: { verb: 'read', ...ownFolders },
  diffBlocks: { verb: 'read', ...ownFolders },
  restoreHistory: {
    verb: 'write',
    paths: ({ path, target }) => (target === '' ? [path] : [path, target]),
  },
  seal: { verb: 'write', ...everything },
  exportHistory: { verb: 'read', ...everything },
  importHistory: { verb: 'local', paths: ({ target }) => [target] },
  rebuild: 'local',
  // Not for browsers, because the key must not be on any web page.
  showHistoryKey: 'local',
  createHistoryKey: 'local',
  addHistoryKey: 'local',
  verifyHistory: 'manage',
  findInHistory: { verb: 'read', ...everything },
  // Also destroys the versions that a file had at other paths.
  purge: { verb: 'manage', ...everything },
  showRetention: { verb: 'read', ...everything },
  setRetention: 'manage',
  checkSealedContents: { verb: 'read', ...everything },
}

const path = (request: { path: string }) => [request.path]

export const NAMESPACE_RIGHTS: ServiceRights<typeof NamespaceService> = {
  putPath: { verb: 'local', paths: path },
  mkdir: { verb: 'write', paths: path },
  // Whoever gives a content a path can read it, also if it was private to another folder.
  putContent: { verb: 'write', ...everything },
  symlink: { verb: 'write', paths: path },
  move: { verb: 'write', paths: ({ from, to }) => [from, to] },
  copy: { verb: 'write', paths: ({ from, to }) => [from, to] },
  removePath: { verb: 'write', paths: path },
  setAttributes: { verb: 'write', paths: path },
  setExpiry: { verb: 'write', paths: path },
  setQuota: { verb: 'manage', paths: path },
  cancelUploads: { verb: 'write', paths: path },
  listQuotas: { verb: 'read', ...ownFolders },
  statPath: { verb: 'read', paths: path, isScoped: true },
  listPath: { verb: 'read', paths: path, isScoped: true },
  searchPaths: { verb: 'read', paths: ({ path }) => [path || '/'], isScoped: true },
  listStars: { verb: 'read', ...ownFolders },
  setStars: { verb: 'self', paths: ({ paths }) => paths },
  followChanges: { verb: 'read', ...ownFolders },
}

/**
 * A handle can be used only by the principal that opened it. The methods check the path of the open file, except when
 * it is closed or unlocked.
 */
export const EDIT_RIGHTS: ServiceRights<typeof EditService> = {
  openRead: { verb: 'read', paths: path },
  openWrite: { verb: 'write', paths: path },
  readFile: { verb: 'read', ...nothing },
  seekFile: { verb: 'read', ...nothing },
  claimMapping: { verb: 'write', ...nothing },
  writeFile: { verb: 'write', ...nothing },
  resizeFile: { verb: 'write', ...nothing },
  zeroRange: { verb: 'write', ...nothing },
  copyRange: { verb: 'write', ...nothing },
  setFileAttributes: { verb: 'write', ...nothing },
  statFile: { verb: 'read', ...nothing },
  syncFile: { verb: 'write', ...nothing },
  closeFile: { verb: 'read', ...nothing },
  saveFiles: { verb: 'write', paths: ({ saved }) => saved.map((file) => file.path) },
  // Even a shared lock keeps others from writing.
  lockFile: { verb: 'write', ...nothing },
  unlockFile: { verb: 'read', ...nothing },
  testLock: { verb: 'read', ...nothing },
  renamePath: { verb: 'write', paths: ({ from, to }) => [from, to] },
  unlinkPath: { verb: 'write', paths: path },
  setUserAttribute: { verb: 'write', paths: path },
  keepOpen: { verb: 'read', ...nothing },
}

export const SYNC_RIGHTS: ServiceRights<typeof SyncService> = {
  checkFolder: { verb: 'read', paths: path },
  // These two check the paths of each change or file, so that one that is refused fails alone.
  applyChanges: { verb: 'write', paths: () => [] },
  readFiles: { verb: 'read', paths: () => [] },
  listChunks: { verb: 'read', paths: path },
  hashFile: { verb: 'read', paths: path },
  listLostFiles: { verb: 'read', paths: path },
}

export const S3_RIGHTS: ServiceRights<typeof S3Service> = {
  createKey: 'login',
  listKeys: 'manage',
  removeKey: 'manage',
  listPublic: { verb: 'read', paths: ({ path }) => [path || '/'], isScoped: true },
  withdrawPublic: { verb: 'manage', paths: ({ bucket }) => [`/${bucket}`] },
}

export const HEALTH_RIGHTS: ServiceRights<typeof Health> = { check: 'probe', watch: 'probe' }
/** Reflection needs no token, because the list of methods is no secret. */
export const REFLECTION_RIGHTS: ServiceRights<typeof ServerReflection> = {
  serverReflectionInfo: 'probe',
}

export const VERSIONS_RIGHTS: ServiceRights<typeof VersionsService> = {
  listVersions: { verb: 'read', paths: path },
  listTrash: { verb: 'read', ...ownFolders },
  restore: { verb: 'write', paths: ({ path, to }) => (to === '' ? [path] : [path, to]) },
  undo: { verb: 'write', paths: ({ path }) => [path === '' ? '/' : path] },
  // The method lets only admins take files out of sealed states, and people with a few folders only make room under a quota.
  emptyTrash: { verb: 'write', paths: ({ path }) => [path || '/'] },
  setUndoWindow: 'manage',
  listUndoWindows: { verb: 'read', ...everything },
}
