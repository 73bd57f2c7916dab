/** Ends the pins from before 0.4.0 that let anyone fetch a private file of the drive. */
import { DAY_MS, PacedWorker, systemTime } from '../base/index.js'
import { formatCid } from '../content/index.js'
import { isPrivate, type StateReader } from '../metadata/index.js'
import type { Log } from '../observability/index.js'
import { claimsOf, type References } from '../store/index.js'

/** Pause before the second scan, which lets the replica catch up. */
const CATCH_UP_MS = 10_000

export interface ExposedPinsComponents {
  references: Pick<References, 'pins' | 'endPin'>
  metadata: StateReader
  log: Log
}

/** Creates the worker that scans the pins at startup and once a day. The drive keeps the files. */
export function exposedPinsWorker(components: ExposedPinsComponents): PacedWorker {
  const { references, metadata, log } = components
  let scans = 0
  const step = async (signal: AbortSignal) => {
    const view = await metadata.read({ signal, stale: true })
    for await (const pin of references.pins({ signal })) {
      if (pin.isIntended || !isPrivate(view, pin.cid)) continue
      for (const { by } of claimsOf(pin)) await references.endPin(pin.cid, by)
      const fields = { cid: formatCid(pin.cid), name: pin.name }
      log.warn(fields, 'ended an old pin that let anyone fetch a private file of the drive')
    }
    return ++scans === 1 ? CATCH_UP_MS : DAY_MS
  }
  const init = { name: 'exposed-pins', share: 0.1, retryMaxMs: DAY_MS, isBestEffort: true }
  return new PacedWorker({ ...systemTime, log }, step, init)
}
