/** Decides how many files a node fetches at once when it catches up with other members. */
import type { CID } from 'multiformats/cid'
import { kindOf } from '../../content/index.js'
import { contentOf, extentWith, isPublic, isSlice, type View } from '../../metadata/index.js'
import type { SessionOptions } from '../../read/index.js'

/** Maximum total {@link catchUpBytes} of the files that are fetched concurrently. */
export const CATCH_UP_WINDOW_BYTES = 8 * 1024 * 1024
/** What a large file counts. Its session's request window and the slabs limit the rest of it. */
export const LARGE_FILE_BYTES = CATCH_UP_WINDOW_BYTES / 8
/** What a file counts at least if it may have to be decoded from slices, or read from a vault. */
const INDIRECT_FILE_BYTES = CATCH_UP_WINDOW_BYTES / 32
/** What any file counts at least, because its session also uses memory. */
const SMALL_FILE_BYTES = CATCH_UP_WINDOW_BYTES / 256
/** Idle timeout. If no peer sends any data for this long, the file is skipped and retried later. */
export const CATCH_UP_STALL_MS = 15_000

/** Returns how much of {@link CATCH_UP_WINDOW_BYTES} the fetch of a file uses. */
export function catchUpBytes(view: View, { bytes }: CID): number {
  const sizeBytes = contentOf(view, bytes)?.sizeBytes
  if (sizeBytes === undefined || isSlice(view, bytes)) return LARGE_FILE_BYTES
  const extent = extentWith(view, bytes)
  const isCopied = extent !== undefined && extent.coding === undefined
  const minBytes = isCopied ? SMALL_FILE_BYTES : INDIRECT_FILE_BYTES
  return Math.min(LARGE_FILE_BYTES, Math.max(minBytes, sizeBytes))
}

/** Returns the options of the session that fetches a file of the cluster in the background. */
export function catchUpSession(view: View, cid: CID): SessionOptions {
  const sizeBytes = contentOf(view, cid.bytes)?.sizeBytes ?? Number.POSITIVE_INFINITY
  return {
    timeoutMs: CATCH_UP_STALL_MS,
    membersOnly: !isPublic(view, cid),
    // A request waits behind those of the other files, which its own session can't see.
    hedgeMsMin: CATCH_UP_STALL_MS / 3,
    // A manifest needs less than 64 bytes for each chunk of at least 64 KiB.
    rootBytes: kindOf(cid) === 'chunk' ? sizeBytes : 256 + Math.ceil(sizeBytes / 1024),
  }
}
