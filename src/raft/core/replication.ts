/** Sends the leader's log to the other members, and decides which entries are committed. */
import { assert } from '../../base/index.js'
import type { NodeId } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { MemberProgress } from './progress.js'
import { entryBytes, type MessageBody } from './types.js'

/**
 * Prepares the appends that are due to each member. Runs when messages are taken, so that
 * everything proposed or acknowledged since the last time shares one append per member.
 *
 * @param through index of the last entry that may be sent
 */
export function replicate(state: RaftState, through: number): void {
  const { leadership, tracker, log, settings } = state
  if (leadership === undefined) return
  startReads(state)
  const announces = leadership.ticksSinceAnnounced >= settings.announceTicks
  for (const id of tracker.others(state.id)) {
    const progress = tracker.progress.get(id)!
    const hasOldCommit =
      log.announceable > progress.sentCommit && progress.sentCommit < progress.next - 1
    const announcesCommit = announces && hasOldCommit
    const due = progress.state === 'probe' || progress.appendDue || announcesCommit
    if (!sendAppend(state, id, progress, due, through)) continue
    if (announcesCommit) leadership.ticksSinceAnnounced = 0
    while (progress.state === 'replicate' && sendAppend(state, id, progress, false, through));
  }
}

/** @returns whether a message was sent. An empty append is sent only if it is `due`. */
function sendAppend(
  state: RaftState,
  to: NodeId,
  progress: MemberProgress,
  due: boolean,
  through: number,
): boolean {
  if (progress.isPaused) return false
  const { log, settings } = state
  const prevIndex = progress.next - 1
  const prevTerm = log.term(prevIndex)
  if (prevTerm === undefined) return sendSnapshot(state, to, progress)
  // A member that answers heartbeats but no appends gets an empty append even if its window is full.
  // The answer shows which messages were lost.
  const { next, inflights } = progress
  const entries = inflights.full ? [] : log.slice(next, settings.appendBytesMax, through)
  if (entries.length === 0 && !due) return false
  let bytes = 0
  for (const entry of entries) bytes += entryBytes(entry)
  // A member that is behind needs the commit index. So does one that gets a configuration change,
  // because it accepts only one uncommitted change.
  const announces =
    due ||
    next <= log.committed ||
    progress.unannouncedBytes + bytes >= settings.announceBytes ||
    entries.some(({ kind }) => kind === 'config')
  const commit = announces ? log.announceable : Math.min(log.announceable, progress.sentCommit)
  const prevChecksum = log.idAt(prevIndex).checksum
  const checked = prevChecksum !== 0 && { prevChecksum }
  state.send(to, { type: 'append', prevIndex, prevTerm, ...checked, entries, commit })
  progress.sent(entries.length, bytes, commit)
  return true
}

function sendSnapshot(state: RaftState, to: NodeId, progress: MemberProgress): boolean {
  // An offline member can't receive a snapshot, and a started transfer would prevent sending a
  // newer one later.
  if (!progress.recentActive) return false
  const { snapshot } = state.log
  assert(snapshot.index >= state.log.first - 1, 'the snapshot contains every compacted entry')
  progress.becomeSnapshot(snapshot)
  state.send(to, { type: 'snapshot', snapshot })
  return true
}

/** Requests the same snapshot again, so that its transfer continues where it was interrupted. */
export function resumeSnapshot(state: RaftState, to: NodeId, progress: MemberProgress): void {
  assert(progress.pendingSnapshot !== undefined, 'a snapshot is being sent')
  progress.interrupted = false
  state.send(to, { type: 'snapshot', snapshot: progress.pendingSnapshot })
}

export function sendHeartbeats(state: RaftState): void {
  const { tracker, leadership, log } = state
  assert(leadership !== undefined, 'only a leader sends heartbeats')
  const round = leadership.reads.size > 0 ? leadership.reads.round : 0
  for (const id of tracker.others(state.id)) {
    const progress = tracker.progress.get(id)!
    // At most the index that the member is known to hold: its later entries may be of other leaders.
    const commit = Math.min(progress.match, log.announceable)
    const heartbeat = heartbeatFor(state, progress, commit, round)
    state.send(id, heartbeat)
    progress.sentCommit = Math.max(progress.sentCommit, heartbeat.commit)
  }
}

/** A heartbeat that lets the member check that it still has what it has acknowledged. */
export function heartbeatFor(
  { log }: RaftState,
  { match }: MemberProgress,
  commit: number,
  round: number,
): MessageBody & { type: 'heartbeat' } {
  if (match === 0) return { type: 'heartbeat', commit, round }
  const held = log.idAt(match)
  // Without the term, a member that was set back could commit entries that were replaced since.
  return { type: 'heartbeat', commit: held.term === 0 ? 0 : commit, round, held }
}

/**
 * Commits the entries that are on a majority's disks, if the last one is of this term. An entry of
 * an earlier term could still be replaced although a majority holds it (Raft paper, figure 8); it
 * is committed together with a later entry of this term.
 */
export function commitAgreed(state: RaftState): void {
  const { leadership, log, tracker } = state
  assert(leadership !== undefined, 'only a leader decides what is committed')
  const agreed = tracker.agreedMatch()
  const before = log.committed
  if (agreed <= before || !log.matches(agreed, state.term)) return
  const index = Math.min(agreed, log.commitLimit)
  const bytes = log.bytesBetween(before, index)
  log.commitTo(index)
  leadership.uncommittedBytes -= bytes
  assert(leadership.uncommittedBytes >= 0, 'the size of uncommitted entries is not negative')
}

/**
 * Whether this leader has committed an entry of its own term. Before that, it can't know how far
 * its predecessors had committed.
 */
export function hasCommittedInTerm(state: RaftState): boolean {
  return state.log.matches(state.log.committed, state.term)
}

function startReads(state: RaftState): void {
  const { leadership, tracker } = state
  if (!leadership?.reads.hasWaiting || !hasCommittedInTerm(state)) return
  const round = leadership.reads.startRound(state.log.committed)
  tracker.progress.get(state.id)!.confirmedRound = round
  sendHeartbeats(state)
  confirmReads(state)
}

export function confirmReads(state: RaftState): void {
  const { leadership, tracker } = state
  assert(leadership !== undefined, 'only a leader confirms reads')
  for (const { context, from, index } of leadership.reads.confirm(tracker.agreedRound())) {
    if (from === state.id) state.readStates.push({ context, index })
    else {
      state.send(from, { type: 'readIndexReply', context, heal: false, index })
      announceCommit(state, from, index)
    }
  }
}

/** Sends the commit index to a member that waits for the entry at `index`, unless it has been told. */
export function announceCommit({ tracker }: RaftState, id: NodeId, index: number): void {
  const progress = tracker.progress.get(id)
  if (progress !== undefined && progress.sentCommit < index) progress.appendDue = true
}
