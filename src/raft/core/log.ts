/**
 * The in-memory Raft log: all entries since the last compaction, and four cursors into them.
 *
 *     offset < … applied <= applying <= committed <= last
 *                                        stable   <= last
 *
 * The log store holds the same entries up to `stable`; later entries are not on disk yet. Entries
 * up to `applying` have been handed to the state machine, and those up to `applied` are done.
 * `stable` and `committed` are independent, because a majority can commit an entry before this node
 * has persisted it.
 *
 * Because every retained entry is in memory, the core never has to read the disk, and all methods
 * are synchronous. The price is that the runner must compact the log to bound its size.
 *
 * Invariants (see `check`):
 * - Indexes are contiguous, and terms never decrease.
 * - The commit index never decreases, and a committed entry is never replaced by a different one.
 * - There is no gap between the snapshot and the first entry.
 * - At most one configuration entry is uncommitted.
 *
 * Unlike in standard Raft, index and term alone don't identify an entry here, because a leader
 * whose disk was rolled back can reuse them. Entries are therefore also compared by checksum.
 */
import { assert, crc32c } from '../../base/index.js'
import {
  type ConfigurationEntry,
  type Entry,
  type EntryId,
  entryBytes,
  type SnapshotMeta,
} from './types.js'

export interface LogStart {
  snapshot: SnapshotMeta
  entries: Entry[]
  commit: number
  applied: number
}

/**
 * Returns an entry's checksum, which is never 0. It is the CRC-32C of a command's data or of a
 * configuration change's kind and member, and 1 for a no-op.
 */
function checksumOf(entry: Entry): number {
  if (entry.kind === 'noop') return 1
  const data =
    entry.kind === 'command' ? entry.data : Buffer.from(`${entry.change.kind} ${entry.change.id}`)
  return (data.length > 0 && crc32c(data)) || 2
}

/** The in-memory log of one node, with its stable, committed and applied indexes. */
export class RaftLog {
  /** The entries from `offset + 1` to `last`, without gaps. Their terms never decrease. */
  #entries: Entry[] = []
  /**
   * Log index that immediately precedes the first entry in memory. Invariant: offset <=
   * snapshot.index.
   */
  #offset: number
  /** Term of the entry at `offset`. */
  #offsetTerm: number
  /** The latest snapshot. Its index never decreases. Invariant: snapshot.index <= committed. */
  #snapshot: SnapshotMeta
  /**
   * True while a restored snapshot has not been persisted yet. No entries are applied during that
   * time.
   */
  #installing = false
  /** Highest index known to be on disk. Invariant: offset <= stable <= last. */
  #stable: number
  /** Highest index known to be committed; never decreases. Invariant: committed <= last. */
  #committed: number
  /** Highest index handed to the state machine. Invariant: applied <= applying <= committed. */
  #applying: number
  /** Highest index that the state machine has reported as applied. It never decreases. */
  #applied: number
  /** Total size of `#entries` in bytes, including overhead. */
  #bytes = 0
  /**
   * Indexes of the configuration entries above `applied`, in ascending order. At most one of them
   * is uncommitted.
   */
  #configs: number[] = []
  /**
   * Caches the last result of `idAt`, because consecutive messages usually refer to the same entry.
   */
  #named: { entry: Entry; id: EntryId } | undefined

  constructor({ snapshot, entries, commit, applied }: LogStart) {
    this.#snapshot = snapshot
    this.#offset = snapshot.index
    this.#offsetTerm = snapshot.term
    const first = entries[0]
    if (first !== undefined && first.index <= snapshot.index) {
      // The term of the entry before the first one is unknown, so the first entry itself is dropped
      // and serves as the offset.
      this.#offset = first.index
      this.#offsetTerm = first.term
      entries = entries.slice(1)
    }
    this.#committed = this.#offset
    this.#stable = this.#offset
    this.#applying = this.#offset
    this.#applied = this.#offset
    this.#push(entries)
    this.#stable = this.last
    assert(
      this.term(snapshot.index) === snapshot.term,
      'the log contains or continues its snapshot',
    )
    assert(applied >= snapshot.index, 'the state is not older than the snapshot')
    // The persisted commit index may be stale, but every applied entry is known to be committed.
    this.#committed = Math.max(commit, applied)
    assert(this.#committed <= this.last, 'every committed entry is in the log')
    this.#applying = applied
    this.#applied = applied
    this.#configs = this.#configs.filter((index) => index > applied)
    this.check()
  }

  /** Index of the first entry still in the log, or `last + 1` if the log is empty. */
  get first(): number {
    return this.#offset + 1
  }

  /** Index of the last entry, or of the last compacted entry if the log is empty. */
  get last(): number {
    return this.#offset + this.#entries.length
  }

  /** Term of the entry at {@link last}. */
  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#offsetTerm
  }

