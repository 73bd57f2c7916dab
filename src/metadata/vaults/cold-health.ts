/**
 * Determines whether files in cold storage are readable, based on what the vault writers have
 * reported. This module is pure.
 */
import type { VaultRecord } from '../../wire/state/types.js'
import { coldParts, coldTotalsOf, type FileId, listVaults } from '../contents/index.js'
import { readNode } from '../members/index.js'
import type { Getter } from '../state-machine/index.js'
import { isInS3, vaultNamed } from './records.js'

/** Counts of cold objects that cannot be read, by cause. */
export interface ColdHealth {
  /** Number of objects that current files need and that every vault has reported as incomplete. */
  lost: number
  /**
   * Number of objects whose vault is unreachable, denies access, or is waiting for a copy from
   * another vault. They are not known to be lost.
   */
  unavailable: number
  /**
   * Number of objects that are incomplete in their vault, but are needed only by removed or
   * replaced files.
   */
  past: number
}

/**
 * Counts the cold objects that are lost or unavailable, summed over the given vaults (by default,
 * all of them).
 */
export function coldHealthOf(state: Getter, vaults = listVaults(state)): ColdHealth {
  const health = { lost: 0, unavailable: 0, past: 0 }
  for (const vault of vaults) {
    const { files, segments = 0, faulty, lost, unknown } = coldTotalsOf(state, vault.name)
    // The totals don't say how many files the segments belong to.
    const sound = Math.max(files - faulty, Math.min(1, files + segments - faulty))
    health.lost += lost
    health.unavailable += unknown + (isAway(state, vault) ? sound : 0)
    health.past += faulty - lost - unknown
  }
  return health
}

/**
 * Returns why a cold or partly cold file cannot be read, and which vault is responsible. Returns
 * undefined if no problem is known.
 */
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

/**
 * Checks whether a vault is healthy: it is reachable, its latest tasks found no problems, and no
 * other cluster could be pruning it.
 */
export function isVaultHealthy(state: Getter, name: string): boolean {
  const vault = vaultNamed(state, name)
  const { failures, damage } = vault.state
  return (
    failures.length === 0 &&
    !damage?.hasLosses &&
    !vault.settings.isReadOnly &&
    !isAway(state, vault)
  )
}

/**
 * Checks whether the vault can currently accept overflow from full disks, as far as the cluster
 * knows.
 */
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
  return (
    vault.state.failures.some(({ isUnreadable }) => isUnreadable) || isFolderOffline(view, vault)
  )
}

/** Checks whether the vault is a local folder on a node that is offline or has been removed. */
export function isFolderOffline(view: Getter, { settings, writer }: VaultRecord): boolean {
  const { state = 'removed' } = readNode(view, writer) ?? {}
  return !isInS3(settings) && ['offline', 'removed'].includes(state)
}
