/**
 * Decides which stored parts of an open file this node must fetch before it composes a new content of them. The bytes of
 * a large content stay on its holders, or in its vault: it is a base.
 */
import type { CID } from 'multiformats/cid'
import { contentOf, overflowVaultOf, type StateReader, type View } from '../../metadata/index.js'
import type { FilesService } from '../../sharing/index.js'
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
 * Fetches the contents of the pieces, except for those whose missing chunks a base has.
 *
 * @param stored the contents of which all chunks are on this disk. Those that are fetched are added
 * @returns the base of each content that has one, by the content's CID. Empty if all chunks are here now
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
    // A staged content is released soon, and one that overflows may leave this disk at any time.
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

/** Undefined if the content must be fetched. A small one gets whole copies again, one of them on this node. */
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
