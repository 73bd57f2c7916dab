/** Looks up the capture times of files of the drive, and reads those that the cache doesn't have. */
import { childController, DpsError, forEachConcurrently } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PathInfo } from '../../drive/index.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from './capture-times.js'

export interface DriveTimesComponents {
  namespace: Pick<NamespaceFiles, 'open' | 'stat'>
  captureTimes: Pick<CaptureTimes, 'cached' | 'read'>
}

export interface DriveTimesOptions {
  /** The caller, its scope and its signal. */
  call: NonNullable<Parameters<NamespaceFiles['stat']>[1]>
  /** After this time, no more files are read. The nodes that have them may be offline. */
  readingMs: number
  filesAtOnce: number
  /** See {@link CaptureTimes.read}. */
  party?: string
}

/**
 * Returns the capture times of files by their CIDs. Files that are gone, or can't be read in time, are left out. So are
 * cold files whose time is not in the cache: the order of a folder is not worth downloading them.
 */
export async function timesOf(
  { namespace, captureTimes }: DriveTimesComponents,
  entries: readonly Pick<PathInfo, 'path' | 'cid'>[],
  { call, readingMs, filesAtOnce, party }: DriveTimesOptions,
): Promise<Map<string, string>> {
  const files = entries.flatMap(({ path, cid }) => (cid ? [{ path, cid: formatCid(cid) }] : []))
  const cached = await captureTimes.cached(files.map(({ cid }) => cid))
  const times = new Map<string, string>()
  const unknown = new Map<string, string>()
  for (const [index, { path, cid }] of files.entries()) {
    const time = cached[index]
    if (time === undefined) unknown.set(cid, path)
    else times.set(cid, time)
  }

  const reading = childController(call.signal)
  const { signal } = reading
  const read = async (path: string) => {
    if (signal.aborted || (await namespace.stat(path, call)).vault !== undefined) return
    const content = await namespace.open(path, { ...call, signal, isBackground: true })
    try {
      // The file may have been replaced meanwhile.
      const cid = formatCid(content.info.cid)
      times.set(cid, await captureTimes.read(cid, content, { signal, party }))
    } finally {
      content.close()
    }
  }
  const leaveOut = (error: unknown) => {
    call.signal?.throwIfAborted()
    if (!signal.aborted && !(error instanceof DpsError)) throw error
  }
  const timer = setTimeout(() => reading.abort(), readingMs)
  try {
    await forEachConcurrently(filesAtOnce, [...unknown.values()], (path) =>
      read(path).catch(leaveOut),
    )
  } finally {
    clearTimeout(timer)
    reading.dispose()
  }
  return times
}
