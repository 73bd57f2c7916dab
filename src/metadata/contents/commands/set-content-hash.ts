/** `setContentHash`: a node reports the hash of a composed file after reading it in full. */
import * as wire from '../../../wire/state/messages.js'
import { contentCommand } from './define.js'

export const setContentHash = contentCommand({
  type: 'setContentHash',
  tag: 93,
  request: wire.SetContentHash,
  result: wire.SetContentHashResult,
  audit: null,
  apply: (tx, { fileId, sha256 }) => {
    const content = tx.content(fileId)
    const isSet = content !== undefined && content.sha256 === undefined
    if (isSet) tx.setContent(fileId, { ...content, sha256 })
    return { isSet }
  },
})
