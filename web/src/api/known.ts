/**
 * Finds files that the drive has already, so that their bytes need not be sent. The browser must read the whole file
 * for that, so it only does so when the upload would take much longer.
 */
import { fileIdOf } from '../file-id/file-id'
import { copyPath, mtimeNsOf } from './drive'
import { call, stream } from './rpc'

interface Sending {
  signal: AbortSignal
  onProgress(sentBytes: number): void
}

interface KnownOptions extends Sending {
  /** The version of the entry that the file replaces, or 0. */
  version: number
}

/** After this time, the speed of the upload is known. */
const MEASURE_MS = 2_000
/** Slow machines read and hash this much in a second. */
const HASHED_BYTES_PER_S = 50_000_000

/**
 * Sends a file. Meanwhile, if the upload is slow, it looks for a file with the same content in the drive, copies it to
 * `path`, and ends the upload.
 *
 * @returns whether the file was copied
 */
export async function unlessKnown(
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
  const look = async () => {
    const bytesPerMs = (last - (first ?? 0)) / MEASURE_MS
    const leftMs = (file.size - last) / bytesPerMs
    if (leftMs < (2 * file.size * 1000) / HASHED_BYTES_PER_S) return
    isKnown = await copyKnown(file, path, { ...options, signal })
    if (isKnown) ending.abort()
  }
  // If this fails, the upload continues.
  const timer = setTimeout(() => void look().catch(() => {}), MEASURE_MS)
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
 * Copies a file with the same content to `path`. The node finds only files that this person may read.
 *
 * @returns false if there is none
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
