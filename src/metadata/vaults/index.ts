/** The records of vaults: where they are, which member writes, and what it has done. */

export type {
  SnapshotMark,
  VaultKey,
  VaultRecord,
  VaultSettings,
  VaultState,
} from '../../wire/state/types.js'
export { type ColdHealth, coldHealthOf, coldStateOf, isVaultSound } from './cold-health.js'
export { checkNewVault, VAULT_COMMANDS, vaultInTurn } from './commands.js'
export {
  checkOverflow,
  checkTakesColdFiles,
  emptyVaultState,
  listVaults,
  overflowVaultOf,
  retiredObjects,
  VAULTS_KEY,
  vaultNamed,
} from './records.js'
