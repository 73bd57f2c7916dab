/**
 * Runs on the leader: removes expired entries, deletes the entries of removed directories, closes
 * expired transactions, releases the locks of former nodes, and drops earlier versions that have
 * expired.
 */

import { CLOCK_TOLERANCE_MS, confirmedNow, toDpsError } from '../../base/index.js'
import type { EntryName } from '../../wire/state/types.js'
import { abandonedLocks } from '../locks/index.js'
import {
  CLOSE_TRANSACTIONS_MAX,
  detachedDirectories,
  EXPIRED_MAX,
  expiredEntries,
  isExpiryKey,
  namesOf,
  PRUNE_NAMES_MAX,
  readExpiryKey,
  transactions,
} from '../namespace/index.js'
import { bytesOfKey, type Getter, type KeyText, PREFIX } from '../state-machine/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'
import { VersionExpiry, type VersionExpiryComponents } from './version-expiry.js'

/** Interval, in milliseconds, between scans for expired transactions and versions. */
const INTERVAL_MS = 60_000
/** Number of removed directories to prune before scanning for more. */
const DIRECTORIES_AT_ONCE = 64
/**
 * Fraction of the time that pruning may run. Deleting a large folder takes a long time, so the rest
 * is left for other commands.
 */
const PRUNE_SHARE = 0.5

/**
 * Creates the leader's workers that clean up the namespace.
 *
 * @returns the workers, keyed by task. `pruning.settled()` resolves when the leader has no
 *   directory left to prune
 */
export function namespaceJanitor(components: LeaderWorkerComponents & VersionExpiryComponents) {
  const versionExpiry = new VersionExpiry(components)
  /**
   * The time at which each expiry was set, by key. Only expiries that were set after an unconfirmed
   * clock jump are tracked.
   */
  const expirySetMs = new Map<KeyText, number>()
  return {
    pruning: leaderWorker(components, (signal) => prune({ signal }), {
      name: 'removed-folders',
      task: 'delete the entries of removed folders',
      wakeOn: [PREFIX.detached],
      share: PRUNE_SHARE,
    }),
    sweeping: leaderWorker(components, (signal) => sweep({ signal }), {
      name: 'transaction-expiry',
      task: 'close expired transactions',
      everyMs: INTERVAL_MS,
    }),
    dropping: leaderWorker(
      components,
      async (signal) => ((await versionExpiry.step({ signal })) ? 0 : INTERVAL_MS),
      {
        name: 'version-expiry',
        task: 'drop expired versions',
        everyMs: INTERVAL_MS,
        retryMinMs: 1_000,
        share: PRUNE_SHARE,
      },
    ),
    expiring: leaderWorker(components, (signal) => expire({ signal }), {
      name: 'entry-expiry',
      task: 'remove expired entries',
      wakeOn: [PREFIX.expiries],
      follow: () => [components.metadata.onApplied(noteExpiries, [PREFIX.expiries])],
      retryMinMs: INTERVAL_MS,
    }),
  }

  async function prune(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata, log } = components
    const view = await metadata.read({ stale: true })
    const directories = await detachedDirectories(view, DIRECTORIES_AT_ONCE, options)
    let done = false
    for (const directoryId of directories) {
      for (;;) {
        const names = await namesOf(view, directoryId, PRUNE_NAMES_MAX, options)
        const { left } = await metadata.execute({ type: 'prune', directoryId, names }, options)
        done ||= names.length > 0 || left === 0
        if (left === 0) break
        if (names.length > 0) continue
        log.error(
          { component: 'metadata', directory: directoryId, left },
          'a removed folder has fewer entries than its record indicates',
        )
        break
      }
    }
    return done ? 0 : undefined
  }

  function noteExpiries(keys: readonly KeyText[] | 'all', state: Getter): void {
    const { clock } = components
    const nowMs = clock.now()
    if (keys === 'all' || confirmedNow(clock) >= nowMs) {
      expirySetMs.clear()
      return
    }
    for (const key of keys.filter(isExpiryKey)) {
      if (state.get(key) === undefined) expirySetMs.delete(key)
      // An expiry that is already in the past was only moved, not newly set.
      else if (readExpiryKey(bytesOfKey(key)).expiresAtMs > nowMs - CLOCK_TOLERANCE_MS)
        expirySetMs.set(key, nowMs)
    }
  }

  async function expire(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata, clock } = components
    const view = await metadata.read({ stale: true })
    const nowMs = clock.now()
    const isDue = (key: KeyText, expiresAtMs: number) =>
      expiresAtMs <= confirmedNow(clock, expirySetMs.get(key))
    const due = await expiredEntries(view, { nowMs, isDue, limit: EXPIRED_MAX, ...options })
    const { entries, nextMs } = due
    if (entries.length > 0) await expireEntries(entries, options)
    // Wait at most `INTERVAL_MS`, because the clock may be corrected in the meantime.
    return nextMs === undefined ? undefined : Math.min(INTERVAL_MS, nextMs - nowMs)
  }

  /** Halves a batch that affects too many grants. One refused entry doesn't hold up the others. */
  async function expireEntries(
    entries: readonly EntryName[],
    options: { signal: AbortSignal },
  ): Promise<void> {
    try {
      await components.metadata.execute({ type: 'expire', entries }, options)
    } catch (error) {
      if (entries.length === 1 || toDpsError(error).code !== 'RESOURCE_EXHAUSTED') throw error
      const half = entries.length >> 1
      await expireEntries(entries.slice(0, half), options).finally(() =>
        expireEntries(entries.slice(half), options),
      )
    }
  }

  async function sweep(options: { signal: AbortSignal }): Promise<number> {
    const { metadata, clock } = components
    let expired: number[] = []
    const close = async () => {
      const transactionIds = expired
      expired = []
      await metadata.execute(
        { type: 'closeTransactions', transactionIds, expiredOnly: true },
        options,
      )
    }
    const view = await metadata.read({ stale: true })
    for await (const { transactionId, startedAtMs, expiresAtMs } of transactions(view)) {
      if (expiresAtMs > confirmedNow(clock, startedAtMs)) continue
      expired.push(transactionId)
      if (expired.length === CLOSE_TRANSACTIONS_MAX) await close()
    }
    if (expired.length > 0) await close()
    const files = await abandonedLocks(await metadata.read({ stale: true }), options)
    if (files.length > 0) await metadata.execute({ type: 'reviewLocks', files }, options)
    return INTERVAL_MS
  }
}
