/**
 * The `setFileHashes` command, which stores the SHA-1 hashes that a node has computed by reading
 * files. Pure.
 */
import * as wire from '../../../wire/state/messages.js'
import { isSameFile } from '../../contents/index.js'
import { namespaceCommand } from './define.js'

export const setFileHashes = namespaceCommand({
  type: 'setFileHashes',
  tag: 246,
  request: wire.SetFileHashes,
  audit: null,
  apply: (tx, { directoryId, files }) => {
    for (const { name, fileId, sha1 } of files) {
      const entry = tx.entry(directoryId, name)
      if (entry?.kind === 'file' && isSameFile(entry.fileId, fileId))
        tx.setSha1(directoryId, name, entry, sha1)
    }
    return {}
  },
})
