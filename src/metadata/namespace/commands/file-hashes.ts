/** `setFileHashes`: a node has read files, and reports their SHA-1. Pure. */
import * as wire from '../../../wire/state/messages.js'
import { isSameFile } from '../../contents/index.js'
import { namespaceCommand } from './define.js'

export const setFileHashes = namespaceCommand({
  type: 'setFileHashes',
  tag: 246,
  request: wire.SetFileHashes,
  audit: null,
  apply: (draft, { directoryId, files }) => {
    for (const { name, fileId, sha1 } of files) {
      const entry = draft.entry(directoryId, name)
      if (entry?.kind === 'file' && isSameFile(entry.fileId, fileId))
        draft.setSha1(directoryId, name, entry, sha1)
    }
    return {}
  },
})
