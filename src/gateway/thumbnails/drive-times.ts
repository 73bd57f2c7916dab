/**
 * Looks up the capture times of files on the drive, reading them from the files if they are not
 * cached.
 */
import { Deadline, DpsError, forEachConcurrently } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PathInfo } from '../../drive/index.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from './capture-times.js'

export interface DriveTimesComponents {
  namespace: Pick<NamespaceFiles, 'open' | 'stat'>
  captureTimes: Pick<CaptureTimes, 'cached' | 'read'>
}

export interface DriveTimesOptions {
  /** The caller's identity, scope and abort signal. */
  call: NonNullable<Parameters<NamespaceFiles['stat']>[1]>
  /**
   * Time budget, in milliseconds, after which no more files are read. It is needed because the
   * nodes that store them may be offline.
   */
  readingMs: number
  filesAtOnce: number
  /** The requester, for fair queueing. See {@link CaptureTimes.read}. */
  party?: string
}

/** A file on the drive, with its CID in text form. */
export interface DriveFile {
  path: string
  cid: string
}

/** Returns the entries that are files, in the form that {@link timesOf} takes. */
export function driveFiles(entries: readonly Pick<PathInfo, 'path' | 'cid'>[]): DriveFile[] {
  return entries.flatMap(({ path, cid }) => (cid ? [{ path, cid: formatCid(cid) }] : []))
}

/**
 * Returns the capture times of files, keyed by CID. Files that no longer exist or can't be read in
 * time are omitted. Uncached files in cold storage are omitted too, because sorting a folder
 * doesn't justify downloading them.
 */
export async function timesOf(
  { namespace, captureTimes }: DriveTimesComponents,
  files: readonly DriveFile[],
  { call, readingMs, filesAtOnce, party }: DriveTimesOptions,
): Promise<Map<string, string>> {
  const cached = await captureTimes.cached(files.map(({ cid }) => cid))
  const times = new Map<string, string>()
  const unknown = new Map<string, string>()
  for (const [index, { path, cid }] of files.entries()) {
    const time = cached[index]
    if (time === undefined) unknown.set(cid, path)
    else times.set(cid, time)
  }
  if (unknown.size === 0 || readingMs <= 0) return times

  const reading = new Deadline(readingMs, { signal: call.signal })
  const { signal } = reading
  const read = async (path: string) => {
    if (signal.aborted || (await namespace.stat(path, call)).vault !== undefined) return
    const content = await namespace.open(path, { ...call, signal, isBackground: true })
    try {
      // The file may have been replaced in the meantime.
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
  try {
    await forEachConcurrently(filesAtOnce, [...unknown.values()], (path) =>
      read(path).catch(leaveOut),
    )
  } finally {
    reading.clear()
  }
  return times
}
