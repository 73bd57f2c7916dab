/**
 * Decides which stored parts of an open file this node must fetch before it can compose a new
 * version from them. A large file is not fetched: its data stays on its holders or in its vault,
 * and it serves as a base.
 */
import type { CID } from 'multiformats/cid'
import { contentOf, overflowVaultOf, type StateReader, type View } from '../../metadata/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { Lease, References } from '../../store/index.js'
import { SMALL_BYTES } from '../../write/index.js'
import { fetchOptionsOf } from './contents.js'
import type { FileRange, StoredContent } from './layout.js'

export interface RemoteBaseComponents {
  metadata: StateReader
  files: Pick<FilesService, 'complete'>
  references: Pick<References, 'placements' | 'incomplete'>
}

/**
 * Fetches the stored objects that the pieces refer to, except for those whose missing chunks are
 * available from a base.
 *
 * @param stored CIDs of the objects whose chunks are all on the local disk. Fetched objects are
 *   added to this set
 * @returns the base of each object that has one, by the object's CID. Empty if all chunks are now
 *   local
 */
export async function fetchAllButBases(
  components: RemoteBaseComponents,
  pieces: readonly FileRange[],
  { stored, lease }: { stored: Set<string>; lease: Lease },
): Promise<Map<string, Required<StoredContent>>> {
  const { metadata, references } = components
  const remote = new Map<string, Required<StoredContent>>()
  for (const content of contentsOf(pieces)) {
    const { cid } = content
    if (stored.has(String(cid))) continue
    const [placement] = await references.placements([cid])
    const [isIncomplete] = await references.incomplete.includes([cid])
    const view = await metadata.read({ stale: true })
    // Don't rely on a local copy of a staged object, which is released soon, or if an overflow
    // vault may evict it from this disk at any time.
    const staysHere =
      placement !== undefined && !content.base?.equals(cid) && overflowVaultOf(view) === undefined
    const base = staysHere ? undefined : baseOf(view, content)
    if (base !== undefined) {
      remote.set(String(cid), { cid, base })
      continue
    }
    if (!staysHere || isIncomplete) await fetchWhole(components, content, lease)
    stored.add(String(cid))
  }
  return remote
}

function fetchWhole(
  { files }: Pick<RemoteBaseComponents, 'files'>,
  { cid, base }: StoredContent,
  lease: Lease,
): Promise<void> {
  const { signal } = new AbortController()
  return files.complete(cid, { lease, signal, from: fetchOptionsOf(base) })
}

/**
 * Returns the base for a stored object, or undefined if the object must be fetched. A small file is
 * always fetched, because it is stored as whole copies again, one of them on this node.
 */
function baseOf(view: View, { cid, base }: StoredContent): CID | undefined {
  const known = contentOf(view, cid.bytes) === undefined ? base : cid
  if (known === undefined) return undefined
  return (contentOf(view, known.bytes)?.sizeBytes ?? 0) > SMALL_BYTES ? known : undefined
}

function contentsOf(pieces: readonly FileRange[]): Iterable<StoredContent> {
  const contents = new Map<CID, StoredContent>()
  for (const { cid, base } of pieces) {
    if (cid !== undefined) contents.set(cid, { cid, ...(base && { base }) })
  }
  return contents.values()
}
