/** `pinContent` and `unpinContent`: the cluster keeps a published file or folder that may have no path. Pure. */
import { DpsError } from '../../../base/index.js'
import { CID_BYTES } from '../../../content/index.js'
import {
  checkWritten,
  type FileId,
  pinPolicy,
  readWritten,
  type WrittenContent,
  writeWritten,
} from '../../contents/index.js'
import { packedBriefly, readMessage } from '../../machine/index.js'
import { NAME_BYTES_MAX } from '../limits.js'
import { type ClusterPin, PINS, pinKey } from '../pins.js'
import { namespaceCommand } from './define.js'

/** Pins a content, or changes the name and the policy of its pin. */
export interface PinContentCommand extends Omit<ClusterPin, 'pinnedAtMs'> {
  fileId: FileId
  type: 'pinContent'
  /** Used if the cluster doesn't have the content yet. Without it, the command then fails with the reason CONTENT_GONE. */
  written: WrittenContent | undefined
  /** Peer id of the node that proposes the command. It has the bytes on disk. */
  by: string
  /** The wanted number of copies. The node becomes another holder if there are fewer. */
  copies: number
}

export const pinContent = namespaceCommand<PinContentCommand, { version: number }>({
  type: 'pinContent',
  encode: ({ fileId, sizeBytes, isFolder, policy, name, written, by, copies }) =>
    packedBriefly((into) => {
      into.bytes(fileId)
      into.u64(sizeBytes)
      into.u8(isFolder ? 1 : 0)
      into.text(policy)
      into.text(name)
      into.u8(written === undefined ? 0 : 1)
      if (written !== undefined) writeWritten(into, written)
      into.text(by)
      into.u8(copies)
    }),
  decode: (bytes) =>
    readMessage('pin content', bytes, (from) => ({
      type: 'pinContent',
      fileId: from.bytes(CID_BYTES),
      sizeBytes: from.u64(),
      isFolder: from.u8() === 1,
      policy: from.text(),
      name: from.text(),
      written: from.u8() === 0 ? undefined : readWritten(from),
      by: from.text(),
      copies: from.u8(),
    })),
  apply: (draft, { fileId, written, by, copies, type: _, ...pin }) => {
    const { sizeBytes, policy, name } = pin
    draft.policies.check(policy)
    if (Buffer.byteLength(name) > NAME_BYTES_MAX) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `the name of a pin has at most ${NAME_BYTES_MAX} bytes`,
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
  encodeResult: ({ version }) => packedBriefly((into) => into.u64(version)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ version: from.u64() })),
})

export interface UnpinContentCommand {
  type: 'unpinContent'
  fileId: FileId
}

export const unpinContent = namespaceCommand<UnpinContentCommand, { wasPinned: boolean }>({
  type: 'unpinContent',
  encode: ({ fileId }) => fileId,
  decode: (bytes) =>
    readMessage('unpin content', bytes, (from) => ({
      type: 'unpinContent',
      fileId: from.bytes(CID_BYTES),
    })),
  apply: (draft, { fileId }) => {
    const pin = draft.record(pinKey(fileId), PINS)
    if (pin === undefined) return { wasPinned: false }
    draft.setRecord(pinKey(fileId), undefined, PINS)
    draft.unrefer({ fileId, policy: pinPolicy(pin.policy) })
    return { wasPinned: true }
  },
  encodeResult: ({ wasPinned }) => Uint8Array.of(wasPinned ? 1 : 0),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ wasPinned: from.u8() === 1 })),
})