  /** Highest index known to be on disk. */
  get stable(): number {
    return this.#stable
  }

  /** The commit index: the highest index known to be committed. */
  get committed(): number {
    return this.#committed
  }

  /** Highest index that the state machine has applied. */
  get applied(): number {
    return this.#applied
  }

  /** Metadata of the latest snapshot. */
  get snapshot(): SnapshotMeta {
    return this.#snapshot
  }

  /** Total size, in bytes, of the entries in memory, including their overhead. */
  get sizeBytes(): number {
    return this.#bytes
  }

  /** The snapshot that the runner still has to install, if any. */
  get installing(): SnapshotMeta | undefined {
    return this.#installing ? this.#snapshot : undefined
  }

  /**
   * Returns the term of the entry at `index`, or undefined if that entry has been compacted or
   * doesn't exist yet.
   */
  term(index: number): number | undefined {
    if (index === this.#offset) return this.#offsetTerm
    return this.#entries[index - this.#offset - 1]?.term
  }

  /** Checks whether the entry at `index` has the given term. */
  matches(index: number, term: number): boolean {
    return this.term(index) === term
  }

  /**
   * Returns the index, term and checksum that identify the entry at `index`. Unknown values are 0.
   */
  idAt(index: number): EntryId {
    const entry = this.#entries[index - this.#offset - 1]
    if (entry === undefined) return { index, term: this.term(index) ?? 0, checksum: 0 }
    if (this.#named?.entry !== entry) {
      // All no-ops are identical, so the preceding entry's checksum is used to tell diverged
      // branches apart.
      let at = index - this.#offset - 1
      while (this.#entries[at]?.kind === 'noop') at--
      const checksum = at < 0 ? 0 : checksumOf(this.#entries[at]!)
      this.#named = { entry, id: { index, term: entry.term, checksum } }
    }
    return this.#named.id
  }

  /**
   * Checks whether this log's entry at the given index is known to differ from the given entry,
   * even if it has been compacted.
   */
  hasOther({ index, term, checksum }: EntryId): boolean {
    if (term === 0 || index > this.last) return false
    if (index < this.#offset) return term > this.#offsetTerm
    if (!this.matches(index, term)) return true
    const own = this.idAt(index).checksum
    return checksum !== 0 && own !== 0 && checksum !== own
  }

  /**
   * Returns the position in `entries` of the first entry that is not in this log, or -1 if the log
   * contains all of them.
   */
  firstNew(entries: readonly Entry[]): number {
    return entries.findIndex((entry) => {
      const { index, term } = entry
      const own = this.#entries[index - this.#offset - 1]
      if (own !== undefined) return own.term !== term || checksumOf(own) !== checksumOf(entry)
      return index > this.last || this.hasOther({ index, term, checksum: 0 })
    })
  }

  /** The configuration entries that have not been applied yet, in log order. */
  get unappliedConfigurations(): ConfigurationEntry[] {
    return this.#configs.map(
      (index) => this.#entries[index - this.#offset - 1] as ConfigurationEntry,
    )
  }

  /**
   * Checks whether a candidate's log, given its last index and term, is at least as up to date as
   * this one (Raft paper, section 5.4.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.last)
  }

  /**
   * Whether a configuration entry is committed but not yet applied. In that case, this node still
   * computes quorums from the old configuration.
   */
  get hasUnappliedConfiguration(): boolean {
    const next = this.#configs[0]
    return next !== undefined && next <= this.#committed
  }

  /**
   * The commit index that a leader may announce. It stops short of any configuration change that is
   * not yet in effect here, and a change only takes effect once its commit index is on disk. If a
   * member learned of its removal any earlier, it could leave, and after a restart this node might
   * need that member's vote to learn of the removal.
   */
  get announceable(): number {
    return this.hasUnappliedConfiguration ? this.#configs[0]! - 1 : this.#committed
  }

  /**
   * The highest index that a leader may currently commit: the index of the next configuration
   * change if there is one, and otherwise the last index. Entries after the change need a majority
   * of the new configuration, whichever node is the leader.
   */
  get commitLimit(): number {
    return this.#configs[0] ?? this.last
  }

  /**
   * Returns the entries from `from` to `through`, limited to `bytesMax` in total. A non-empty range
   * always yields at least one entry.
   */
  slice(from: number, bytesMax: number, through: number = this.last): Entry[] {
    assert(from > this.#offset, `entry ${from} is still in the log`)
    const start = from - this.#offset - 1
    const stop = through - this.#offset
    let end = start
    let bytes = 0
    while (end < stop) {
      bytes += entryBytes(this.#entries[end]!)
      if (bytes > bytesMax && end > start) break
      end++
    }
    return this.#entries.slice(start, end)
  }

  /** Returns the total size, in bytes, of the entries in the range (from, through]. */
  bytesBetween(from: number, through: number): number {
    let bytes = 0
    for (let index = from + 1; index <= through; index++) {
      bytes += entryBytes(this.#entries[index - this.#offset - 1]!)
    }
    return bytes
  }

  /** Appends the leader's own entries to the end of the log. */
  append(entries: readonly Entry[]): void {
    this.#push(entries)
    this.check()
  }

  /**
   * Appends entries from the leader that follow (`prevIndex`, `prevTerm`). If they all match
   * existing entries, the log is not truncated, because a delayed, shorter append must not remove
   * what a newer one added. Otherwise, the log is replaced from the first conflicting entry onward.
   *
   * @returns the index of the last of `entries`, or undefined if the log doesn't match at
   *   `prevIndex`
   */
  accept(prevIndex: number, prevTerm: number, entries: readonly Entry[]): number | undefined {
    if (!this.matches(prevIndex, prevTerm)) return undefined
    const skip = this.firstNew(entries)
    if (skip !== -1) {
      const from = entries[skip]!.index
      if (from <= this.last) this.#truncate(from)
      this.#push(entries.slice(skip))
    }
    return prevIndex + entries.length
  }

  /**
   * Finds the highest index up to `index` whose term is at most `term`. The two logs can't match
   * above that point. This skips whole terms at a time, so the leader needs one round trip per term
   * rather than per entry.
   *
   * @returns the index and its term. The term is 0 if the entry has been compacted
   */
  conflict(index: number, term: number): { index: number; term: number } {
    let at = Math.min(index, this.last)
    for (; at >= this.#offset; at--) {
      const own = this.term(at)!
      if (own <= term) return { index: at, term: own }
    }
    return { index: Math.max(at, 0), term: 0 }
  }

  /**
   * Advances the commit index to `index`. Lower values are ignored.
   * @returns whether the commit index increased
   */
  commitTo(index: number): boolean {
    if (index <= this.#committed) return false
    assert(index <= this.last, `commit ${index} is in the log that ends at ${this.last}`)
    this.#committed = index
    return true
  }

  /** Returns the entries that have not been persisted yet. */
  unstable(): Entry[] {
    return this.#entries.slice(this.#stable - this.#offset)
  }

  /** Whether any entries have not been persisted yet. */
  get hasUnstable(): boolean {
    return this.#stable < this.last
  }

  /**
   * Marks the log as persisted up to the given entry. Does nothing if that entry has since been
   * replaced.
   */
  stableTo(index: number, term: number): void {
    if (index > this.#stable && this.matches(index, term)) this.#stable = index
  }

  /**
   * Whether there are committed entries to hand to the state machine. Always false while a snapshot
   * is being installed.
   */
  get hasApplicable(): boolean {
    return !this.#installing && this.#applying < this.#committed
  }

  /**
   * Returns the next committed entries to apply, up to `bytesMax` in total. Each entry is returned
   * only once.
   */
  takeApplicable(bytesMax: number): Entry[] {
    if (!this.hasApplicable) return []
    return this.#take(bytesMax, this.#committed)
  }

  /**
   * Returns the next committed entries to apply, like `takeApplicable`, but stops before the first
   * entry that is not persisted yet or is a configuration change.
   */
  takeStableCommands(bytesMax: number): Entry[] {
    const config = this.#configs.find((index) => index > this.#applying) ?? Number.POSITIVE_INFINITY
    const through = Math.min(this.#committed, this.#stable, config - 1)
    if (this.#installing || this.#applying >= through) return []
    return this.#take(bytesMax, through)
  }

  #take(bytesMax: number, through: number): Entry[] {
    const entries = this.slice(this.#applying + 1, bytesMax, through)
    this.#applying += entries.length
    return entries
  }

  /**
   * Returns the lowest log index for which the total size of all later entries is at most `bytes`.
   */
  indexBefore(bytes: number): number {
    let index = this.last
    let sum = 0
    for (; index > this.#offset; index--) {
      sum += entryBytes(this.#entries[index - this.#offset - 1]!)
      if (sum > bytes) break
    }
    return index
  }

  /**
   * Advances the applied index to `index`.
   * @returns the configuration entries that now take effect, in log order
   */
  appliedTo(index: number): Entry[] {
    if (index <= this.#applied) return []
    assert(index <= this.#applying, `${index} was handed out to be applied`)
    const taken: Entry[] = []
    while (this.#configs[0] !== undefined && this.#configs[0] <= index) {
      taken.push(this.#entries[this.#configs.shift()! - this.#offset - 1]!)
    }
    this.#applied = index
    return taken
  }

  /**
   * Discards the entries up to `through`, which must be covered by the durable `snapshot`. The
   * caller may keep some entries from before the snapshot's index, so that slightly lagging
   * followers don't need a full snapshot.
   */
  compact(snapshot: SnapshotMeta, through: number): void {
    assert(snapshot.index <= this.#applied, 'a snapshot holds only what was applied')
    assert(through <= snapshot.index, 'only what a snapshot holds may leave the log')
    // The leader sent a newer snapshot while this one was being written.
    if (snapshot.index < this.#snapshot.index) return
    assert(this.matches(snapshot.index, snapshot.term), 'the log has the same term as the snapshot')
    this.#snapshot = snapshot
    const upTo = Math.min(through, this.#stable)
    if (upTo <= this.#offset) return
    const term = this.term(upTo)!
    this.#bytes -= this.bytesBetween(this.#offset, upTo)
    this.#entries = this.#entries.slice(upTo - this.#offset)
    this.#offset = upTo
    this.#offsetTerm = term
    this.check()
  }

  /** Replaces the whole log, including conflicting entries, with the leader's snapshot. */
  restore(snapshot: SnapshotMeta): void {
    assert(snapshot.index > this.#committed, 'a snapshot is newer than the commit index')
    this.#snapshot = snapshot
    this.#entries = []
    this.#configs = []
    this.#bytes = 0
    this.#offset = snapshot.index
    this.#offsetTerm = snapshot.term
    this.#stable = snapshot.index
    this.#committed = snapshot.index
    this.#installing = true
  }

  /**
   * Marks the pending snapshot as installed by the runner. Does nothing if a newer snapshot has
   * arrived since.
   */
  installed(snapshot: SnapshotMeta): void {
    if (!this.#installing || snapshot.index !== this.#snapshot.index) return
    this.#installing = false
    this.#applying = snapshot.index
    this.#applied = snapshot.index
    this.check()
  }

  #push(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.last + 1, `entry ${entry.index} follows ${this.last}`)
      assert(entry.term >= this.lastTerm, 'terms never decrease in the log')
      this.#entries.push(entry)
      this.#bytes += entryBytes(entry)
      if (entry.kind === 'config') this.#configs.push(entry.index)
    }
  }

  #truncate(from: number): void {
    assert(from > this.#committed, `committed entry ${from} can't be replaced`)
    this.#bytes -= this.bytesBetween(from - 1, this.last)
    this.#entries.length = from - this.#offset - 1
    this.#stable = Math.min(this.#stable, from - 1)
    while ((this.#configs.at(-1) ?? 0) >= from) this.#configs.pop()
  }

  /** Asserts the log's invariants. Runs in constant time. */
  check(): void {
    assert(this.#offset <= this.#snapshot.index, 'no gap between snapshot and log')
    assert(this.#snapshot.index <= this.#committed, 'a snapshot is committed')
    assert(this.#committed <= this.last, 'the commit index is inside the log')
    assert(this.#offset <= this.#stable && this.#stable <= this.last, 'stable is inside the log')
    assert(this.#applied <= this.#applying, 'applied entries were handed out')
    assert(this.#applying <= this.#committed, 'only committed entries are handed out')
    assert(this.#bytes >= 0, 'the size of the entries is not negative')
    const before = this.#configs.at(-2) ?? 0
    assert(before <= this.#committed, 'one configuration change at a time')
  }
}
