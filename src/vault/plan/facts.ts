/**
 * The input from which the planners decide what to delete from a vault. A task reads these facts
 * from the store and the replicated state. They describe a single moment, so the task reads them
 * again after a pause. See docs/internals/vaults.md.
 *
 * There is no value for "the store refused to respond". If the store refuses an object or a
 * complete listing, the task fails before it has any facts (invariant V6). Anything that is
 * described here as missing or corrupt is therefore known to be so.
 */
import type { RetentionRule } from '../../metadata/index.js'

/** The snapshots and catalogs in a vault, as known before any snapshot has been traversed. */
export interface Inventory {
  /**
   * The earlier of the cluster's confirmed time and the store's time, in milliseconds since the
   * epoch.
   */
  readonly nowMs: number
  readonly retention: RetentionRule
  /** The snapshots that could be read, oldest first. */
  readonly snapshots: readonly SnapshotFact[]
  /**
   * The readable catalogs that were written by other clusters, or by diverged branches of this
   * cluster's history.
   */
  readonly catalogs: readonly CatalogFact[]
  readonly unreadable: readonly UnreadableObject[]
  /**
   * A description of the snapshots that this cluster created but the store no longer has. Undefined
   * if none are missing.
   */
  readonly rollback?: string | undefined
  /**
   * The state of any corruption that earlier tasks found.
   *
   * - `unrepaired`: no backup has run since the corruption was found.
   * - `known-losses`: a backup has repaired what it could and reported the rest, and a complete
   *   snapshot exists.
   */
  readonly corruption: 'none' | 'unrepaired' | 'known-losses'
  /** True if files have been purged from the drive since the last prune. */
  readonly isPurging: boolean
}

export interface SnapshotFact {
  /** The name of the snapshot's object in the store. */
  readonly name: string
  /** The short id that users see. */
  readonly id: string
  readonly timeMs: number
  /** True if no file was missing when the snapshot was taken. */
  readonly isComplete: boolean
  /**
   * True if the snapshot belongs to this cluster's current history. False if it belongs to a branch
   * that the cluster has left through a rollback or a rebuild.
   */
  readonly isOwn: boolean
  /**
   * True if this is the last snapshot, or the last complete snapshot, of its branch of the history.
   */
  readonly isBranchEnd: boolean
  /**
   * True if the replicated state records this as the newest snapshot or the newest complete
   * snapshot.
   */
  readonly isCurrent: boolean
}

export interface CatalogFact {
  readonly name: string
  /**
   * True if a later catalog supersedes this one, or if it protects no files and announces no
   * deletions of existing packs.
   */
  readonly isObsolete: boolean
}

/** A snapshot or catalog that can't be read, and that may therefore depend on any pack. */
export interface UnreadableObject {
  readonly name: string
  readonly kind: 'snapshot' | 'catalog'
  /**
   * Why the object can't be read.
   *
   * - `corrupt`: it is missing, or its hash is wrong.
   * - `foreign-key`: it is intact, but only another cluster has its key.
   * - `unknown-format`: it is intact and this cluster has its key, so it was probably written by a
   *   newer version.
   */
  readonly condition: 'corrupt' | 'foreign-key' | 'unknown-format'
}

/**
 * Describes which packs are in use. It is the result of traversing the snapshots, cold files and
 * holds down to their chunks.
 */
export interface PackUsage {
  /**
   * The names of the snapshots and foreign catalogs that were traversed. This cluster's cold files
   * are always traversed.
   */
  readonly roots: ReadonlySet<string>
  /**
   * True if all pages and manifests could be read. Otherwise, a pack may be needed even if none of
   * its blobs is marked as needed.
   */
  readonly isExhaustive: boolean
  /** The paths of the files that a traversed root lists, but that the vault can't restore. */
  readonly lostPaths: readonly string[]
  /** The names of the traversed snapshots that are missing pages or history blocks. */
  readonly brokenSnapshots: readonly string[]
  readonly holds: HoldFacts
  /**
   * Every pack that existed when the prune started. This is a lazy view of the index, because a
   * large vault has 250,000 packs. It can be iterated repeatedly, but only until the task yields
   * its turn.
   */
  readonly packs: Iterable<PackFact>
}

/** A summary of the cold files that the catalogs of other clusters protect from deletion. */
export interface HoldFacts {
  /**
   * The number of cold files that other clusters' catalogs protect and that this cluster doesn't
   * have.
   */
  readonly files: number
  /** True if this cluster has purged any of the protected files. */
  readonly hasPurged: boolean
  /** True if all hold lists could be read, and false if one is missing or corrupt. */
  readonly isKnown: boolean
}

export interface PackFact {
  readonly name: string
  /**
   * The information from the pack's table. Undefined if the table can't be read, in which case the
   * pack's blobs are unknown.
   */
  readonly table: PackTableFact | undefined
  /**
   * The number of blobs in the pack that are needed by at least one root. If a blob has surplus
   * copies, only verified copies count.
   */
  readonly neededBlobs: number
  /** The approximate stored size of the needed blobs, in bytes. */
  readonly neededBytes: number
  /**
   * Whether the pack can be relied on. False if it is corrupt, or if a delayed request may still
   * delete it.
   */
  readonly isReliable: boolean
  /**
   * True if the pack may contain a needed blob that has no readable copy. Either its table lists
   * such a blob, or its table is unreadable.
   */
  readonly isDoubtful: boolean
  /**
   * True if the pack is reliable and contains part of a cold file that is protected by a foreign
   * catalog which is not being dropped.
   */
  readonly isHeld: boolean
  /**
   * True if a pending backup may reuse the pack, because it was uploaded after the newest snapshot.
   */
  readonly isOfUnfinishedBackup: boolean
}

export interface PackTableFact {
  readonly kind: 'data' | 'tree'
  /** A sequence number that increases in the order in which this node indexed the packs. */
  readonly number: number
  readonly blobs: number
  /** The size of the pack in bytes, including its padding. */
  readonly sizeBytes: number
  /** A lower bound for the size of the pack without its padding, in bytes. */
  readonly payloadBytes: number
}

/**
 * Files that would be lost by dropping certain snapshots or catalogs, because they are in neither
 * the drive nor any remaining snapshot.
 */
export interface OrphanedFiles {
  readonly count: number
  /** The first hundred paths, sorted. */
  readonly paths: readonly string[]
  /**
   * The number of cold files and segments that appear only in a catalog. Their paths are unknown,
   * because no snapshot lists them.
   */
  readonly nameless: number
  /** A hash over all of the orphaned files, including those that are not in `paths`. */
  readonly digest: string
  /** True if pages are lost, so that there may be additional files that could not be found. */
  readonly hidesFiles: boolean
}

export interface PruneFacts extends Inventory {
  readonly usage: PackUsage
  /**
   * The files that would be lost by dropping the snapshots and catalogs that the user has chosen to
   * give up.
   */
  readonly orphans: OrphanedFiles
}
