/**
 * Lets a node plan a put on its own replica, which may be behind. The item names the rules that the node has seen, and
 * the commit refuses it if they have changed. Pure.
 */

import { sha256 } from '../../content/index.js'
import { policiesOf } from '../contents/index.js'
import type { Getter } from '../machine/index.js'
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
 * A hash of the rules for new objects in a folder that the commit can't apply by itself: whether the bucket exists, its
 * default retention, its versioning, and the copies that the policy asks for. Rights, quotas and conditions are not part
 * of it, because every commit checks them.
 *
 * @param folder the names from the root, beginning with the bucket. Folders at its end may be missing
 */
export function basisOf(state: Getter, folder: readonly string[]): Uint8Array {
  const ids: DirectoryId[] = [ROOT_DIRECTORY]
  for (const name of folder) {
    const entry = readEntry(state, ids.at(-1)!, name)
    if (entry?.kind !== 'directory') break
    ids.push(entry.directoryId)
  }
  const [top = ''] = folder
  // A bucket with keys of its own hides the folder with the same name.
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
