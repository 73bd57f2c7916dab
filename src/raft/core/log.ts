/**
 * The replicated log in memory: all entries since the last compaction, with four cursors. The log
 * store holds the same entries up to `stable`; those above it are not on disk yet.
 *
 *     offset < … applied <= applying <= committed <= last
 *                                        stable   <= last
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

/** The CRC-32C of a command, or of the kind and the member of a change; 1 for a noop. Never 0. */
function checksumOf(entry: Entry): number {
  if (entry.kind === 'noop') return 1
  const data =
    entry.kind === 'command' ? entry.data : Buffer.from(`${entry.change.kind} ${entry.change.id}`)
  return (data.length > 0 && crc32c(data)) || 2
}

export class RaftLog {
  /** Entries offset+1 … last, contiguous. Terms never decrease. */
  #entries: Entry[] = []
  /** Index before the first entry. Invariant: offset <= snapshot.index. */
  #offset: number
  /** Term at `offset`. */
  #offsetTerm: number
  /** Newest snapshot; its index never decreases. Invariant: snapshot.index <= committed. */
  #snapshot: SnapshotMeta
  /** True while a restored snapshot is not on disk yet; nothing is applied meanwhile. */
  #installing = false
  /** Highest index known to be on disk. Invariant: offset <= stable <= last. */
  #stable: number
  /** Highest index known to be committed; never decreases. Invariant: committed <= last. */
  #committed: number
  /** Highest index handed out to be applied. Invariant: applied <= applying <= committed. */
  #applying: number
  /** Highest index reported as applied; never decreases. */
  #applied: number
  /** Total size of `#entries`, with overhead. */
  #bytes = 0
  /** Indexes of configuration entries above `applied`, ascending; at most one is uncommitted. */
  #configs: number[] = []
  /** The last result of `idAt`. Most messages in a row name the same entry. */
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
    // The commit index on disk may be out of date; every applied entry was committed.
    this.#committed = Math.max(commit, applied)
    assert(this.#committed <= this.last, 'every committed entry is in the log')
    this.#applying = applied
    this.#applied = applied
    this.#configs = this.#configs.filter((index) => index > applied)
    this.check()
  }

  /** Lowest index whose entry is still in the log (last + 1 when there is none). */
  get first(): number {
    return this.#offset + 1
  }

  get last(): number {
    return this.#offset + this.#entries.length
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#offsetTerm
  }

  get stable(): number {
    return this.#stable
  }

  get committed(): number {
    return this.#committed
  }

  get applied(): number {
    return this.#applied
  }

  get snapshot(): SnapshotMeta {
    return this.#snapshot
  }

  get sizeBytes(): number {
    return this.#bytes
  }

  /** The snapshot that the runner still has to install, if any. */
  get installing(): SnapshotMeta | undefined {
    return this.#installing ? this.#snapshot : undefined
  }

