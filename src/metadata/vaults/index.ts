/** The records of vaults: where they are, which member writes, and what it has done. */
export {
  emptyVaultState,
  type SnapshotMark,
  type VaultKey,
  type VaultRecord,
  type VaultSettings,
  type VaultState,
} from './codec.js'
export { type ColdHealth, coldHealthOf, coldStateOf, isVaultSound } from './cold-health.js'
export { checkNewVault, VAULT_COMMANDS, vaultInTurn } from './commands.js'
export {
  checkTakesColdFiles,
  listVaults,
  retiredObjects,
  VAULTS_KEY,
  vaultNamed,
} from './records.js'
