/** Pure function that describes what is using the space on a full node, and how to free it. */
import { humanBytes } from '../../base/index.js'
import type { SpaceUse } from '../../metadata/index.js'

/** Minimum fraction of the used space that a category needs in order to be mentioned. */
const SHARE_MIN = 0.01

/**
 * Describes a node's disk usage for error messages and alerts.
 *
 * @returns `parts`, the significant categories in descending order of size, such as
 *   `versions and trash 60 MiB, files 9 MiB`, and `hint`, which says how to free the largest
 *   category that can be freed
 */
export function explainSpace(use: SpaceUse): { parts: string; hint: string | undefined } {
  const all = [
    {
      name: 'files',
      bytes: use.filesBytes,
      hint: 'delete files and empty the trash; find large files: dps-node du',
    },
    {
      name: 'versions and trash',
      bytes: use.versionsBytes,
      hint: 'permanently delete all earlier versions and empty the trash: dps-node trash empty --all',
    },
    {
      name: 'history',
      bytes: use.historyBytes,
      hint: 'shorten the history retention; see: dps-node history retention show',
    },
    {
      name: 'unfinished uploads',
      bytes: use.uploadsBytes,
      hint: 'wait until the uploads expire; list them: dps-node gc --dry-run',
    },
    { name: 'cache', bytes: use.cacheBytes, hint: 'clear the cache: dps-node gc' },
    {
      name: 'reclaimable',
      bytes: use.garbageBytes,
      hint: 'reclaim the space of deleted files: dps-node gc',
    },
    { name: 'file index', bytes: use.metadataBytes },
  ].sort((a, b) => b.bytes - a.bytes)
  const totalBytes = all.reduce((sum, { bytes }) => sum + bytes, 0)
  const large = all.filter(({ bytes }) => bytes >= totalBytes * SHARE_MIN)
  const parts = large.map(({ name, bytes }) => `${name} ${humanBytes(bytes)}`).join(', ')
  return { parts, hint: large.find(({ hint }) => hint !== undefined)?.hint }
}
