/** Stops announcing content when its pin ends. */
import { PacedWorker, systemTime } from '../base/index.js'
import { cidOf, type Digest } from '../content/index.js'
import type { Discovery } from '../network/index.js'
import type { Log } from '../observability/index.js'
import type { References } from '../store/index.js'

/** A check only reads the clock, unless a pin is due. */
const CHECK_MS = 1_000
/** Blocks beyond this number are dropped when their next announcement is due. */
const PENDING_MAX = 200_000
const BATCH_BLOCKS = 1_024

export interface PinExpiryComponents {
  references: Pick<References, 'expireDue' | 'onPrivate' | 'isPublicNow'>
  discovery: Pick<Discovery, 'forgetFreed'>
  log: Log
}

/**
 * Creates the worker that removes expired pins even if no peer asks for them, and deletes the provider
 * records of whatever is no longer public, including the files inside a folder.
 */
export function pinExpiry({ references, discovery, log }: PinExpiryComponents): PacedWorker {
  const pending: Digest[] = []
  const check = async (signal: AbortSignal) => {
    await references.expireDue()
    // A provider record has only the digest, so the kind doesn't matter.
    const cids = pending.splice(-BATCH_BLOCKS).map((digest) => cidOf('chunk', digest))
    if (cids.length === 0) return CHECK_MS
    // This waits for the counts, with which `forgetFreed` skips what has been published again.
    await references.isPublicNow(cids[0]!, { signal })
    await discovery.forgetFreed(cids)
    return 0
  }
  return new PacedWorker({ ...systemTime, log }, check, {
    name: 'pin-expiry',
    slowsWhenIdle: true,
    follow: (worker) => [
      references.onPrivate((digests) => {
        for (const digest of digests) if (pending.length < PENDING_MAX) pending.push(digest)
        worker.wake()
      }),
    ],
  })
}
