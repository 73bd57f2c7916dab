/** Announces, at the start of a node, contents that became public while no node was running. */

import { batches, delay, PacedWorker, systemTime } from '../base/index.js'
import type { Discovery } from '../network/index.js'
import type { Log } from '../observability/index.js'
import type { References } from '../store/index.js'

// Each batch is one write to the announcing queue.
const ROOTS_PER_BATCH = 256
/** After each batch. Announcing takes much longer anyway. */
const PAUSE_MS = 100
const RETRY_MS = 60_000

export interface PinAnnouncerComponents {
  references: Pick<References, 'announcedRoots'>
  /** Contents that are in the queue already keep their place. */
  discovery: Pick<Discovery, 'provideLater'>
  log: Log
}

/**
 * Returns the worker that queues all public kept roots for announcement, once. It runs in the background, because a
 * hundred thousand pins must not delay the start.
 */
export function pinAnnouncer({ references, discovery, log }: PinAnnouncerComponents): PacedWorker {
  const announceAll = async (signal: AbortSignal) => {
    for await (const cids of batches(references.announcedRoots({ signal }), ROOTS_PER_BATCH)) {
      await discovery.provideLater(cids)
      await delay(PAUSE_MS, { signal })
    }
    return undefined
  }
  const context = { ...systemTime, log }
  return new PacedWorker(context, announceAll, {
    name: 'pin-announcements',
    retryMinMs: RETRY_MS,
    onError: (err) =>
      log.warn({ component: 'files', err }, 'could not read the contents to announce'),
  })
}
