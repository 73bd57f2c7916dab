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
      hint: 'remove files and empty the trash; find large ones: dps-node du',
    },
    {
      name: 'versions and trash',
      bytes: use.versionsBytes,
      hint: 'delete all earlier versions and the trash for good: dps-node trash empty --all',
    },
    {
      name: 'history',
      bytes: use.historyBytes,
      hint: 'keep the history for a shorter time; see: dps-node history retention show',
    },
    {
      name: 'unfinished uploads',
      bytes: use.uploadsBytes,
      hint: 'wait until the uploads expire; list them: dps-node gc --dry-run',
    },
    { name: 'cache', bytes: use.cacheBytes, hint: 'free the cache: dps-node gc' },
    { name: 'garbage', bytes: use.garbageBytes, hint: 'free the garbage: dps-node gc' },
    { name: 'metadata', bytes: use.metadataBytes },
  ].sort((a, b) => b.bytes - a.bytes)
  const totalBytes = all.reduce((sum, { bytes }) => sum + bytes, 0)
  const large = all.filter(({ bytes }) => bytes >= totalBytes * SHARE_MIN)
  const parts = large.map(({ name, bytes }) => `${name} ${humanBytes(bytes)}`).join(', ')
  return { parts, hint: large.find(({ hint }) => hint !== undefined)?.hint }
}
