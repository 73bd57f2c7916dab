/**
 * The leader's membership worker. It reconciles the Raft configuration with the node records, and
 * updates the state in each node record to match what the leader observes.
 *
 * All changes are made through proposals, so a deposed leader can't change anything. The worker
 * runs after every change, and periodically while there are other members. Each run makes at most
 * one configuration change.
 */

import {
  type Clock,
  childController,
  confirmedNow,
  DpsError,
  PacedWorker,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type NodeId, nodeIdOf, type RaftRunner } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import type { MetadataClient, StateClient } from '../client/index.js'
import { isUnseen, listInvitations, listNodes, PRUNE_IDS_MAX } from '../members/index.js'
import { type MemberFacts, type MembershipStep, nextStep } from './plan.js'

export interface MembershipComponents {
  metadata: StateClient
  /** Returns this node's Raft runner, or undefined while there is no replica. */
  runner(): Pick<RaftRunner, 'id' | 'status' | 'proposeChange' | 'transfer'> | undefined
  clock: Clock
  timers: Timers
  log: Log
}

export interface MembershipInit {
  /**
   * Interval between checks while some members are not online, in milliseconds.
   *
   * @default 1_000
   */
  checkMs?: number
  /**
   * Time without contact after which a member is marked as suspect, in milliseconds.
   *
   * @default 5_000
   */
  suspectAfterMs?: number
  /**
   * Time without contact after which a member is marked as offline, in milliseconds.
   *
   * @default 25_000
   */
  offlineAfterMs?: number
  /**
   * How long a voter may be offline before another member replaces it, in milliseconds.
   *
   * @default 600_000
   */
  replaceAfterMs?: number
}

/**
 * Maximum number of entries by which a learner may lag and still be promoted without delaying
 * commits.
 */
const CAUGHT_UP_ENTRIES = 256
/**
 * A member counts as able to vote only if the leader has heard from it within this time. The limit
 * is short because heartbeats arrive many times a second, and a membership change that relies on a
 * member that has just died could lose the quorum.
 */
export const ALIVE_MS = 3_000
/** Timeout for a single proposal. After a timeout, the next check retries. */
const STEP_TIMEOUT_MS = 10_000
/** Interval between checks while a learner is catching up. */
const CATCHING_UP_MS = 200
const PRUNE_EVERY_MS = 10 * 60_000
/**
 * Time after which an admitted node that has never made contact is assumed to have abandoned its
 * join. A running node contacts the leader within seconds, even while it is still receiving the
 * state.
 */
const ARRIVAL_MS = 10 * 60_000

/**
 * Creates the worker that, while this node is the leader, tracks which members are online and adds,
 * promotes, demotes and removes members according to their node records.
 */
