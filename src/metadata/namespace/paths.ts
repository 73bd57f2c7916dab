/** Paths in the cluster's namespace, as users write them. */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import type { Place } from '../../wire/state/types.js'
import { segmentedFiles, storedAs } from '../contents/index.js'
import type { View } from '../machine/index.js'
import { BUCKET_PATH, pathOfNames } from './bucket-names.js'
import { pathsNaming } from './reads.js'
import { ROOT_DIRECTORY } from './types.js'

/** The place of a path, counted from the root. @throws INVALID_ARGUMENT as {@link namesOfPath} does */
export function placeOf(path: string): Place {
  return { directoryId: ROOT_DIRECTORY, names: namesOfPath(path) }
}

export function joinPath(directory: string, name: string): string {
  return directory === '/' || directory === '' ? `/${name}` : `${directory}/${name}`
}

/** Normalizes a path: `/a//b/` becomes `/a/b`. @throws INVALID_ARGUMENT as {@link namesOfPath} does */
export function plainPath(path: string): string {
  return pathOfNames(namesOfPath(path))
}

/**
 * Returns the paths of the cluster's files that have these contents, by the text of their CIDs. A segment has
 * the paths of its files.
 *
 * @param options.limit the most paths for each content. The search ends when all have so many. @default all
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
 * Splits a cluster path into names: `/a/b` into `a` and `b`, and `s3://photos/a/b` into `s3://photos` and `a/b`.
 *
 * @throws INVALID_ARGUMENT unless the path begins with a slash or names a bucket
 */
export function namesOfPath(path: string): string[] {
  const [, bucket, key] = BUCKET_PATH.exec(path) ?? []
  if (bucket !== undefined) return key ? [bucket, key] : [bucket]
  if (path.startsWith('/')) return path.split('/').filter((name) => name !== '')
  throw new DpsError('INVALID_ARGUMENT', `'${path}' is not a path in the cluster`, {
    hint: "cluster paths start with '/'",
  })
}
