/** Whether cold files can be read, as far as the writers of their vaults have found out. Pure. */
import type { VaultRecord } from '../../wire/state/types.js'
import { coldParts, coldTotalsOf, type FileId, listVaults } from '../contents/index.js'
import type { Getter } from '../machine/index.js'
import { readNode } from '../members/index.js'
import { isInS3, vaultNamed } from './records.js'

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
    const { files, segments = 0, faulty, lost, unknown } = coldTotalsOf(state, vault.name)
    // The totals don't tell how many files the segments belong to.
    const sound = Math.max(files - faulty, Math.min(1, files + segments - faulty))
    health.lost += lost
    health.unavailable += unknown + (isAway(state, vault) ? sound : 0)
    health.past += faulty - lost - unknown
  }
  return health
}

/** Why a cold or partly cold content can't be read, and the vault that is the cause. Undefined if no such problem is known. */
export function coldStateOf(
  state: Getter,
  fileId: FileId,
  vaults = listVaults(state),
): { state: 'lost' | 'unavailable'; vault: string } | undefined {
  const parts = vaults.length === 0 ? [] : coldParts(state, fileId)
  const lost = parts.find(({ fault }) => fault !== undefined && fault !== 'unknown')
  if (lost !== undefined) return { state: 'lost', vault: lost.vault }
  const unavailable = parts.find(
    ({ fault, vault }) =>
      fault || vaults.some((each) => each.name === vault && isAway(state, each)),
  )
  return unavailable && { state: 'unavailable', vault: unavailable.vault }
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

/** Whether contents can move to the vault now when the disks fill, as far as the cluster knows. */
export function takesOverflow(state: Getter, vault: VaultRecord | undefined): boolean {
  return (
    vault?.settings.isOverflow === true &&
    !vault.settings.isReadOnly &&
    !vault.state.failures.some(({ task }) => task === 'cool') &&
    !isAway(state, vault) &&
    coldTotalsOf(state, vault.name).lost === 0
  )
}

function isAway(view: Getter, vault: VaultRecord): boolean {
  return vault.state.failures.some(({ isUnreadable }) => isUnreadable) || isFolderAway(view, vault)
}

/** Whether the vault is a folder of a node that is offline or removed. */
export function isFolderAway(view: Getter, { settings, writer }: VaultRecord): boolean {
  const { state = 'removed' } = readNode(view, writer) ?? {}
  return !isInS3(settings) && ['offline', 'removed'].includes(state)
}
