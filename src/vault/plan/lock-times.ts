/**
 * Pure functions that calculate when a vault's Object Locks expire, and when they must be renewed
 * (invariant V7).
 */
import type { VaultRecord } from '../../metadata/index.js'

/**
 * Locks are set for this multiple of the configured duration, so that they don't have to be renewed
 * every day.
 */
const LOCK_FACTOR = 1.5

/**
 * Returns the expiry time for a lock that is set now, including the margin beyond the configured
 * duration `lockMs`.
 */
export function lockEnd(nowMs: number, lockMs: number): number {
  return Math.ceil(nowMs + LOCK_FACTOR * lockMs)
}

/**
 * Returns the time at which a vault's locks must be renewed, or Infinity if it doesn't use locks.
 */
export function renewalOf({ settings, state }: VaultRecord): number {
  return settings.lockMs === 0 ? Number.POSITIVE_INFINITY : state.lockedUntilMs - settings.lockMs
}

/**
 * Returns the lock expiry time for a new object. Once a renewal is due, the object gets the renewed
 * expiry right away. The renewal may have paused for this upload, and would miss the object if the
 * upload failed even though the store kept it.
 */
export function uploadLockEnd(vault: VaultRecord, nowMs: number): number {
  const { settings, state } = vault
  return nowMs < renewalOf(vault) ? state.lockedUntilMs : lockEnd(nowMs, settings.lockMs)
}
