/**
 * The `pinContent` and `unpinContent` commands. A cluster pin keeps a published file or folder
 * stored even if it has no path. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import { checkWritten, pinPolicy } from '../../contents/index.js'
import { NAME_BYTES_MAX } from '../limits.js'
import { PINS, pinKey } from '../pins.js'
import { namespaceCommand } from './define.js'

export const pinContent = namespaceCommand({
  type: 'pinContent',
  tag: 100,
  request: wire.PinContent,
  result: wire.PinContentResult,
  audit: null,
  apply: (tx, { fileId, written, by, copies, ...pin }) => {
    const { sizeBytes, policy, name } = pin
    tx.policies.check(policy)
    if (Buffer.byteLength(name) > NAME_BYTES_MAX) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `a pin name can be at most ${NAME_BYTES_MAX} bytes long`,
      )
    }
    if (written !== undefined && 'holders' in written) checkWritten(tx.ledger.view, written)
    const before = tx.record(pinKey(fileId), PINS)
    const reference = { sizeBytes, policy: pinPolicy(policy), putter: by, copies }
    tx.keep(fileId, { ...reference, written })
    if (before !== undefined) tx.unrefer({ fileId, policy: pinPolicy(before.policy) })
    const pinnedAtMs = before?.pinnedAtMs ?? tx.nowMs
    tx.setRecord(pinKey(fileId), { ...pin, pinnedAtMs }, PINS)
    return { version: tx.version }
  },
})

export const unpinContent = namespaceCommand({
  type: 'unpinContent',
  tag: 101,
  request: wire.UnpinContent,
  result: wire.UnpinContentResult,
  audit: null,
  apply: (tx, { fileId }) => {
    const pin = tx.record(pinKey(fileId), PINS)
    if (pin === undefined) return { wasPinned: false }
    tx.setRecord(pinKey(fileId), undefined, PINS)
    tx.unrefer({ fileId, policy: pinPolicy(pin.policy) })
    return { wasPinned: true }
  },
})
