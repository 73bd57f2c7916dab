/** Reads the records of vaults. */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { VaultRecord, VaultState } from '../../wire/state/types.js'
import { listVaults, overflowVaultOf } from '../contents/index.js'
import {
  decodeState,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  recordCodec,
} from '../machine/index.js'

export const RETIRED = recordCodec('retired objects', wire.RetiredObjects)

export function emptyVaultState(): VaultState {
  return decodeState(wire.VaultState, new Uint8Array(0))
}

export function retiredKey(vaultId: string, number: number): KeyText {
  return keyOf(PREFIX.retiredObjects, vaultId, number)
}

/** @throws NOT_FOUND if there is no such vault */
export function vaultNamed(state: Getter, name: string): VaultRecord {
  const found = listVaults(state).find((each) => each.name === name)
  if (found !== undefined) return found
  throw new DpsError('NOT_FOUND', `there is no vault '${name}'`, {
    hint: 'list the vaults with: dps-node vault ls',
  })
}

/** False for a vault in a folder, which only its writer can reach. */
export function isInS3({ location }: { location: string }): boolean {
  return location.startsWith('s3://')
}

/** The names of the vaults that are folders on the machine of a node. The cluster loses them with that node. */
export function folderVaultsOf(state: Getter, peerId: string): string[] {
  return listVaults(state)
    .filter((vault) => vault.writer === peerId && !isInS3(vault.settings))
    .map(({ name }) => name)
}

/** The names of the objects that wait for their deletion, in the batches in which they were retired. The oldest is first. */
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

/** @throws FAILED_PRECONDITION if the settings make the vault the overflow, and it can't be that */
export function checkOverflow(state: Getter, vault: Pick<VaultRecord, 'name' | 'settings'>): void {
  if (!vault.settings.isOverflow) return
  const { name = vault.name } = overflowVaultOf(state) ?? {}
  if (name !== vault.name) {
    throw new DpsError('FAILED_PRECONDITION', `the vault '${name}' is the overflow already`, {
      hint: `a drive has only one. To end that: dps-node vault set ${name} --no-overflow`,
    })
  }
  checkExcludesNothing(vault)
  if (vault.settings.paths.includes('/')) return
  throw new DpsError('FAILED_PRECONDITION', 'the overflow must be a vault for all folders', {
    hint: 'choose all with: --path /',
  })
}

/** @throws FAILED_PRECONDITION if the vault is only for some folders. A restore would not find the cold files of others */
export function checkTakesColdFiles({
  name,
  settings,
}: Pick<VaultRecord, 'name' | 'settings'>): void {
  checkExcludesNothing({ name, settings })
  if (settings.paths.includes('/')) return
  throw new DpsError('FAILED_PRECONDITION', 'a vault for cold files must be one for all folders', {
    hint: `choose all with: dps-node vault set ${name} --path /`,
  })
}

/**
 * Checks a vault that has cold files or is about to get some. A restore would skip those in an excluded folder.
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
