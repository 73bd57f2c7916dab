/** Whether cold files can be read, as far as the writers of their vaults have found out. Pure. */
import type { VaultRecord } from '../../wire/state/types.js'
import { coldTotalsOf, contentOf, type FileId } from '../contents/index.js'
import type { Getter } from '../machine/index.js'
import { readNode } from '../members/index.js'
import { listVaults, vaultNamed } from './records.js'

/** Numbers of cold contents. */
export interface ColdHealth {
  /** Current files need them, and every vault has answered that it lacks a part. */
  lost: number
  /** Their own vault is away, refuses, or waits for them from another vault. They are not known to be lost. */
  unavailable: number
  /** Their vault lacks a part, but only removed or replaced files need them. */
  past: number
}

export function coldHealthOf(state: Getter, vaults = listVaults(state)): ColdHealth {
  const health = { lost: 0, unavailable: 0, past: 0 }
  for (const vault of vaults) {
    const { files, faulty, lost, unknown } = coldTotalsOf(state, vault.name)
    health.lost += lost
    health.unavailable += unknown + (isAway(state, vault) ? files - faulty : 0)
    health.past += faulty - lost - unknown
  }
  return health
}

/** Why a cold content can't be read. Undefined if the content is not cold, or no problem with it is known. */
export function coldStateOf(
  state: Getter,
  fileId: FileId,
  vaults = listVaults(state),
): 'lost' | 'unavailable' | undefined {
  const { vault: name, fault } = contentOf(state, fileId) ?? {}
  const vault = vaults.find((each) => each.name === name)
  if (vault === undefined) return undefined
  if (fault !== undefined) return fault === 'unknown' ? 'unavailable' : 'lost'
  return isAway(state, vault) ? 'unavailable' : undefined
}

/** Whether the vault is there, its last tasks have found nothing wrong, and no other cluster may be pruning it. */
export function isVaultSound(state: Getter, name: string): boolean {
  const vault = vaultNamed(state, name)
  const { failures, damage } = vault.state
  return (
    failures.length === 0 &&
    !damage?.hasLosses &&
    !vault.settings.isReadOnly &&
    !isAway(state, vault)
  )
}

function isAway(view: Getter, { settings, state, writer }: VaultRecord): boolean {
  if (state.failures.some(({ isUnreadable }) => isUnreadable)) return true
  // Only its writer can read a folder.
  const { state: presence = 'removed' } = readNode(view, writer) ?? {}
  return !settings.location.startsWith('s3://') && ['offline', 'removed'].includes(presence)
}
