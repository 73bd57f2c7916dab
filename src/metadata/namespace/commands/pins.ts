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
  apply: (draft, { fileId, written, by, copies, ...pin }) => {
    const { sizeBytes, policy, name } = pin
    draft.policies.check(policy)
    if (Buffer.byteLength(name) > NAME_BYTES_MAX) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `a pin name can be at most ${NAME_BYTES_MAX} bytes long`,
      )
    }
    if (written !== undefined && 'holders' in written) checkWritten(draft.ledger.view, written)
    const before = draft.record(pinKey(fileId), PINS)
    const reference = { sizeBytes, policy: pinPolicy(policy), putter: by, copies }
    draft.keep(fileId, { ...reference, written })
    if (before !== undefined) draft.unrefer({ fileId, policy: pinPolicy(before.policy) })
    const pinnedAtMs = before?.pinnedAtMs ?? draft.nowMs
    draft.setRecord(pinKey(fileId), { ...pin, pinnedAtMs }, PINS)
    return { version: draft.version }
  },
})

export const unpinContent = namespaceCommand({
  type: 'unpinContent',
  tag: 101,
  request: wire.UnpinContent,
  result: wire.UnpinContentResult,
  audit: null,
  apply: (draft, { fileId }) => {
    const pin = draft.record(pinKey(fileId), PINS)
    if (pin === undefined) return { wasPinned: false }
    draft.setRecord(pinKey(fileId), undefined, PINS)
    draft.unrefer({ fileId, policy: pinPolicy(pin.policy) })
    return { wasPinned: true }
  },
})
