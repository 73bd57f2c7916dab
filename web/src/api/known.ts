/**
 * Skips the upload of files whose content is already in the drive. The browser has to read and hash
 * the whole file to find out, so it checks only when the upload would take much longer than
 * hashing.
 */
import { fileIdOf } from '../file-id/file-id'
import { copyPath, mtimeNsOf } from './drive'
import { call, stream } from './rpc'

/** Cancels the sending of a file, and receives its progress. */
export interface Sending {
  signal: AbortSignal
  onProgress(sentBytes: number): void
}

interface KnownOptions extends Sending {
  /** Version of the entry that the file replaces, or 0 for a new file. */
  version: number
}

/**
 * Time, in milliseconds, for which the upload speed is measured before deciding whether hashing is
 * worthwhile.
 */
const MEASURE_MS = 2_000
/** Estimated rate at which a slow machine reads and hashes a file. */
const HASHED_BYTES_PER_S = 50_000_000

/**
 * Uploads a file by calling `send`. If the upload is slow, concurrently searches the drive for a
 * file with the same content. If there is one, copies it to `path` and aborts the upload.
 *
 * @returns true if the file was copied instead of uploaded
 */
export async function uploadOrCopyExisting(
  file: File,
  path: string,
  options: KnownOptions,
  send: (sending: Sending) => Promise<void>,
): Promise<boolean> {
  const ending = new AbortController()
  const signal = AbortSignal.any([options.signal, ending.signal])
  let first: number | undefined
  let last = 0
  let isKnown = false
  const onProgress = (sentBytes: number) => {
    first ??= sentBytes
    last = sentBytes
    options.onProgress(sentBytes)
  }
  const copyIfKnown = async () => {
    const bytesPerMs = (last - (first ?? 0)) / MEASURE_MS
    const leftMs = (file.size - last) / bytesPerMs
    if (leftMs < (2 * file.size * 1000) / HASHED_BYTES_PER_S) return
    isKnown = await copyKnown(file, path, { ...options, signal })
    if (isKnown) ending.abort()
  }
  // If the lookup fails, the upload simply continues.
  const timer = setTimeout(() => void copyIfKnown().catch(() => {}), MEASURE_MS)
  try {
    await send({ signal, onProgress })
  } catch (error) {
    if (!isKnown) throw error
  } finally {
    clearTimeout(timer)
    ending.abort()
  }
  return isKnown
}

/**
 * Finds a file in the drive with the same content as `file`, and copies it to `path`. The node
 * searches only files that the current user can read.
 *
 * @returns false if there is no such file
 */
async function copyKnown(
  file: File,
  path: string,
  { signal, version }: Pick<KnownOptions, 'signal' | 'version'>,
): Promise<boolean> {
  const cid = await fileIdOf(file, signal)
  if (cid === undefined) return false
  const message = { cid, limit: 1 }
  const pages = stream('NamespaceService/SearchPaths', message, {
    signal,
  })
  for await (const {
    entries: [found],
  } of pages) {
    if (found === undefined) continue
    if (found.path !== path) await copyPath(found.path, path, version)
    await call('NamespaceService/SetAttributes', { path, mtimeNs: mtimeNsOf(file) })
    return true
  }
  return false
}
