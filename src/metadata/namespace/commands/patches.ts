/** `putPatched` and `mergePatch`: a changed file is stored as a patch, and later as a file of its own. Pure. */
import { DpsError } from '../../../base/index.js'
import { CID_BYTES } from '../../../content/index.js'
import type { FileId, PlacedHolder } from '../../contents/index.js'
import { readParts, writeParts } from '../../contents/patches.js'
import { packed, readMessage } from '../../machine/packed.js'
import type { PutCommand, PutItem, PutResult } from '../types.js'
import { namespaceCommand } from './define.js'
import { flags, flagsOf } from './fields.js'
import { applyPut } from './put.js'
import { PUT_CODEC, readPlacements, writePlacements } from './put-codec.js'

/** Like `put`. Its files can have `parts`, or be marked with `isKnown`. */
export interface PutPatchedCommand extends Omit<PutCommand, 'type'> {
  type: 'putPatched'
}

export const putPatched = namespaceCommand<PutPatchedCommand, PutResult>({
  type: 'putPatched',
  encode: (command) => {
    const put = PUT_CODEC.encode({ ...command, type: 'put' })
    return packed((into) => {
      into.length(put.byteLength)
      into.bytes(put)
      for (const { content } of command.items) {
        if (content.kind !== 'file') continue
        into.u8(flags(content.parts !== undefined, content.isKnown === true))
        if (content.parts !== undefined) writeParts(into, content.parts)
      }
    })
  },
  decode: (bytes) =>
    readMessage('put patched', bytes, (from) => {
      const put = PUT_CODEC.decode(from.bytes(from.length(bytes.byteLength)))
      const items = put.items.map((item): PutItem => {
        if (item.content.kind !== 'file') return item
        const bits = flagsOf(from, 2)
        const parts = bits & 1 ? { parts: readParts(from) } : {}
        const isKnown = bits & 2 ? { isKnown: true } : {}
        return { ...item, content: { ...item.content, ...parts, ...isKnown } }
      })
      return { ...put, type: 'putPatched', items }
    }),
  encodeResult: PUT_CODEC.encodeResult,
  decodeResult: PUT_CODEC.decodeResult,
  apply: applyPut,
})

/** A patched file gets extents of its own, and releases its parts. Any other content stays as it is. */
export interface MergePatchCommand {
  type: 'mergePatch'
  fileId: FileId
  /** At least one of them has all bytes of the file. */
  holders: readonly PlacedHolder[]
  /** The upload that keeps the chunks on the holders. The command fails if it is over. */
  uploadId?: number
}

export const mergePatch = namespaceCommand<MergePatchCommand, { version: number }>({
  type: 'mergePatch',
  encode: ({ fileId, holders, uploadId }) =>
    packed((into) => {
      into.bytes(fileId)
      writePlacements(into, [holders])
      into.u8(flags(uploadId !== undefined))
      if (uploadId !== undefined) into.u64(uploadId)
    }),
  decode: (bytes) =>
    readMessage('merge patch', bytes, (from) => ({
      type: 'mergePatch',
      fileId: from.bytes(CID_BYTES),
      holders: readPlacements(from)[0] ?? [],
      ...(flagsOf(from, 1) === 1 && { uploadId: from.u64() }),
    })),
  apply: (draft, { fileId, holders, uploadId }) => {
    if (uploadId !== undefined && draft.upload(uploadId) === undefined) {
      throw new DpsError('FAILED_PRECONDITION', `upload ${uploadId} is over`)
    }
    draft.checkHolders(holders.map(({ peerId }) => peerId))
    if (holders.every(({ state }) => state === 'pending')) {
      throw new DpsError('INVALID_ARGUMENT', 'no holder of the content has its bytes')
    }
    draft.mergePatch(fileId, holders)
    return { version: draft.version }
  },
  encodeResult: ({ version }) => packed((into) => into.u64(version)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ version: from.u64() })),
})
