import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import { cidOfBytes, digestOf, formatCid } from '../content/index.js'
import { PastView } from '../metadata/index.js'
import type { UnlockedVault, VaultSnapshot } from '../vault/index.js'
import { SavedFiles } from './saved-files.js'

/**
 * The files of a snapshot in a vault.
 *
 * @throws DATA_LOSS if the root of its names is lost, and the errors of the vault's store
 */
export async function snapshotFiles(
  vault: UnlockedVault,
  snapshot: VaultSnapshot,
  options: AbortOptions,
): Promise<SavedFiles> {
  const view = new PastView(await vault.pagesOf(snapshot, options), snapshot.block)
  const missing = new Set(snapshot.missing)
  const load = (cid: CID) => vault.read(digestOf(cid), options)
  return new SavedFiles(view, {
    open: () => ({ load }),
    explain: (fileId) => {
      const cid = cidOfBytes(fileId)
      if (missing.has(formatCid(cid)))
        return { reason: 'the cluster could not read it when the snapshot was made' }
      const isListed = vault.repository.copiesOf(digestOf(cid)).length > 0
      return {
        reason: isListed ? 'a pack is missing or damaged' : 'it was purged, or packs are missing',
      }
    },
  })
}
