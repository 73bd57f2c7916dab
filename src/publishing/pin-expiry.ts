/** Stops announcing content when its pin ends. */
import { PacedWorker, systemTime } from '../base/index.js'
import type { Log } from '../observability/index.js'
import type { FilesNetwork } from '../read/index.js'
import type { References } from '../store/index.js'

/** A check only reads the clock, unless a pin is due. */
const CHECK_MS = 1_000

export interface PinExpiryComponents {
  references: Pick<References, 'expireDue' | 'onUnpin'>
  network: Pick<FilesNetwork, 'forget'>
  log: Log
}

/**
 * Creates the worker that removes expired pins even if no peer asks for them, and deletes the provider
 * records of the pins that have expired or been ended.
 */
export function pinExpiry({ references, network, log }: PinExpiryComponents): PacedWorker {
  const check = async () => {
    await references.expireDue()
    return CHECK_MS
  }
  return new PacedWorker({ ...systemTime, log }, check, {
    name: 'pin-expiry',
    slowsWhenIdle: true,
    follow: () => [
      references.onUnpin(async (cid, isStillPublicRoot) => {
        if (isStillPublicRoot) return
        await network.forget([cid]).catch((err) => {
          log.warn({ component: 'files', err }, 'could not stop announcing a file')
        })
      }),
    ],
  })
}
