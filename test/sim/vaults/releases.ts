/**
 * Checks the steps that must precede the release of a file's local copies: the store has sent its
 * bytes back, and the cluster's catalog holds it.
 */
import { cidOfBytes, formatCid } from '../../../src/content/index.js'
import {
  type Command,
  coldParts,
  contentOf,
  copiesCount,
  type FileId,
} from '../../../src/metadata/index.js'
import type { S3Request, S3Response, Sender } from './bucket.js'
import type { CheckerComponents } from './checker.js'
import type { SimCluster } from './cluster.js'
import type { ByteRange } from './inventory.js'

export class ReleaseChecker {
  readonly #components: CheckerComponents
  /**
   * For each cluster, the ranges of each pack that its writer has downloaded in the current turn.
   */
  readonly #downloads = new Map<SimCluster, Map<string, ByteRange[]>>()

  constructor(components: CheckerComponents) {
    this.#components = components
  }

  onResponse({ name, cluster }: Sender, { input }: S3Request, { ContentRange }: S3Response): void {
    if (ContentRange === undefined || !input.Key.startsWith('packs/')) return
    if (cluster?.vault(this.#components.bucket.name)?.writer !== name) return
    const [, first, last] = /(\d+)-(\d+)/.exec(ContentRange)!
    const downloads = this.#downloads.get(cluster)
    const range = { start: Number(first), end: Number(last) + 1 }
    downloads?.set(input.Key, [...(downloads.get(input.Key) ?? []), range])
  }

  /** Call it before a command is applied, and its result afterwards. */
  onCommit(cluster: SimCluster, command: Command): () => void {
    const { journal, bucket, inventory, contents } = this.#components
    const { state } = cluster
    const vault = cluster.vault(bucket.name)
    if (command.type === 'claimVault' && command.id === vault?.id)
      return () => this.#downloads.set(cluster, new Map())
    if (command.type !== 'coolContents' || vault === undefined) return () => {}
    const isCold = (fileId: FileId) => contentOf(state, fileId)?.vault === vault.name
    const files = command.fileIds
      .filter((fileId) => !isCold(fileId))
      .map((fileId) => ({
        fileId,
        hasCopies: copiesCount(state, fileId) > 0,
        coldSegments: coldParts(state, fileId).filter((part) => part.vault === vault.name),
      }))
    return () => {
      const held = inventory.heldBy(vault.state.catalog)
      const downloaded = this.#downloadedBlobs(cluster)
      for (const { fileId, hasCopies, coldSegments } of files.filter((each) =>
        isCold(each.fileId),
      )) {
        const { sizeBytes } = contentOf(state, fileId)!
        const what = `${cluster.name} releases a file of ${sizeBytes} bytes`
        // A rebuilt cluster has no copies to lose, and can't write a catalog until it takes the
        // vault over.
        const needsHold = hasCopies || !vault.settings.isReadOnly
        if (needsHold && !held.includes(formatCid(cidOfBytes(fileId))))
          journal.fail('held', `${what} that its catalog doesn't hold`)
        if (!hasCopies) continue
        // These were read back when they became cold.
        const verified = coldSegments.flatMap((segment) => contents.blobsOf(segment))
        const unread = contents
          .blobsOf({ fileId, sizeBytes })
          .find((blob) => !downloaded.has(blob) && !verified.includes(blob))
        if (unread) journal.fail('read-back', `${what}, but has not read ${unread} back`)
      }
    }
  }

  #downloadedBlobs(cluster: SimCluster): Set<string> {
    const { inventory } = this.#components
    const downloads = [...(this.#downloads.get(cluster) ?? [])]
    return new Set(downloads.flatMap(([pack, ranges]) => inventory.blobsWithin(pack, ranges)))
  }
}
