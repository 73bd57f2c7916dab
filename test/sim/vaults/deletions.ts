/**
 * Checks the steps that must precede each deletion: a command has retired the object, the cluster
 * owns the vault, and a catalog has announced a pack to other clusters. A request is checked when
 * it is sent, because it can't be recalled.
 */
import type { Command } from '../../../src/metadata/index.js'
import type { S3Request, Sender } from './bucket.js'
import type { CheckerComponents } from './checker.js'
import type { SimCluster } from './cluster.js'

/**
 * Deleted without a command: former versions of pointers, and the object with which a new vault
 * tests its store.
 */
const UNMANAGED = /^latest\/|^keys\/trial$/

export class DeletionChecker {
  readonly #components: CheckerComponents
  /**
   * For each cluster, the objects that it has ever retired. They stay here after they have left the
   * queue, because a writer that was replaced may still send its requests.
   */
  readonly #retired = new Map<SimCluster, Map<string, { hasMetFullStore: boolean }>>()

  constructor(components: CheckerComponents) {
    this.#components = components
  }

  /** Call it before a command is applied, and its result afterwards. */
  onCommit(cluster: SimCluster, command: Command): () => void {
    const { journal, bucket } = this.#components
    const vault = cluster.vault(bucket.name)
    return () => {
      if (command.type !== 'noteVault' || command.id !== vault?.id) return
      if (vault.settings.isReadOnly && command.retired.length > 0)
        journal.fail('owner', `the read-only ${cluster.name} retires ${command.retired}`)
      this.#noteRetired(cluster, command.retired)
    }
  }

  /** The restored cluster continues with the queue in its image. */
  setBack(restored: SimCluster): void {
    this.#noteRetired(restored, restored.retired(this.#components.bucket.name))
  }

  #noteRetired(cluster: SimCluster, names: readonly string[]): void {
    const retired = this.#retired.get(cluster) ?? new Map()
    this.#retired.set(cluster, retired)
    for (const name of names) retired.set(name, { hasMetFullStore: false })
  }

  onFull({ cluster }: Sender): void {
    for (const each of this.#retired.get(cluster!)?.values() ?? []) each.hasMetFullStore = true
  }

  onRequest({ name: sender, cluster }: Sender, { action, input: { Key: name } }: S3Request): void {
    if (action !== 'delete') return
    const { journal, bucket, inventory } = this.#components
    const retired = cluster && this.#retired.get(cluster)?.get(name)
    if (cluster === undefined || cluster.vault(bucket.name)?.settings.isReadOnly)
      journal.fail('owner', `the read-only ${sender} deletes ${name}`)
    else if (retired === undefined && !UNMANAGED.test(name))
      journal.fail('retired', `${sender} deletes ${name}, which its cluster has not retired`)
    if (retired === undefined || !name.startsWith('packs/') || !bucket.has(name)) return
    if (inventory.storedCatalogs().some(({ deleting }) => deleting.includes(name))) return
    if (retired.hasMetFullStore) journal.note('unannounced deletion', name)
    else journal.fail('announced', `${sender} deletes ${name}, which no catalog announces`)
  }
}
