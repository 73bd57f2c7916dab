/** Parses and formats user-facing paths in the cluster's namespace. */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import type { Place } from '../../wire/state/types.js'
import { segmentedFiles, storedAs } from '../contents/index.js'
import type { View } from '../state-machine/index.js'
import { BUCKET_PATH, pathOfNames } from './bucket-names.js'
import { pathsNaming } from './reads.js'
import { ROOT_DIRECTORY } from './types.js'

/**
 * Converts a path to a `Place` relative to the root.
 * @throws INVALID_ARGUMENT as {@link namesOfPath} does
 */
export function placeOf(path: string): Place {
  return { directoryId: ROOT_DIRECTORY, names: namesOfPath(path) }
}

/** Appends a name to a directory path. Both `/` and the empty string are treated as the root. */
export function joinPath(directory: string, name: string): string {
  return directory === '/' || directory === '' ? `/${name}` : `${directory}/${name}`
}

/**
 * Normalizes a path: `/a//b/` becomes `/a/b`.
 * @throws INVALID_ARGUMENT as {@link namesOfPath} does
 */
export function plainPath(path: string): string {
  return pathOfNames(namesOfPath(path))
}

/**
 * Finds the paths of the files with the given CIDs, and returns them keyed by CID string. The CID
 * of a segment maps to the paths of the files that contain it.
 *
 * @param options.limit maximum number of paths per CID, unlimited by default. The search stops once
 *   every CID has that many
 */
export async function pathsOf(
  view: View,
  cids: readonly CID[],
  { limit = Number.POSITIVE_INFINITY, ...options }: AbortOptions & { limit?: number } = {},
): Promise<Map<string, string[]>> {
  const hexOf = (fileId: Uint8Array) => Buffer.from(fileId).toString('hex')
  const asked = new Set(cids.map(({ bytes }) => hexOf(bytes)))
  const wanted = new Set(asked)
  for await (const { fileId, segments } of segmentedFiles(view, options)) {
    if (segments.some((segment) => asked.has(hexOf(segment.fileId)))) wanted.add(hexOf(fileId))
  }
  const paths = new Map<string, string[]>()
  let unfinished = asked.size
  for await (const { path, fileId } of pathsNaming(view, wanted, options)) {
    const contents = new Set([fileId, ...storedAs(view, fileId)])
    for (const each of [...contents].filter((each) => asked.has(hexOf(each)))) {
      const cid = formatCid(cidOfBytes(each))
      const found = paths.get(cid) ?? []
      paths.set(cid, found)
      if (found.length < limit && found.push(path) === limit) unfinished--
    }
    if (unfinished === 0) break
  }
  return paths
}

/**
 * Splits a cluster path into its components: `/a/b` into `a` and `b`, and `s3://photos/a/b` into
 * `s3://photos` and `a/b`.
 *
 * @throws INVALID_ARGUMENT unless the path starts with a slash or refers to a bucket
 */
export function namesOfPath(path: string): string[] {
  const [, bucket, key] = BUCKET_PATH.exec(path) ?? []
  if (bucket !== undefined) return key ? [bucket, key] : [bucket]
  if (path.startsWith('/')) return path.split('/').filter((name) => name !== '')
  throw new DpsError('INVALID_ARGUMENT', `'${path}' is not a valid path on the drive`, {
    hint: "paths on the drive start with '/'",
  })
}
