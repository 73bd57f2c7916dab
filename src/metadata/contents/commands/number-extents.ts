/**
 * `numberExtents`: gives numbered extents to contents that an older program wrote. The leader proposes it until no
 * such content is left.
 */
import { CID_BYTES } from '../../../content/index.js'
import { packed, readMessage } from '../../machine/packed.js'
import { isUnnumbered } from '../extents.js'
import { FILE_EXTENTS_MAX, NUMBERED_CONTENTS_MAX } from '../limits.js'
import type { FileId } from '../types.js'
import { contentCommand } from './define.js'
import { giveNumberedExtents as number } from './refer.js'

/** Contents that are gone or have numbered extents already are skipped. */
export interface NumberExtentsCommand {
  type: 'numberExtents'
  fileIds: readonly FileId[]
}

export const numberExtents = contentCommand<NumberExtentsCommand, { numbered: number }>({
  type: 'numberExtents',
  encode: ({ fileIds }) =>
    packed((into) => {
      into.length(fileIds.length)
      for (const fileId of fileIds) into.bytes(fileId)
    }),
  decode: (bytes) =>
    readMessage('number extents', bytes, (from) => {
      const fileIds: FileId[] = []
      for (let left = from.length(NUMBERED_CONTENTS_MAX); left > 0; left--) {
        fileIds.push(from.bytes(CID_BYTES))
      }
      return { type: 'numberExtents', fileIds }
    }),
  apply: (draft, { fileIds }) => {
    let numbered = 0
    for (const fileId of fileIds) {
      const content = draft.content(fileId)
      if (content === undefined || !isUnnumbered(content)) continue
      // The leader proposes the others again.
      if (draft.extentChanges >= FILE_EXTENTS_MAX) break
      number(draft, fileId, content)
      numbered++
    }
    return { numbered }
  },
  encodeResult: ({ numbered }) => packed((into) => into.u64(numbered)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ numbered: from.u64() })),
})