export function membershipWorker(
  components: MembershipComponents,
  options: MembershipInit = {},
): PacedWorker {
  const log = components.log.child({ component: 'membership', service_id: 'membership' })
  const init = {
    checkMs: 1_000,
    suspectAfterMs: 5_000,
    offlineAfterMs: 25_000,
    replaceAfterMs: 600_000,
    ...options,
  }
  /** Monotonic time at which this node, as the leader, began observing each member. */
  const sinceMs = new Map<NodeId, number>()
  /** The member that was the leader before this node took over. */
  let formerLeader: NodeId | undefined
  let prunedAtMs = 0
  return new PacedWorker(components, (signal) => reconcile(signal), {
    name: 'membership',
    retryMinMs: init.checkMs,
    onError: (err) => log.debug({ err }, 'membership check failed; retrying'),
  })

  /**
   * Runs one membership check.
   *
   * @returns the delay until the next check in milliseconds, or undefined to wait for `wake`
   */
  async function reconcile(signal: AbortSignal): Promise<number | undefined> {
    const runner = components.runner()
    const status = runner?.status()
    if (runner === undefined || status === undefined || status.role !== 'leader') {
      sinceMs.clear()
      formerLeader = status?.leader ?? formerLeader
      return undefined
    }
    const nowMs = components.clock.monotonicMs()
    const { voters, learners } = status.configuration
    const members = new Set([...voters, ...learners])
    keepSince(members, (id) => {
      // A follower hears only from its leader, so the time without contact before the election
      // counts only for the former leader.
      return id === formerLeader ? nowMs - (status.heardMs.get(id) ?? 0) : nowMs
    })
    // Time without contact counts only from when this node became the leader or the member joined,
    // whichever is later.
    const knownMs = (id: NodeId) => nowMs - (sinceMs.get(id) ?? nowMs)
    const silenceMs = (id: NodeId) =>
      id === runner.id
        ? 0
        : Math.min(status.heardMs.get(id) ?? Number.POSITIVE_INFINITY, knownMs(id))
    const view = await components.metadata.read({ stale: true, signal })
    const records = await listNodes(view, { signal })
    // The command that creates the cluster has not been applied yet.
    if (records.length === 0) return init.checkMs
    // A membership change can reach the state slightly before it shows up in the runner's status.
    const isCurrent = status.applied >= view.appliedIndex
    if (await observe(records, { members, isCurrent, silenceMs, knownMs, signal })) {
      return 0
    }
    const facts = new Map<NodeId, MemberFacts>()
    for (const id of members) {
      const progress = status.members.get(id)
      const match = progress?.match ?? 0
      facts.set(id, {
        online: silenceMs(id) < ALIVE_MS && (id === runner.id || match > 0),
        caughtUp: match > 0 && status.committed - match <= CAUGHT_UP_ENTRIES,
      })
    }
    const step = nextStep({
      self: runner.id,
      configuration: status.configuration,
      records,
      facts,
      nowMs: components.clock.now(),
      replaceAfterMs: init.replaceAfterMs,
    })
    if (step !== undefined) {
      await take(step, runner, signal)
      return 0
    }
    await stay(records, signal)
    await prune(nowMs, signal)
    // Without other members, there is nobody who could go offline.
    if (members.size === 1) return PRUNE_EVERY_MS
    const isComing = [...members].some((id) => {
      const { online = false, caughtUp = false } = facts.get(id) ?? {}
      // A new leader hears from the others within milliseconds, so check again soon.
      return online ? !caughtUp && learners.includes(id) : knownMs(id) < ALIVE_MS
    })
    const { checkMs, suspectAfterMs } = init
    if (isComing) return Math.min(CATCHING_UP_MS, checkMs)
    const isCalm = records.every(
      ({ state, leaving }) => state === 'removed' || (state === 'online' && !leaving),
    )
    if (!isCalm || [...facts.values()].some(({ online }) => !online)) return checkMs
    // There is nothing to do until the earliest time at which a member could become suspect.
    return Math.max(checkMs, suspectAfterMs - Math.max(...[...members].map(silenceMs)))
  }

  function keepSince(members: ReadonlySet<NodeId>, begunMs: (id: NodeId) => number): void {
    for (const id of sinceMs.keys()) if (!members.has(id)) sinceMs.delete(id)
    for (const id of members) if (!sinceMs.has(id)) sinceMs.set(id, begunMs(id))
  }

  /**
   * Updates the node records to match the Raft configuration and the observed reachability of each
   * member.
   *
   * @returns true if records have changed and the caller must read them again
   */
  async function observe(
    records: readonly NodeRecord[],
    facts: {
      members: ReadonlySet<NodeId>
      /** True if `members` is at least as recent as the records. */
      isCurrent: boolean
      silenceMs(id: NodeId): number
      knownMs(id: NodeId): number
      signal: AbortSignal
    },
  ): Promise<boolean> {
    const { suspectAfterMs, offlineAfterMs } = init
    const { members, signal } = facts
    let changed = false
    for (const record of records) {
      if (record.state === 'removed') continue
      const { peerId, incarnation } = record
      const id = nodeIdOf(peerId, incarnation)
      if (!members.has(id)) {
        if (!record.leaving) {
          if (record.state === 'joining') continue
          // The node's request to leave was cancelled after it had already been removed from the
          // configuration. It may have deleted the record of its votes, so it can't return under
          // this id and has to rejoin.
          const member = { peerId, incarnation }
          if (isUnseen(record)) await execute({ type: 'awaitNode', ...member }, signal)
          else if (facts.isCurrent) {
            await execute({ type: 'retireNode', ...member, revocation: 'owner' }, signal)
          }
          changed = true
          continue
        }
        await execute({ type: 'forgetNode', peerId, incarnation }, signal)
        log.info({ peer: peerId }, 'the node is no longer a member')
        changed = true
        continue
      }
      const silenceMs = facts.silenceMs(id)
      if (record.state === 'joining' && facts.knownMs(id) <= silenceMs) {
        if (record.leaving || silenceMs < ARRIVAL_MS) continue
        await execute({ type: 'giveUpNode', peerId, incarnation }, signal)
        log.info({ peer: peerId }, 'removing a node that was admitted but never responded')
        changed = true
        continue
      }
      const state =
        silenceMs >= offlineAfterMs ? 'offline' : silenceMs >= suspectAfterMs ? 'suspect' : 'online'
      // A new leader hasn't heard from anyone yet, so it must not mark a member as online before it
      // does.
      const unsure = state === 'online' && facts.knownMs(id) <= silenceMs
      if (state === record.state || unsure) continue
      // An offline member stays offline until it makes contact again. Otherwise a new leader would
      // mark it as merely suspect.
      if (record.state === 'offline' && state === 'suspect') continue
      await execute({ type: 'observeNode', peerId, incarnation, state }, signal)
      log.info({ peer: peerId, silence_ms: Math.round(silenceMs) }, `the node is ${state}`)
      changed = true
    }
    return changed
  }

  async function take(
    step: MembershipStep,
    runner: Pick<RaftRunner, 'proposeChange' | 'transfer'>,
    signal: AbortSignal,
  ): Promise<void> {
    const controller = childController(signal)
    const late = new DpsError('DEADLINE_EXCEEDED', 'the change was not committed in time')
    const cancel = components.timers.after(STEP_TIMEOUT_MS, () => controller.abort(late))
    try {
      if (step.kind === 'transfer') {
        log.info({ to: step.target }, 'transferring leadership')
        await runner.transfer(step.target, { signal: controller.signal })
        return
      }
      const change = { kind: CHANGES[step.kind], id: step.id, context: new Uint8Array(0) }
      await runner.proposeChange(change, { signal: controller.signal })
      log.info({ member: step.id }, CHANGE_MESSAGES[step.kind])
    } finally {
      cancel()
      controller.dispose()
    }
  }

  /**
   * Cancels the last member's request to leave if all members have asked to leave, so that other
   * nodes can still join the cluster.
   */
  async function stay(records: readonly NodeRecord[], signal: AbortSignal): Promise<void> {
    const [last, ...others] = records.filter(({ state }) => state !== 'removed')
    if (last === undefined || others.length > 0 || !last.leaving) return
    const { peerId, incarnation, wantedRole } = last
    await execute({ type: 'setWantedRole', peerId, incarnation, wantedRole }, signal)
  }

  /** Deletes expired invitations. */
  async function prune(nowMs: number, signal: AbortSignal): Promise<void> {
    if (nowMs - prunedAtMs < PRUNE_EVERY_MS) return
    prunedAtMs = nowMs
    const view = await components.metadata.read({ stale: true, signal })
    const wallMs = confirmedNow(components.clock)
    const all = await listInvitations(view, { signal })
    const ids = all.filter(({ expiresAtMs }) => expiresAtMs <= wallMs).map(({ id }) => id)
    if (ids.length === 0) return
    await execute({ type: 'pruneInvitations', ids: ids.slice(0, PRUNE_IDS_MAX) }, signal)
  }

  async function execute(
    command: Parameters<MetadataClient['execute']>[0],
    signal: AbortSignal,
  ): Promise<void> {
    try {
      await components.metadata.execute(command, { signal, timeoutMs: STEP_TIMEOUT_MS })
    } catch (error) {
      // NOT_FOUND means that another command changed the member first. The next check will see the
      // current state.
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
    }
  }
}

const CHANGES = {
  addLearner: 'addLearner',
  demote: 'addLearner',
  promote: 'addVoter',
  remove: 'remove',
} as const

const CHANGE_MESSAGES = {
  addLearner: 'added a learner',
  promote: 'promoted a learner to a voter',
  demote: 'demoted a voter to a learner',
  remove: 'removed a member',
} as const
