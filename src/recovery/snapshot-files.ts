import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import { cidOfBytes, digestOf, formatCid } from '../content/index.js'
import { SealedView } from '../metadata/index.js'
import type { RunThreads, UnlockedVault, VaultSnapshot } from '../vault/index.js'
import type { SavedBlocks } from './saved-blocks.js'
import { namesIn, SavedFiles } from './saved-files.js'

/**
 * Opens the files of a vault snapshot for reading.
 *
 * @throws DATA_LOSS if the root page of the snapshot's metadata is lost, and any error from the
 *   vault's store
 */
export async function snapshotFiles(
  vault: UnlockedVault,
  snapshot: VaultSnapshot,
  { threads, ...options }: AbortOptions & { threads?: RunThreads },
): Promise<SavedFiles> {
  const view = new SealedView(await vault.pagesOf(snapshot, options), snapshot.block)
  const blocks = vaultBlocks(vault, new Set(snapshot.missing), { ...options, threads })
  return new SavedFiles(namesIn(view), blocks, snapshot.excludedPaths)
}

/**
 * Wraps a vault as a source of recovered file data.
 *
 * @param missing the CIDs of the files that were never backed up
 */
export function vaultBlocks(
  vault: UnlockedVault,
  missing: ReadonlySet<string>,
  { threads, ...options }: AbortOptions & { threads?: RunThreads | undefined },
): SavedBlocks {
  /**
   * The store's error message for each file that could not be read because the store refused a
   * request, keyed by CID. A refusal is treated as a lost block, because one archived pack must not
   * abort the whole restore.
   */
  const refusals = new Map<string, string>()
  const load = (root: CID, cid: CID) =>
    vault.read(digestOf(cid), { ...options, keeps: true }).catch((cause) => {
      const { reason, message } = toDpsError(cause)
      if (reason !== 'READ_REFUSED') throw cause
      refusals.set(formatCid(root), message)
      throw new DpsError('NOT_FOUND', message, { cause })
    })
  const { repository } = vault
  return {
    scratch: repository.index.scratch,
    order: {
      placeOf: (digest) => repository.sortKeyOf(digest),
      read: (sorted) => repository.readSorted(sorted, { ...options, threads }),
    },
    open: (root) => ({ load: (cid) => load(root, cid) }),
    explain: (fileId) => {
      const cid = cidOfBytes(fileId)
      if (missing.has(formatCid(cid)))
        return { reason: 'the cluster could not read it when the snapshot was taken' }
      const reason = refusals.get(formatCid(cid))
      if (reason !== undefined) return { reason }
      const isListed = repository.copiesOf(digestOf(cid)).length > 0
      return {
        reason: isListed ? 'a pack is missing or damaged' : 'it was purged, or packs are missing',
      }
    },
  }
}
