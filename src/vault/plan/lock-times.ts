/** Calculates when the Object Locks of a vault end, and when they are renewed (invariant V7). Pure. */
import type { VaultRecord } from '../../metadata/index.js'

/** Locks are set for this multiple of the chosen time, so that they are not renewed every day. */
const LOCK_FACTOR = 1.5

export function lockEnd(nowMs: number, lockMs: number): number {
  return Math.ceil(nowMs + LOCK_FACTOR * lockMs)
}

/** The time at which the locks must be renewed. */
export function renewalOf({ settings, state }: VaultRecord): number {
  return settings.lockMs === 0 ? Number.POSITIVE_INFINITY : state.lockedUntilMs - settings.lockMs
}

/**
 * The end of the lock of a new object. Once a renewal is due, it may have paused for this upload. If the upload then
 * fails although the store has kept the object, the renewal doesn't know of it. So it gets a renewed lock at once.
 */
export function uploadLockEnd(vault: VaultRecord, nowMs: number): number {
  const { settings, state } = vault
  return nowMs < renewalOf(vault) ? state.lockedUntilMs : lockEnd(nowMs, settings.lockMs)
}
