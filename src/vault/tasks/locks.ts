/** Renews the Object Lock of all objects that are not retired, so that each stays locked for at least the chosen time. */
import { batches, DpsError } from '../../base/index.js'
import { VAULT_FOLDERS } from '../format/envelope.js'
import { lockEnd, renewalOf } from '../plan/lock-times.js'
import { REQUESTS_AT_ONCE } from '../repository/objects.js'
import type { VaultTurn } from './turn.js'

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
