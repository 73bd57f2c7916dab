/**
 * Checks that everything a cluster needs in a vault is locked until the `lockedUntilMs` in its
 * state. A lock can't be shortened, so it is enough to check this when the time or the needs
 * change.
 */
import type { Command, VaultRecord } from '../../../src/metadata/index.js'
import type { S3Request, S3Response, Sender } from './bucket.js'
import type { Checker, CheckerComponents } from './checker.js'
import type { SimCluster } from './cluster.js'

/** What the `lockedUntilMs` of one cluster applies to. */
interface Coverage {
  /** The snapshots that the cluster has completed or taken over, and has not retired. */
  snapshots: Set<string>
  /**
   * The objects that the writer knew when it renewed the locks, and those that it has uploaded
   * since. It can't have locked the others: late uploads of a former writer or another cluster, and
   * objects that a listing has hidden.
   */
  objects: Set<string>
}

export class LockChecker {
  readonly #components: CheckerComponents
  readonly #checker: Checker
  readonly #coverages = new Map<SimCluster, Coverage>()
  /**
   * For each node, the objects whose existence the store has confirmed to it, and has not hidden
   * from it since.
   */
  readonly #known = new Map<string, Set<string>>()

  constructor(components: CheckerComponents, checker: Checker) {
    this.#components = components
    this.#checker = checker
  }

  onRequest({ name, cluster }: Sender, { action, input }: S3Request): void {
    if (action === 'put' && cluster?.vault(this.#components.bucket.name)?.writer === name)
      this.#coverageOf(cluster).objects.add(input.Key)
  }

  onResponse(sender: Sender, { action, input }: S3Request, { Versions = [] }: S3Response): void {
    const known = this.#known.get(nodeOf(sender)) ?? new Set()
    this.#known.set(nodeOf(sender), known)
    if (action === 'get' || action === 'put') known.add(input.Key)
    for (const { Key } of Versions) known.add(Key)
  }

  onLeftOut(sender: Sender, name: string): void {
    this.#known.get(nodeOf(sender))?.delete(name)
  }

  /**
   * Call it before a command is applied, and its result afterwards, but after that of the
   * {@link Checker}.
   */
  onCommit(cluster: SimCluster, command: Command): () => void {
    const { journal, bucket } = this.#components
    const before = cluster.vault(bucket.name)
    return () => {
      const vault = cluster.vault(bucket.name)
      if (vault === undefined || !('id' in command) || command.id !== vault.id) return
      const { lockedUntilMs, complete, catalog } = vault.state
      const coverage = this.#coverageOf(cluster)
      if (vault.id !== before?.id)
        for (const { name } of this.#checker.promisedSnapshots()) coverage.snapshots.add(name)
      if (complete) coverage.snapshots.add(complete.name)
      if (command.type === 'noteVault')
        for (const name of command.retired) coverage.snapshots.delete(name)
      const isRenewed = lockedUntilMs > (before?.state.lockedUntilMs ?? 0)
      if (isRenewed) {
        journal.note('renewed locks', `${cluster.name} for ${lockedUntilMs - Date.now()} ms`)
        coverage.objects = new Set(this.#known.get(nodeOf({ name: vault.writer, cluster })))
      }
      // A new complete snapshot is recorded together with a catalog.
      const needsMore = command.type === 'coolContents' || catalog !== before?.state.catalog
      if (isRenewed || needsMore) this.#check(cluster, vault)
    }
  }

  #check(cluster: SimCluster, { state: { lockedUntilMs, catalog } }: VaultRecord): void {
    if (lockedUntilMs <= Date.now()) return
    const { journal, bucket, inventory, contents } = this.#components
    const { snapshots, objects } = this.#coverageOf(cluster)
    const locked = inventory.itemsIn(
      (name) => bucket.lockedUntilMs(name) >= lockedUntilMs || !objects.has(name),
    )
    // Whether anything is missing altogether is a matter for the other checks.
    const check = (user: string, items: readonly string[]) => {
      const item = items.find((each) => inventory.items.has(each) && !locked.has(each))
      if (item === undefined) return
      const promise = `${cluster.name} promises locks for ${lockedUntilMs - Date.now()} ms`
      journal.fail('lock', `${promise}, but ${item} of ${user}, or its key, has a shorter one`)
    }
    for (const { name, items } of this.#checker.promisedSnapshots())
      if (snapshots.has(name)) check(name, items)
    for (const file of this.#checker.coldFilesOf(cluster))
      check(`a cold file of ${file.sizeBytes} bytes`, contents.blobsOf(file))
    check('its catalog', [catalog, ...(inventory.catalogs.get(catalog)?.holds ?? [])])
  }

  #coverageOf(cluster: SimCluster): Coverage {
    const coverage = this.#coverages.get(cluster) ?? { snapshots: new Set(), objects: new Set() }
    this.#coverages.set(cluster, coverage)
    return coverage
  }
}

/** The nodes of a cluster that was rolled back keep their names. */
function nodeOf({ name, cluster }: Sender): string {
  return `${cluster?.name} ${name}`
}
