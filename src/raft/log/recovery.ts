/**
 * Pure functions that decide which of the data found on disk a replica can trust.
 *
 * An entry is trusted if its record is intact and an unbroken chain of records connects it to the
 * snapshot. (Each record stores the term of the preceding entry, and index and term identify an
 * entry.) Corruption below the snapshot doesn't matter. Corruption above it truncates the log at
 * that point, and the replica is marked `corrupt`.
 */
import { DpsError } from '../../base/index.js'
import type { Configuration } from '../core/configuration.js'
import type { Entry, SnapshotMeta } from '../core/types.js'
import type { Pack, SnapshotRecord, StoredHardState } from './log-codec.js'
import type { Promises } from './promises-file.js'

export interface FoundPack {
  first: number
  bytes: number
  /** The decoded record, or undefined if it is corrupt. */
  pack: Pack | undefined
}

export interface Found {
  /** All entry records found, ordered by index. */
  packs: FoundPack[]
  hardState: StoredHardState | 'missing' | 'damaged'
  snapshot: SnapshotRecord | 'missing' | 'damaged'
  promises: Promises | undefined
  /** Human-readable descriptions of the corruption found while reading. */
  corruptions: string[]
}

export interface Trusted {
  hardState: StoredHardState
  snapshot: SnapshotRecord
  packs: FoundPack[]
  entries: Entry[]
  /**
   * Descriptions of the data found to be lost during this start. If there are any,
   * `hardState.corrupt` is set.
   */
  losses: string[]
}

/**
 * Reconciles the database with the promises file, and returns the state that can be trusted.
 * @returns undefined for a new log, which has never recorded a vote or an entry
 * @throws DATA_LOSS if neither the database nor the promises file has a reliable record of the vote
 */
export function trustedOf(found: Found, boot: Configuration): Trusted | undefined {
  const { packs, promises, corruptions } = found
  const empty = packs.length === 0 && found.hardState === 'missing' && found.snapshot === 'missing'
  if (empty && promises === undefined && corruptions.length === 0) return undefined
  const losses = [...corruptions]
  if (promises?.corrupt)
    losses.push('data that was found to be corrupt during an earlier, interrupted start')
  const { term, vote, corrupt, ...hardState } = hardStateOf(found, losses)
  const snapshot = snapshotOf(found, boot, losses)
  const base = snapshot.meta
  const run = trustedRun(packs, snapshot, losses)
  const entries = run.flatMap(({ pack }) => pack!.entries)
  const last = entries.at(-1) ?? base
  const commit = run.reduce((max, { pack }) => Math.max(max, pack!.commit), hardState.commit)
  if (last.term > term) {
    throw lost(
      `the log has entries from term ${last.term}, but the last known vote is from term ${term}`,
    )
  }
  if (commit > last.index) losses.push(`the committed entries ${last.index + 1} to ${commit}`)
  if (promises !== undefined) checkKept(promises.kept, base, entries, losses)
  return {
    hardState: {
      term,
      vote,
      commit: Math.max(base.index, Math.min(commit, last.index)),
      corrupt: corrupt || losses.length > 0,
    },
    snapshot,
    packs: run,
    entries,
    losses,
  }
}

/**
 * Returns the newer of the hard states in the database and the promises file. The promises file is
 * written last, so it can only be newer if the database has lost data.
 */
function hardStateOf({ hardState, promises }: Found, losses: string[]): StoredHardState {
  if (typeof hardState === 'string') {
    if (promises === undefined) throw lost(`the term and vote record is ${hardState}`)
    losses.push(`the term and vote record (${hardState})`)
    return { term: promises.term, vote: promises.vote, commit: 0, corrupt: true }
  }
  if (promises === undefined) return hardState
  const { term, vote } = promises
  if (term === hardState.term && vote !== undefined && vote !== hardState.vote) {
    if (hardState.vote !== undefined) throw lost(`it contains two different votes in term ${term}`)
  } else if (term <= hardState.term) return hardState
  losses.push(`the latest term and vote (the database has term ${hardState.term})`)
  return { ...hardState, term, vote, corrupt: true }
}

function snapshotOf({ snapshot, promises }: Found, boot: Configuration, losses: string[]) {
  if (typeof snapshot !== 'string') {
    const generation = promises?.generation ?? 0
    if (generation <= snapshot.generation) return snapshot
    losses.push(
      `the latest snapshot record (the database has generation ${snapshot.generation}, not ${generation})`,
    )
    return { ...snapshot, generation }
  }
  losses.push(`the snapshot record (${snapshot})`)
  const meta: SnapshotMeta = { index: 0, term: 0, configuration: boot }
  return { meta, generation: promises?.generation ?? 0, first: 1 }
}

function trustedRun(
  packs: readonly FoundPack[],
  { meta, first: firstKept }: SnapshotRecord,
  losses: string[],
): FoundPack[] {
  let run: FoundPack[] = []
  let last: { index: number; term: number } | undefined
  for (const found of packs) {
    const { first, pack } = found
    if (first < firstKept) continue
    const continues = last !== undefined && first === last.index + 1 && pack?.prevTerm === last.term
    if (!continues) {
      if (last !== undefined && last.index >= meta.index && run[0]!.first <= meta.index + 1) {
        losses.push(`the entries from ${last.index + 1} on`)
        break
      }
      // The snapshot contains everything before this record.
      run = []
      last = undefined
    }
    if (pack === undefined) continue
    run.push(found)
    last = pack.entries.at(-1)!
  }
  if (last === undefined || last.index < meta.index) {
    // The last record is corrupt, so it is unknown which entries it held.
    const end = packs.at(-1)
    if (end !== undefined && end.pack === undefined) {
      losses.push(`the entries from ${meta.index + 1} on`)
    }
    return []
  }
  if (termAt(run, meta.index) === meta.term) return run
  losses.push(`the entries from ${meta.index + 1} on, which don't follow the snapshot`)
  return []
}

/**
 * Returns the entries of the newest unbroken chain of intact records, whether or not it reaches
 * back to the snapshot.
 */
export function tailOf(packs: readonly FoundPack[]): Entry[] {
  const run: Pack[] = []
  for (const { first, pack } of packs) {
    if (pack === undefined) continue
    const last = run.at(-1)?.entries.at(-1)
    if (first !== (last?.index ?? 0) + 1 || pack.prevTerm !== last?.term) run.length = 0
    run.push(pack)
  }
  return run.flatMap(({ entries }) => entries)
}

/**
 * Returns the term of the entry at `index`, if that entry is in an unbroken chain of records or
 * directly precedes the chain.
 */
function termAt(run: readonly FoundPack[], index: number): number | undefined {
  const [start] = run
  if (start?.first === index + 1) return start.pack!.prevTerm
  const holder = run.findLast(({ first }) => first <= index)
  return holder === undefined ? undefined : holder.pack!.entries[index - holder.first]?.term
}

function checkKept(
  kept: Promises['kept'],
  base: SnapshotMeta,
  entries: readonly Entry[],
  losses: string[],
): void {
  if (kept.index <= base.index) return
  const found = entries[kept.index - (entries[0]?.index ?? 0)]
  if (found?.index === kept.index && found.term === kept.term) return
  losses.push(`entry ${kept.index}, which had been written to disk`)
}

function lost(why: string): DpsError {
  return new DpsError('DATA_LOSS', `the record of this node's votes is corrupt: ${why}`, {
    hint: 'remove this node from the cluster, then add it again',
  })
}