  /** Term at an index; undefined when the entry was compacted away or doesn't exist yet. */
  term(index: number): number | undefined {
    if (index === this.#offset) return this.#offsetTerm
    return this.#entries[index - this.#offset - 1]?.term
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term
  }

  idAt(index: number): EntryId {
    const entry = this.#entries[index - this.#offset - 1]
    if (entry === undefined) return { index, term: this.term(index) ?? 0, checksum: 0 }
    if (this.#named?.entry !== entry) {
      // All noops are equal, so the entry before them has to tell two pasts apart.
      let at = index - this.#offset - 1
      while (this.#entries[at]?.kind === 'noop') at--
      const checksum = at < 0 ? 0 : checksumOf(this.#entries[at]!)
      this.#named = { entry, id: { index, term: entry.term, checksum } }
    }
    return this.#named.id
  }

  /** Whether this log certainly has, or had before a compaction, another entry at that index. */
  hasOther({ index, term, checksum }: EntryId): boolean {
    if (term === 0 || index > this.last) return false
    if (index < this.#offset) return term > this.#offsetTerm
    if (!this.matches(index, term)) return true
    const own = this.idAt(index).checksum
    return checksum !== 0 && own !== 0 && checksum !== own
  }

  /** The position of the first of these entries that this log doesn't have; -1 if it has all. */
  firstNew(entries: readonly Entry[]): number {
    return entries.findIndex((entry) => {
      const { index, term } = entry
      const own = this.#entries[index - this.#offset - 1]
      if (own !== undefined) return own.term !== term || checksumOf(own) !== checksumOf(entry)
      return index > this.last || this.hasOther({ index, term, checksum: 0 })
    })
  }

  /** The configuration entries that are not applied yet, in order. */
  get unappliedConfigurations(): ConfigurationEntry[] {
    return this.#configs.map(
      (index) => this.#entries[index - this.#offset - 1] as ConfigurationEntry,
    )
  }

  /**
   * Whether a log that ends with this index and term holds every entry that this node may know as
   * committed (Raft paper, section 5.4.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.last)
  }

  /**
   * True when a configuration entry is committed but not applied: this node still counts majorities
   * by the old configuration.
   */
  get hasUnappliedConfiguration(): boolean {
    const next = this.#configs[0]
    return next !== undefined && next <= this.#committed
  }

  /**
   * The commit index that a leader may announce. It ends before a configuration change that is not
   * yet in effect here; a change takes effect only once its commit index is on disk. If a member
   * learned of its removal earlier, it could leave, and after a restart this node might need that
   * member's vote to learn of the removal.
   */
  get announceable(): number {
    return this.hasUnappliedConfiguration ? this.#configs[0]! - 1 : this.#committed
  }

  /**
   * The highest index that a leader may commit now: the next configuration change. Entries after
   * the change need the majority of the new configuration, whichever node leads.
   */
  get commitLimit(): number {
    return this.#configs[0] ?? this.last
  }

  /** The entries from `from` on, up to `bytesMax`, but at least one if there is one. */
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

  /** Total size of the entries in (from, through]. */
  bytesBetween(from: number, through: number): number {
    let bytes = 0
    for (let index = from + 1; index <= through; index++) {
      bytes += entryBytes(this.#entries[index - this.#offset - 1]!)
    }
    return bytes
  }

  /** Appends the leader's own entries at the end. */
  append(entries: readonly Entry[]): void {
    this.#push(entries)
    this.check()
  }

  /**
   * Stores a leader's entries that follow (`prevIndex`, `prevTerm`). Entries that match are kept,
   * with everything after them: a delayed, shorter append must not remove what a newer one brought.
   * The first entry that differs replaces the rest of the log.
   *
   * @returns index of the last of these entries, or undefined when the log doesn't match at
   * `prevIndex`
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
   * The highest index up to `index` whose term is at most `term`; the two logs can't agree above
   * it. This skips a whole term at a time, so the leader needs one round trip per term and not per
   * entry.
   *
   * @returns the index and its term; term 0 when the log no longer knows it
   */
  conflict(index: number, term: number): { index: number; term: number } {
    let at = Math.min(index, this.last)
    for (; at >= this.#offset; at--) {
      const own = this.term(at)!
      if (own <= term) return { index: at, term: own }
    }
    return { index: Math.max(at, 0), term: 0 }
  }

  /** @returns whether the commit index grew */
  commitTo(index: number): boolean {
    if (index <= this.#committed) return false
    assert(index <= this.last, `commit ${index} is in the log that ends at ${this.last}`)
    this.#committed = index
    return true
  }

  /** Entries that aren't on disk yet. */
  unstable(): Entry[] {
    return this.#entries.slice(this.#stable - this.#offset)
  }

  get hasUnstable(): boolean {
    return this.#stable < this.last
  }

  /**
   * Notes that a batch that ended with this entry is on disk. Does nothing if that entry was
   * replaced meanwhile.
   */
  stableTo(index: number, term: number): void {
    if (index > this.#stable && this.matches(index, term)) this.#stable = index
  }

  get hasApplicable(): boolean {
    return !this.#installing && this.#applying < this.#committed
  }

  /** Hands out the next committed entries; each entry is handed out once. */
  takeApplicable(bytesMax: number): Entry[] {
    if (!this.hasApplicable) return []
    return this.#take(bytesMax, this.#committed)
  }

  /**
   * Like `takeApplicable`, but only entries on disk, and only those before the next configuration
   * entry.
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

  /** The lowest index after which the entries are at most `bytes` in size. */
  indexBefore(bytes: number): number {
    let index = this.last
    let sum = 0
    for (; index > this.#offset; index--) {
      sum += entryBytes(this.#entries[index - this.#offset - 1]!)
      if (sum > bytes) break
    }
    return index
  }

  /** @returns the configuration entries that took effect, in order */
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
   * Removes the entries up to `through`; a snapshot of an applied state is durable. The caller may
   * keep some entries before the snapshot's index, so that followers that are a little behind don't
   * need a whole snapshot.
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
   * Notes that the runner has installed the snapshot. Does nothing if another one came meanwhile.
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

  /** Asserts the invariants of the fields, in constant time. */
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
