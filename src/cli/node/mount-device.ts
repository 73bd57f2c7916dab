/** Connects a mount on a paired device to its drive. */
import { type AbortOptions, type DpsError, delay, toDpsError } from '../../base/index.js'
import type { ApiClient, ApiClientInit } from '../../client/index.js'
import type { DeviceLink } from '../../paired-device/index.js'

/**
 * Time, in milliseconds, for which a failed search stands in for the next one. The mount retries
 * constantly, and each search dials every address of every node.
 */
const UNREACHABLE_MS = 1_000
const REMOVED_MS = 30_000

/**
 * Returns a function that connects to one of the drive's nodes, and resolves to a new client. It
 * rejects with UNAVAILABLE if no node responds, and with UNAUTHENTICATED if the device was removed.
 *
 * @param onChange called when connecting starts to fail, or fails for another reason than before
 */
export function deviceConnector(link: DeviceLink, onChange: (error: DpsError) => void) {
  let failure: { error: DpsError; untilMs: number } | undefined
  return async (init: Pick<ApiClientInit, 'onStale'>): Promise<ApiClient> => {
    if (failure !== undefined && performance.now() < failure.untilMs) throw failure.error
    try {
      await link.connect()
    } catch (thrown) {
      const error = toDpsError(thrown)
      if (error.code !== failure?.error.code) onChange(error)
      const waitMs = error.code === 'UNAUTHENTICATED' ? REMOVED_MS : UNREACHABLE_MS
      failure = { error, untilMs: performance.now() + waitMs }
      throw error
    }
    failure = undefined
    return link.client(init)
  }
}

/**
 * Waits until the drive is reachable, or until the `performance.now()` time `untilMs`. It leaves
 * the reporting of errors to the next call.
 */
export async function awaitDrive(link: DeviceLink, untilMs: number, { signal }: AbortOptions) {
  while (performance.now() < untilMs) {
    const error = await link.connect().catch(toDpsError)
    if (error?.code !== 'UNAVAILABLE') return
    await delay(UNREACHABLE_MS, { signal })
  }
}
