/**
 * Renews the Object Lock of all objects that are not retired, so that each one stays locked for at
 * least the configured duration.
 */
import { batches, DpsError } from '../../base/index.js'
import { VAULT_FOLDERS } from '../format/envelope.js'
import { lockEnd, renewalOf } from '../plan/lock-times.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import type { VaultTurn } from './turn.js'

/**
 * Extends the locks of all objects that are not retired. It does nothing unless a renewal is due by
 * the store's clock.
 */
export async function renewLocks(turn: VaultTurn): Promise<void> {
  const { repository, vault, options } = turn
  const { store } = repository
  if (vault.settings.isReadOnly || store.now() < renewalOf(vault)) return
  if (store.hidesVersions) {
    throw new DpsError(
      'PERMISSION_DENIED',
      "the locks can't be renewed: the access key is not allowed to list versions",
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
  // Repeat until none is left, because other tasks may upload or discover more objects during a
  // pause.
  for (let names = await unlocked(); names.length > 0; names = await unlocked()) {
    for await (const some of batches(names, REQUESTS_AT_ONCE)) {
      await Promise.all(some.map(lock))
      await turn.yield()
      // Stop if another task has renewed the locks in the meantime.
      if (turn.vault.state.lockedUntilMs > vault.state.lockedUntilMs) return
    }
  }
  // The listing must be complete, because an object that it omitted didn't get a new lock.
  repository.checkListed(['packs', 'snapshots'])
  await turn.commit({ lockedUntilMs })
}
