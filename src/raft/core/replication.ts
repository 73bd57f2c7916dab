/**
 * Log replication: sends the leader's entries to the other members, and advances the commit index.
 */
import { assert } from '../../base/index.js'
import type { NodeId } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { MemberProgress } from './progress.js'
import { entryBytes, type MessageBody } from './types.js'

/**
 * Queues the appends that are due for each member. This runs when the runner takes messages, so
 * that everything proposed or acknowledged since the last time shares one append per member.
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

/**
 * Sends one append to a member, or a snapshot if the entries it needs have been compacted. An empty
 * append is only sent if it is `due`.
 * @returns whether a message was sent
 */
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
  // A member that replies to heartbeats but not to appends gets an empty append even if its window
  // is full. The reply reveals which messages were lost.
  const { next, inflights } = progress
  const entries = inflights.full ? [] : log.slice(next, settings.appendBytesMax, through)
  if (entries.length === 0 && !due) return false
  let bytes = 0
  for (const entry of entries) bytes += entryBytes(entry)
  // A lagging member needs the commit index. So does a member that receives a configuration change,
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
  // An offline member can't receive a snapshot, and starting a transfer now would prevent sending a
  // newer one later.
  if (!progress.recentActive) return false
  const { snapshot } = state.log
  assert(snapshot.index >= state.log.first - 1, 'the snapshot contains every compacted entry')
  progress.becomeSnapshot(snapshot)
  state.send(to, { type: 'snapshot', snapshot })
  return true
}

/**
 * Asks the runner to send the pending snapshot again, so that its transfer resumes where it was
 * interrupted.
 */
export function resumeSnapshot(state: RaftState, to: NodeId, progress: MemberProgress): void {
  assert(progress.pendingSnapshot !== undefined, 'a snapshot is being sent')
  progress.interrupted = false
  state.send(to, { type: 'snapshot', snapshot: progress.pendingSnapshot })
}

/**
 * Sends a heartbeat to every other member. If reads are pending, the heartbeat carries the latest
 * read round.
 */
export function sendHeartbeats(state: RaftState, { votersOnly = false } = {}): void {
  const { tracker, leadership, log } = state
  assert(leadership !== undefined, 'only a leader sends heartbeats')
  const round = leadership.reads.size > 0 ? leadership.reads.round : 0
  for (const id of tracker.others(state.id)) {
    if (votersOnly && !tracker.isVoter(id)) continue
    const progress = tracker.progress.get(id)!
    // Cap the commit index at `match`, because the member's later entries may come from other
    // leaders.
    const commit = Math.min(progress.match, log.announceable)
    const heartbeat = heartbeatFor(state, progress, commit, round)
    state.send(id, heartbeat)
    progress.sentCommit = Math.max(progress.sentCommit, heartbeat.commit)
  }
}

/**
 * Builds a heartbeat that includes the member's last acknowledged entry, so that the member can
 * verify that it still has it.
 */
export function heartbeatFor(
  { log }: RaftState,
  { match }: MemberProgress,
  commit: number,
  round: number,
): MessageBody & { type: 'heartbeat' } {
  if (match === 0) return { type: 'heartbeat', commit, round }
  const held = log.idAt(match)
  // If the entry's term is unknown, a member that was rolled back could commit entries that have
  // since been replaced.
  return { type: 'heartbeat', commit: held.term === 0 ? 0 : commit, round, held }
}

/**
 * Commits the entries that a majority has persisted, provided that the last of them is from the
 * current term. An entry from an earlier term can still be overwritten even if a majority holds it
 * (Raft paper, figure 8), so it is only committed together with a later entry from this term.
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
 * Checks whether this leader has committed an entry in its own term. Until then, it can't know how
 * far its predecessors had committed.
 */
export function hasCommittedInTerm(state: RaftState): boolean {
  return state.log.matches(state.log.committed, state.term)
}

function startReads(state: RaftState): void {
  const { leadership, tracker } = state
  if (!leadership?.reads.hasWaiting || !hasCommittedInTerm(state)) return
  const round = leadership.reads.startRound(state.log.committed)
  tracker.progress.get(state.id)!.confirmedRound = round
  // A learner's reply confirms nothing.
  sendHeartbeats(state, { votersOnly: true })
  confirmReads(state)
}

/**
 * Completes the reads whose heartbeat round a majority has confirmed. Local reads become read
 * states, and reads from other members get a reply.
 */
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

/**
 * Schedules an append that tells a member that `index` is committed, unless that has already been
 * sent.
 */
export function announceCommit({ tracker }: RaftState, id: NodeId, index: number): void {
  const progress = tracker.progress.get(id)
  if (progress !== undefined && progress.sentCommit < index) progress.appendDue = true
}
