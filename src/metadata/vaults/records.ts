/** Reads and validates vault records. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { VaultRecord, VaultState } from '../../wire/state/types.js'
import { listVaults, overflowVaultOf, VAULTS, VAULTS_KEY } from '../contents/index.js'
import {
  decodeState,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  recordCodec,
  type StateTransaction,
} from '../state-machine/index.js'

/**
 * Maximum length, in characters, of a vault's settings as JSON. It is limited because all vaults
 * share one record in the replicated state.
 */
export const SETTINGS_CHARS_MAX = 16 * 1024

export const RETIRED = recordCodec('retired objects', wire.RetiredObjects)

/** Returns the initial state of a new vault, with all fields at their defaults. */
export function emptyVaultState(): VaultState {
  return decodeState(wire.VaultState, new Uint8Array(0))
}

/** Returns the state key of one batch of a vault's retired objects. */
export function retiredKey(vaultId: string, number: number): KeyText {
  return keyOf(PREFIX.retiredObjects, vaultId, number)
}

/**
 * Returns the vault with this name.
 * @throws NOT_FOUND if there is no such vault
 */
export function vaultNamed(state: Getter, name: string): VaultRecord {
  const found = listVaults(state).find((each) => each.name === name)
  if (found !== undefined) return found
  throw new DpsError('NOT_FOUND', `there is no vault '${name}'`, {
    hint: 'list the vaults with: dps-node vault ls',
  })
}

/**
 * Checks whether a vault is in an S3 bucket. Otherwise it is a local folder, which only its writer
 * can reach.
 */
export function isInS3({ location }: { location: string }): boolean {
  return location.startsWith('s3://')
}

/**
 * Returns the names of the vaults that are local folders on a node's machine. If that node is lost,
 * the cluster loses these vaults too.
 */
export function folderVaultsOf(state: Getter, peerId: string): string[] {
  return listVaults(state)
    .filter((vault) => vault.writer === peerId && !isInS3(vault.settings))
    .map(({ name }) => name)
}

/**
 * Returns the names of a vault's objects that are awaiting deletion, grouped into the batches in
 * which they were retired, oldest first.
 */
export function retiredObjects(
  state: Getter,
  vaultId: string,
  batchesMax = Number.POSITIVE_INFINITY,
): (readonly string[])[] {
  const { firstRetired = 0, nextRetired = 0 } =
    listVaults(state).find(({ id }) => id === vaultId) ?? {}
  return Array.from({ length: Math.min(batchesMax, nextRetired - firstRetired) }, (_, at) =>
    RETIRED.decode(state.get(retiredKey(vaultId, firstRetired + at))!.bytes),
  )
}

/**
 * Checks that a vault with `isOverflow` set can serve as the overflow vault. Does nothing for other
 * vaults.
 * @throws FAILED_PRECONDITION if there already is another overflow vault, or if this one does not
 *   cover all folders
 */
export function checkOverflow(state: Getter, vault: Pick<VaultRecord, 'name' | 'settings'>): void {
  if (!vault.settings.isOverflow) return
  const { name = vault.name } = overflowVaultOf(state) ?? {}
  if (name !== vault.name) {
    throw new DpsError('FAILED_PRECONDITION', `'${name}' is already the overflow vault`, {
      hint: `a drive can have only one; turn it off first: dps-node vault set ${name} --no-overflow`,
    })
  }
  checkExcludesNothing(vault)
  if (vault.settings.paths.includes('/')) return
  throw new DpsError('FAILED_PRECONDITION', 'the overflow vault must cover all folders', {
    hint: 'include all folders with: --path /',
  })
}

/**
 * Checks that a vault may store cold files. It must cover all folders, because a restore would not
 * find cold files outside its folders.
 * @throws FAILED_PRECONDITION if the vault covers only some folders
 */
export function checkTakesColdFiles({
  name,
  settings,
}: Pick<VaultRecord, 'name' | 'settings'>): void {
  checkExcludesNothing({ name, settings })
  if (settings.paths.includes('/')) return
  throw new DpsError('FAILED_PRECONDITION', 'a vault for cold files must cover all folders', {
    hint: `include all folders with: dps-node vault set ${name} --path /`,
  })
}

/**
 * Checks that a vault excludes no folders. This is required for a vault that stores or will store
 * cold files, because a restore would skip cold files in an excluded folder.
 *
 * @throws FAILED_PRECONDITION if the vault excludes folders
 */
export function checkExcludesNothing({
  name,
  settings: { excludedPaths = [] },
}: Pick<VaultRecord, 'name' | 'settings'>): void {
  if (excludedPaths.length === 0) return
  throw new DpsError(
    'FAILED_PRECONDITION',
    `the vault '${name}' can't both take cold files and exclude folders, because it would have the only copy of files that a restore skips`,
    { hint: 'use one vault for the cold files or the overflow, and another one with --except' },
  )
}

/** Stores a vault's record, or deletes it if `vault` is undefined. */
export function saveVault(
  view: StateTransaction,
  name: string,
  vault: VaultRecord | undefined,
): void {
  const vaults = [
    ...listVaults(view).filter((each) => each.name !== name),
    ...(vault ? [vault] : []),
  ]
  if (vaults.length === 0) view.delete(VAULTS_KEY)
  else view.put(VAULTS_KEY, VAULTS.encode(vaults.sort((a, b) => (a.name < b.name ? -1 : 1))))
}
