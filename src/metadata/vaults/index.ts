/**
 * Vaults in the replicated state: their location, the member that writes to them, and that writer's
 * progress.
 */

export type {
  SnapshotMark,
  StoreTraffic,
  VaultKey,
  VaultRecord,
  VaultSettings,
  VaultState,
} from '../../wire/state/types.js'
export { listVaults, overflowVaultOf, VAULTS_KEY } from '../contents/index.js'
export {
  type ColdHealth,
  coldHealthOf,
  coldStateOf,
  isFolderOffline,
  isVaultHealthy,
  takesOverflow,
} from './cold-health.js'
export { checkNewVault, VAULT_COMMANDS, vaultInTurn } from './commands.js'
export { followMoves } from './follow-moves.js'
export {
  checkExcludesNothing,
  checkOverflow,
  checkTakesColdFiles,
  emptyVaultState,
  folderVaultsOf,
  isInS3,
  retiredObjects,
  SETTINGS_CHARS_MAX,
  vaultNamed,
} from './records.js'
export {
  canExclude,
  coversAllFiles,
} from './scope.js'
export { addTraffic, NO_TRAFFIC, trafficOf } from './traffic.js'
