import type { Command } from '../../../src/metadata/index.js'
import { newWords } from '../../../src/vault/index.js'
import { Bucket } from './bucket.js'
import { Checker, type CheckerComponents } from './checker.js'
import type { SimCluster } from './cluster.js'
import { DeletionChecker } from './deletions.js'
import { Inventory } from './inventory.js'
import { LockChecker } from './locks.js'
import { ReleaseChecker } from './releases.js'

/** The first vault exists in every run, and the second one in a share of them. */
export const VAULT_NAMES = ['offsite', 'second'] as const

/**
 * One vault of a run: its bucket, its recovery words, and the checkers that observe it. All
 * clusters share it.
 */
export class SimVault {
  readonly name: string
  readonly words = newWords()
  /** The time for which Object Lock protects the vault. 0 if the bucket has none. */
  readonly lockMs: number
  readonly bucket: Bucket
  readonly checker: Checker
  readonly #deletions: DeletionChecker
  /** In the order in which they are called. */
  readonly #checkers: (Checker | DeletionChecker | ReleaseChecker | LockChecker)[]

  constructor(
    shared: Omit<CheckerComponents, 'bucket' | 'inventory'>,
    { name, retentionMs, lockMs }: { name: string; retentionMs: number; lockMs: number },
  ) {
    this.name = name
    this.lockMs = lockMs
    this.bucket = new Bucket(shared.journal, name, { hasObjectLock: lockMs > 0 })
    const components = { ...shared, bucket: this.bucket, inventory: new Inventory() }
    this.checker = new Checker(components, retentionMs)
    this.#deletions = new DeletionChecker(components)
    this.#checkers = [this.checker, this.#deletions, new ReleaseChecker(components)]
    if (lockMs > 0) this.#checkers.push(new LockChecker(components, this.checker))
    this.bucket.observers.push(...this.#checkers)
  }

  /** Call it before a command is applied, and the returned functions afterwards. */
  onCommit(cluster: SimCluster, command: Command): (() => void)[] {
    return this.#checkers.map((each) => each.onCommit(cluster, command))
  }

  /** Notes that a cluster was rolled back to an image of its disks. */
  setBack(former: SimCluster, restored: SimCluster): void {
    this.checker.setBack(former, restored)
    this.#deletions.setBack(restored)
  }
}
