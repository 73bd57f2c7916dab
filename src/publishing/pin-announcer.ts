/** Announces, at startup, the content that became public while the node was not running. */

import { batches, delay, PacedWorker, systemTime } from '../base/index.js'
import type { Discovery } from '../network/index.js'
import type { Log } from '../observability/index.js'
import type { References } from '../store/index.js'

// Number of roots per batch. Each batch is one write to the announcement queue.
const ROOTS_PER_BATCH = 256
/**
 * Pause after each batch, in milliseconds. It doesn't delay the announcements, because sending them
 * takes much longer than queueing them.
 */
const PAUSE_MS = 100
const RETRY_MS = 60_000

export interface PinAnnouncerComponents {
  references: Pick<References, 'announcedRoots'>
  /** The announcement queue. CIDs that are already queued keep their position. */
  discovery: Pick<Discovery, 'provideLater'>
  log: Log
}

/**
 * Creates a one-shot worker that queues all of this node's public roots for announcement. It runs
 * in the background, so that even a hundred thousand pins don't delay startup.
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
    onError: (err) => log.warn({ component: 'files', err }, 'could not list the CIDs to announce'),
  })
}
