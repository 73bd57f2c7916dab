/**
 * Adds a published file or folder to the namespace, given its CID. Data that is already stored
 * locally is not copied.
 */

import type { CID } from 'multiformats/cid'
import { forEachConcurrently, nowNs, toDpsError, type WallClock } from '../../base/index.js'
import { directoryEntries, isText, type LoadManifest, openRoot } from '../../content/index.js'
import {
  type CallerOptions,
  DEFAULT_POLICY,
  type Place,
  type PutContent,
  pathAt,
  policyOfNew,
  type StateReader,
  unsetAttributes,
} from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { FilesService } from '../../publishing/index.js'
import {
  type Committed,
  copiesOfPut,
  repeatIfGone,
  type Write,
  type Writes,
  type WrittenFile,
} from '../../write/index.js'
import { type ContentHasher, knownHash } from './content-hasher.js'
import { destinationOf } from './paths.js'

/**
 * Number of files to write concurrently. Each write spends most of its time waiting for the
 * holders.
 */
const FILES_AT_ONCE = 16
/** Number of files in a folder to send before listing the next batch. */
const PAGE_FILES = 512

export interface NameContentComponents {
  writes: Pick<Writes, 'begin'>
  metadata: StateReader
  files: Pick<FilesService, 'complete'>
  hasher: Pick<ContentHasher, 'add'>
  /**
   * Source of the cluster's wall-clock time, used for the timestamps of new files.
   *
   * @default the local clock
   */
  clock?: WallClock
}

export interface NamedContent {
  path: string
  files: number
  directories: number
  /**
   * Number of entries that were skipped because their names or link targets are not valid UTF-8.
   */
  leftOut: number
  /** The paths of the files that did not get a weaker policy. See `Committed.keptPolicy`. */
  keptPolicies?: string[]
}

export interface NameContentOptions extends CallerOptions {
  policy?: string
  /** Time to live of the new entry, in milliseconds. */
  ttlMs?: number
  /** Expected version of the entry being replaced. 0 means that the path must not exist. */
  version?: number
  signal: AbortSignal
}

type FileAt = [cid: CID, sizeBytes: number, place: Place]

/**
 * Stores the file or folder with the given CID at `path`. Fetches any data that is missing locally,
 * sends the files to their holders, and commits them in batches. If this fails partway through a
 * folder, the files committed so far remain. If a file is skipped because the cluster already has
 * it, but is deleted before the commit, it is sent in a retry.
 *
 * @throws NOT_FOUND if no peer has the CID
 */
export async function putByCid(
  components: NameContentComponents,
  cid: CID,
  path: string,
  { policy = DEFAULT_POLICY, ttlMs, version, caller, signal, ...call }: NameContentOptions,
): Promise<NamedContent> {
  const { metadata, files, hasher, writes } = components
  const view = await metadata.read({ signal })
  const at = destinationOf(view, path, '')
  const wanted = copiesOfPut(view, policyOfNew(view, at.place, policy))
  const counts = { files: 0, directories: 0, leftOut: 0 }
  const keptPolicies: string[] = []
  const mtimeNs = nowNs(components.clock)
  let write: Write
  let load: LoadManifest
  let refusal: { error: unknown } | undefined
  let gone: { error: unknown; files: FileAt[] } | undefined

  const add = async (place: Place, content: PutContent, file?: WrittenFile) => {
    const attributes = unsetAttributes(content.kind, mtimeNs)
    const expiry = place === at.place && ttlMs !== undefined ? { ttlMs } : {}
    const expected = place === at.place ? version : undefined
    const { outcome } = await write.add({ place, content, attributes, expected, ...expiry }, file)
    const note = ({ path, keptPolicy }: Committed) => keptPolicy && path && keptPolicies.push(path)
    outcome.then(note, (error) => {
      if (file && content.kind === 'file' && toDpsError(error).reason === 'CONTENT_GONE') {
        gone ??= { error, files: [] }
        gone.files.push([file.cid, content.sizeBytes, place])
      } else refusal ??= { error }
    })
    // Wait for the outcome, because nothing must be written into a folder whose creation was
    // rejected.
    if (expected !== undefined && file === undefined) await outcome
  }
  const addFiles = (all: FileAt[]) =>
    forEachConcurrently(FILES_AT_ONCE, all, async ([file, sizeBytes, place]) => {
      const hash = await knownHash(hasher, file, load)
      const content = { kind: 'file' as const, fileId: file.bytes, sizeBytes, policy, ...hash }
      await add(place, content, await write.addStored(file, sizeBytes))
    })
  const addFolder = async (folder: CID, place: Place) => {
    await add(place, { kind: 'directory' })
    counts.directories++
    const waiting: FileAt[] = []
    for await (const entry of directoryEntries(folder, load, { signal })) {
      const inside = { ...place, names: [...place.names, entry.name] }
      if (!isText(entry.name) || (entry.kind === 'symlink' && !isText(entry.target))) {
        counts.leftOut++
      } else if (entry.kind === 'symlink') {
        await add(inside, { kind: 'symlink', target: entry.target })
      } else if (entry.kind === 'directory') await addFolder(entry.cid, inside)
      else {
        waiting.push([entry.cid, entry.sizeBytes, inside])
        counts.files++
      }
      if (waiting.length === PAGE_FILES) await addFiles(waiting.splice(0))
    }
    await addFiles(waiting)
  }
  const addRoot = async () => {
    const root = await openRoot(cid, load, { signal })
    if (root.kind === 'directory') {
      await files.complete(cid, { lease: write.lease, signal })
      await addFolder(cid, at.place)
    } else {
      await addFiles([[cid, root.sizeBytes, at.place]])
      counts.files++
    }
  }
  const throwFailure = () => {
    const failure = refusal ?? gone
    if (failure !== undefined) throw failure.error
  }

  await repeatIfGone(async () => {
    const left = gone?.files
    gone = undefined
    write = await writes.begin({ wanted, caller, signal, ...requestIdsOf(call) })
    load = write.loader(cid)
    try {
      if (!(await write.isKept(cid))) await files.complete(cid, { lease: write.lease, signal })
      await (left === undefined ? addRoot() : addFiles(left))
      await write.finish()
      throwFailure()
    } finally {
      write.close()
    }
  })
  const now = await metadata.read({ stale: true, signal })
  return {
    path: pathAt(now, at.place) ?? at.path,
    ...counts,
    ...(keptPolicies.length > 0 && { keptPolicies }),
  }
}
