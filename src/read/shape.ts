/** Describes a file or folder by its root block alone. */
import type { CID } from 'multiformats/cid'
import {
  AUTO_CHUNKING,
  chunkBytesMax,
  type Digest,
  digestHex,
  effectiveChunking,
  formatCid,
  kindOf,
  type RootInfo,
} from '../content/index.js'
import type { StatResult } from './types.js'

/** Placeholder shown as the hash of a composed file until its real hash is known. */
const PENDING = 'pending'

/**
 * Returns the fields of `stat` that are the same on every node.
 *
 * @param composedHash the sha2-256 of a composed file, if it is known
 */
export function shapeOf(
  cid: CID,
  root: RootInfo,
  composedHash?: Digest,
): Omit<StatResult, 'copies' | 'copiesWanted' | 'localBytes' | 'pinned'> {
  const { kind, sizeBytes } = root
  const common = { cid: formatCid(cid), kind, sizeBytes, entries: 0, chunking: '' as const }
  if (root.kind === 'directory')
    return { ...common, entries: root.entries, chunks: 0, chunkSizeBytes: 0, sha256: '' }
  const hash = root.sha256 ?? composedHash
  const file = { ...common, chunks: root.chunks, sha256: hash ? digestHex(hash) : PENDING }
  if (kindOf(cid) === 'chunk') return { ...file, chunkSizeBytes: sizeBytes }
  // New chunks of a composed file use the default chunking.
  const cutBy = root.sha256 ? root.chunking : effectiveChunking(AUTO_CHUNKING, sizeBytes)
  return {
    ...file,
    chunkSizeBytes: cutBy === undefined ? 0 : chunkBytesMax(cutBy),
    chunking: root.sha256 ? (root.chunking?.kind ?? '') : 'composed',
  }
}
