/**
 * Runs on the leader. Changes Raft's configuration as the node records demand, and updates the state of each
 * node record to what the leader observes.
 *
 * All changes are proposals, so a node that is no longer the leader changes nothing. The worker runs after
 * each change, and regularly while there are other members. Each run takes at most one step.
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
  /** The Raft runner of this node. Undefined while there is no replica. */
  runner(): Pick<RaftRunner, 'id' | 'status' | 'proposeChange' | 'transfer'> | undefined
  clock: Clock
  timers: Timers
  log: Log
}

export interface MembershipInit {
  /** Milliseconds between two checks while not all members are online. @default 1_000 */
  checkMs?: number
  /** A member is suspect after this many milliseconds of silence. @default 5_000 */
  suspectAfterMs?: number
  /** A member is offline after this many milliseconds of silence. @default 25_000 */
  offlineAfterMs?: number
  /** A voter is replaced after being offline for this many milliseconds. @default 600_000 */
  replaceAfterMs?: number
}

/** A learner that lags by at most this many entries can become a voter without delaying commits. */
const CAUGHT_UP_ENTRIES = 256
/**
 * A member that was heard within this time counts as able to vote: heartbeats come many times a second. A
 * change that relies on a member that has just died could leave no majority.
 */
export const ALIVE_MS = 3_000
/** Timeout of one proposal. The next check tries again. */
const STEP_TIMEOUT_MS = 10_000
/** Milliseconds until the next check while a learner is catching up. */
const CATCHING_UP_MS = 200
const PRUNE_EVERY_MS = 10 * 60_000
/**
 * An admitted node that wasn't heard within this time has given up its join. A running node contacts the
 * leader within seconds, even while it is still receiving the state.
 */
const ARRIVAL_MS = 10 * 60_000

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
  /** Monotonic time since which this node is the leader and knows the member. */
  const sinceMs = new Map<NodeId, number>()
  /** The leader before this node became the leader. */
  let formerLeader: NodeId | undefined
  let prunedAtMs = 0
  return new PacedWorker(components, (signal) => look(signal), {
    name: 'membership',
    retryMinMs: init.checkMs,
    onError: (err) => log.debug({ err }, 'a check of the members failed and will be repeated'),
  })

  /** @returns milliseconds until the next check, or undefined to check only after `wake` */
  async function look(signal: AbortSignal): Promise<number | undefined> {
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
      // A follower hears only from its leader, so only for the former leader does earlier silence count.
      return id === formerLeader ? nowMs - (status.heardMs.get(id) ?? 0) : nowMs
    })
    // Silence counts only from the time when this node became the leader and the member had joined.
    const knownMs = (id: NodeId) => nowMs - (sinceMs.get(id) ?? nowMs)
    const silenceMs = (id: NodeId) =>
      id === runner.id
        ? 0
        : Math.min(status.heardMs.get(id) ?? Number.POSITIVE_INFINITY, knownMs(id))
    const view = await components.metadata.read({ stale: true, signal })
    const records = await listNodes(view, { signal })
    // The command that creates the cluster has not been applied yet.
    if (records.length === 0) return init.checkMs
    // The state may contain a change of members slightly before the runner's status shows it.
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
    // Without other members nobody can go offline.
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
    // Nothing is to be done before a member can have become suspect.
    return Math.max(checkMs, suspectAfterMs - Math.max(...[...members].map(silenceMs)))
  }

  function keepSince(members: ReadonlySet<NodeId>, begunMs: (id: NodeId) => number): void {
    for (const id of sinceMs.keys()) if (!members.has(id)) sinceMs.delete(id)
    for (const id of members) if (!sinceMs.has(id)) sinceMs.set(id, begunMs(id))
  }

  /** @returns whether records changed, so that the caller must read them again */
  async function observe(
    records: readonly NodeRecord[],
    facts: {
      members: ReadonlySet<NodeId>
      /** True if `members` is at least as new as the records. */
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
          // Its request to leave was cancelled after it had been removed from the configuration. The node may
          // have deleted its votes, so it can't return with this id and must join again.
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
        log.info({ peer: peerId }, 'removing a node that was admitted but never answered')
        changed = true
        continue
      }
      const state =
        silenceMs >= offlineAfterMs ? 'offline' : silenceMs >= suspectAfterMs ? 'suspect' : 'online'
      // A new leader hasn't heard from anyone yet, so it must not mark a silent member as online.
      const unsure = state === 'online' && facts.knownMs(id) <= silenceMs
      if (state === record.state || unsure) continue
      // An offline member stays offline until it is heard again. A new leader would otherwise mark it as
      // suspect.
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
        log.info({ to: step.target }, 'transferring the leadership')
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

  /** If all members have asked to leave, the last one stays, so that other nodes can still join. */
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
      // Another command changed the member first. The next check sees the current state.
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
