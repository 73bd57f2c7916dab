/**
 * Keeps an encrypted copy of the cluster in untrusted storage, which is an S3 store or a folder.
 *
 * Goals: the store learns no names, CIDs or exact chunk lengths. The vault's 24 words and the
 * store's credentials are enough to restore the files; `format/coverage.ts` lists what they don't
 * restore. A crash at any moment loses no snapshot. A vault that is unreachable or returns wrong
 * data never causes the loss of a local copy, and it delays a write only if it is the overflow for
 * a full disk.
 *
 * Non-goals: hiding anything from members, and letting several clusters write to one vault.
 *
 * Only `plan/` decides what is deleted, and only `tasks/executor.ts` deletes it. See
 * docs/internals/vaults.md. Each folder imports only from the folders before it in this list:
 * `plan/`, `stores/`, `format/`, `repository/`, `tasks/`, `member/`.
 */

export { NOT_IN_A_VAULT } from './format/coverage.js'
export { recipientOf } from './format/keys.js'
export type { VaultSnapshot } from './format/snapshot.js'
export { askedPositions, newWords } from './format/words.js'
export { WriterClient, writerServer } from './member/calls.js'
export { ReadTimes } from './member/read-times.js'
export { VaultReads } from './member/reads.js'
export { Repositories } from './member/repositories.js'
export { type VaultChanges, VaultSetup } from './member/setup.js'
export { backupOf, vaultAlerts, vaultFacts, vaultMetrics, watchedVault } from './member/status.js'
export { TrafficMeter } from './member/traffic-meter.js'
export { Vaults } from './member/vaults.js'
export { RunThreads } from './repository/run-threads.js'
export { Scratch, type ScratchTable, sortable } from './repository/scratch.js'
export { type SnapshotChoice, UnlockedVault, type UnlockInit } from './repository/unlocked-vault.js'
export type { VaultLogin } from './stores/store.js'
export type { VaultTask } from './tasks/report.js'
export { canRelieve } from './tasks/tiering.js'
