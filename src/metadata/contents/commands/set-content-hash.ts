/** `setContentHash`: a node has read a whole composed file, and reports its hash. */
import { CID_BYTES, DIGEST_BYTES } from '../../../content/index.js'
import { packed, readMessage } from '../../machine/index.js'
import type { FileId } from '../types.js'
import { contentCommand } from './define.js'

/** The first report counts. Has no effect if the content was removed meanwhile. */
export interface SetContentHashCommand {
  type: 'setContentHash'
  fileId: FileId
  sha256: Uint8Array
}

export const setContentHash = contentCommand<SetContentHashCommand, { isSet: boolean }>({
  type: 'setContentHash',
  encode: ({ fileId, sha256 }) =>
    packed((into) => {
      into.bytes(fileId)
      into.bytes(sha256)
    }),
  decode: (bytes) =>
    readMessage('set content hash', bytes, (from) => ({
      type: 'setContentHash',
      fileId: from.bytes(CID_BYTES),
      sha256: from.bytes(DIGEST_BYTES),
    })),
  apply: (draft, { fileId, sha256 }) => {
    const content = draft.content(fileId)
    const isSet = content !== undefined && content.sha256 === undefined
    if (isSet) draft.setContent(fileId, { ...content, sha256 })
    return { isSet }
  },
  encodeResult: ({ isSet }) => packed((into) => into.u8(isSet ? 1 : 0)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ isSet: from.u8() === 1 })),
})
