/**
 * Optimistic validation that lets a node plan a put against its own, possibly stale, replica. The
 * put item carries a hash of the rules that the node saw, and the commit rejects the item if those
 * rules have changed. Pure.
 */

import { sha256 } from '../../content/index.js'
import { policiesOf } from '../contents/index.js'
import type { Getter } from '../state-machine/index.js'
import {
  isBucketName,
  S3_LOCK_ATTRIBUTE,
  S3_VERSIONS_ATTRIBUTE,
  s3BucketName,
} from './bucket-names.js'
import { folderPolicy } from './folder-policies.js'
import { readDirectory, readEntry } from './records.js'
import { type DirectoryId, ROOT_DIRECTORY } from './types.js'

/**
 * Returns a hash of the rules that a put into this folder is planned against: whether the bucket
 * exists, its default retention, its versioning state, and the redundancy that the storage policy
 * requires. The commit cannot apply these rules by itself. Permissions, quotas and preconditions
 * are excluded, because every commit checks them anyway.
 *
 * @param folder the path components from the root, starting with the bucket. Trailing folders do
 *   not have to exist
 */
export function basisOf(state: Getter, folder: readonly string[]): Uint8Array {
  const ids: DirectoryId[] = [ROOT_DIRECTORY]
  for (const name of folder) {
    const entry = readEntry(state, ids.at(-1)!, name)
    if (entry?.kind !== 'directory') break
    ids.push(entry.directoryId)
  }
  const [top = ''] = folder
  // A native S3 bucket shadows the top-level folder with the same name.
  const isHidden = !isBucketName(top) && readEntry(state, ROOT_DIRECTORY, s3BucketName(top))
  const bucket = ids.length === 1 || isHidden ? undefined : readDirectory(state, ids[1]!)
  const settings = [S3_LOCK_ATTRIBUTE, S3_VERSIONS_ATTRIBUTE].map((name) =>
    bucket?.attributes.user?.get(name)?.join(),
  )
  const { policy } = folderPolicy(state, ids.at(-1)!)
  const { needed, shards, minCopies = 0, zones = 0, announce } = policiesOf(state)(policy)
  const copies = [policy, needed, shards, minCopies, zones, announce]
  return sha256(Buffer.from(JSON.stringify([bucket !== undefined, settings, copies])))
}
