/** Renews the Object Lock of all objects that are not retired, so that each stays locked for at least the chosen time. */
import { batches, DpsError } from '../../base/index.js'
import type { VaultRecord } from '../../metadata/index.js'
import { VAULT_FOLDERS } from '../format/envelope.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import type { VaultTurn } from './turn.js'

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

/** Does nothing before it is time, by the clock of the store. */
export async function renewLocks(turn: VaultTurn): Promise<void> {
  const { repository, vault, options } = turn
  const { store } = repository
  if (vault.settings.isReadOnly || store.now() < renewalOf(vault)) return
  if (store.hidesVersions) {
    throw new DpsError(
      'PERMISSION_DENIED',
      "the locks can't be renewed: the access key may not list versions",
    )
  }
  if (!repository.isAllListed) await repository.refresh(options)
  const lockedUntilMs = lockEnd(store.now(), vault.settings.lockMs)
  const locked = new Set<string>()
  const unlocked = async () => {
    const packs = await repository.packNames()
    const all = VAULT_FOLDERS.flatMap((each) => (each === 'packs' ? packs : repository.names(each)))
    return all.filter((name) => !locked.has(name))
  }
  const lock = async (name: string) => {
    const [original] = repository.versionsOf(name)
    if (original !== undefined) await store.lock(original, lockedUntilMs, options)
    locked.add(name)
  }
  // Other tasks may upload or find more objects in between.
  for (let names = await unlocked(); names.length > 0; names = await unlocked()) {
    for await (const some of batches(names, REQUESTS_AT_ONCE)) {
      await Promise.all(some.map(lock))
      await turn.pass()
      // One of them has renewed the locks.
      if (turn.vault.state.lockedUntilMs > vault.state.lockedUntilMs) return
    }
  }
  // An object that was not listed has got no new lock.
  repository.checkListed(['packs', 'snapshots'])
  await turn.note({ lockedUntilMs })
}
