/**
 * The facts from which the planners decide what a vault deletes. A task reads them from the store and the replicated
 * state. They describe one moment: after a pause, the task reads them again. See docs/internals/vaults.md.
 *
 * "Refused" is not among their values. A task that the store has refused an object or a complete listing fails before it
 * has any facts (invariant V6), so everything that is called missing or corrupt here is known to be so.
 */
import type { RetentionRule } from '../../metadata/index.js'

/** What the vault contains, before any snapshot has been followed down to its chunks. */
export interface Inventory {
  /** The earlier of the cluster's confirmed time and the store's time, in milliseconds since the epoch. */
  readonly nowMs: number
  readonly retention: RetentionRule
  /** The snapshots that could be read, oldest first. */
  readonly snapshots: readonly SnapshotFact[]
  /** The readable catalogs of other clusters, and of branches that this cluster has left. */
  readonly catalogs: readonly CatalogFact[]
  readonly unreadable: readonly UnreadableObject[]
  /** Set if the store is missing snapshots that this cluster has made. It describes which ones. */
  readonly rollback?: string | undefined
  /**
   * What earlier tasks have found. `unrepaired`: no backup has run since damage was found. `known-losses`: a backup
   * has repaired what it could and has reported the rest, and a complete snapshot exists.
   */
  readonly damage: 'none' | 'unrepaired' | 'known-losses'
  /** True if files have been purged from the drive since the last prune. */
  readonly isPurging: boolean
}

export interface SnapshotFact {
  /** The name of its object. */
  readonly name: string
  /** The short id that users see. */
  readonly id: string
  readonly timeMs: number
  /** True if no file was missing when it was made. */
  readonly isComplete: boolean
  /** False if it belongs to a branch of the history that this cluster has left, through a rollback or a rebuild. */
  readonly isOwn: boolean
  /** True for the last snapshot of a branch, and for its last complete one. */
  readonly isBranchEnd: boolean
  /** True if the replicated state records it as the newest snapshot, or as the newest complete one. */
  readonly isCurrent: boolean
}

export interface CatalogFact {
  readonly name: string
  /** True if a later catalog replaces it, or if it holds no file and announces no deletion of an existing pack. */
  readonly isObsolete: boolean
}

/** A snapshot or a catalog whose content is unknown, so that it may need any pack. */
export interface UnreadableObject {
  readonly name: string
  readonly kind: 'snapshot' | 'catalog'
  /**
   * `corrupt`: it is missing, or its hash is wrong. `foreign-key`: it is intact, but only another cluster has its key.
   * `unknown-format`: it is intact and this cluster has its key, so a newer program has probably written it.
   */
  readonly condition: 'corrupt' | 'foreign-key' | 'unknown-format'
}

/** The result of following snapshots, cold files and holds down to their chunks. */
export interface PackUsage {
  /** The names of the snapshots and foreign catalogs that were followed. This cluster's cold files always are. */
  readonly roots: ReadonlySet<string>
  /** False if a page or a manifest could not be read. Then a pack may be needed although it has no needed blob. */
  readonly isExhaustive: boolean
  /** The paths of the files that a followed root lists, but the vault can't restore. */
  readonly lostPaths: readonly string[]
  /** The names of the followed snapshots that are missing pages or history blocks. */
  readonly brokenSnapshots: readonly string[]
  readonly holds: HoldFacts
  /**
   * Every pack that existed when the prune began. This is a view on the index, because a large vault has 250,000 packs.
   * It can be iterated repeatedly, but only until the task yields.
   */
  readonly packs: Iterable<PackFact>
}

/** The cold files that foreign catalogs hold. */
export interface HoldFacts {
  /** The number of them that this cluster doesn't have. */
  readonly files: number
  /** True if this cluster has purged one of them. */
  readonly hasPurged: boolean
  /** False if a hold list is missing or corrupt. */
  readonly isKnown: boolean
}

export interface PackFact {
  readonly name: string
  /** Undefined if the pack's table can't be read, so that its blobs are unknown. */
  readonly table: PackTableFact | undefined
  /** The number of its blobs that a root needs. Where a blob has surplus copies, only verified ones count. */
  readonly neededBlobs: number
  /** The approximate stored size of those blobs. */
  readonly neededBytes: number
  /** False if it is corrupt, or if a delayed request may still delete it. */
  readonly isReliable: boolean
  /** True if it may contain a needed blob of which no copy could be read, because its table lists one or is unreadable. */
  readonly isDoubtful: boolean
  /** True if it contains a cold file that a remaining foreign catalog holds, and it is reliable. */
  readonly isHeld: boolean
  /** True if it is newer than the newest snapshot while a backup is outstanding, which may then reuse it. */
  readonly isOfUnfinishedBackup: boolean
}

export interface PackTableFact {
  readonly kind: 'data' | 'tree'
  /** Increases in the order in which this node has indexed the packs. */
  readonly number: number
  readonly blobs: number
  /** The size of the pack, including its padding. */
  readonly sizeBytes: number
  /** A lower bound for the size without padding. */
  readonly payloadBytes: number
}

/** Files that neither the drive nor a remaining snapshot has, and that only certain snapshots or catalogs keep. */
export interface OrphanedFiles {
  readonly count: number
  /** The first hundred paths, sorted. */
  readonly paths: readonly string[]
  /** The number of cold files and segments that only a catalog holds. No snapshot has their paths. */
  readonly nameless: number
  /** A hash over all of them, including those that are not listed. */
  readonly digest: string
  /** True if lost pages may hide additional files. */
  readonly hidesFiles: boolean
}

export interface PruneFacts extends Inventory {
  readonly usage: PackUsage
  /** The files that would be lost with the snapshots and catalogs that the user gives up. */
  readonly orphans: OrphanedFiles
}
