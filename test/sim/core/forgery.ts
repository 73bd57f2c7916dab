/** Makes messages that the codec accepts, but that no member has sent. */
import { DpsError } from '../../../src/base/index.js'
import type { RaftState } from '../../../src/raft/core/node-state.js'
import type { EntryId, MessageBody } from '../../../src/raft/core/types.js'
import type { Entry, Message, NodeId } from '../../../src/raft/index.js'
import {
  decodeFrame,
  encodeMessage,
  messageFrom,
} from '../../../src/raft/transport/message-codec.js'
import type { Rng } from '../random.js'

const EXTREMES = [0, 1, 2 ** 32, 2 ** 52, Number.MAX_SAFE_INTEGER]

/**
 * Most numbers lie close to those of the receiver, because other messages are refused early.
 *
 * @returns undefined if the codec refuses the message
 */
export function forge(random: Rng, to: RaftState, ids: readonly NodeId[]): Message | undefined {
  const near = (value: number) =>
    random.chance(0.03)
      ? random.pick(EXTREMES)
      : Math.max(0, value + random.pick([0, 0, 0, 0, -1, 1, -2, 3]))
  const { log } = to
  const term = near(to.term)
  const flag = () => random.chance(0.5)
  const index = () => near(random.pick([log.last, log.last, log.committed, log.first]))
  const termAt = (at: number) => near(log.term(at) ?? log.lastTerm)
  const entryId = (): EntryId => {
    const at = index()
    const checksum = random.pick([0, 7, log.idAt(at).checksum])
    return { index: at, term: termAt(at), checksum }
  }
  const held = () => flag() && { held: entryId() }
  const context = () => random.pick(['r1', 'conflict', to.healing?.context ?? 'heal'])
  const some = () => ids.filter(flag)
  const entryAt = (at: number): Entry => {
    const of = { index: at, term: random.chance(0.8) ? term : termAt(at) }
    if (random.chance(0.2)) return { kind: 'noop', ...of }
    if (flag()) return { kind: 'command', ...of, data: Buffer.from('forged') }
    const kind = random.pick(['addVoter', 'addLearner', 'remove', 'remove'] as const)
    const change = { kind, id: random.pick(ids), context: new Uint8Array(0) }
    return { kind: 'config', ...of, change }
  }
  const append = (): MessageBody => {
    const { index: prevIndex, term: prevTerm, checksum: prevChecksum } = entryId()
    const entries = Array.from({ length: random.below(5) }, (_, at) => entryAt(prevIndex + 1 + at))
    return { type: 'append', prevIndex, prevTerm, prevChecksum, entries, commit: index() }
  }
  const commit = () => {
    const at = index()
    return { commit: at, commitTerm: termAt(at) }
  }
  const bodies: (() => MessageBody)[] = [
    append,
    append,
    append,
    () => {
      const { index: lastIndex, term: lastTerm } = entryId()
      return { type: 'vote', pre: flag(), transfer: flag(), lastIndex, lastTerm, ...commit() }
    },
    () => ({ type: 'voteReply', pre: flag(), granted: true, compared: flag() }),
    () => ({ type: 'voteReply', pre: flag(), granted: false, ...commit() }),
    () => ({ type: 'appendReply', rejected: false, index: index() }),
    () => {
      const { index: hintIndex, term: hintTerm } = entryId()
      return {
        type: 'appendReply',
        rejected: true,
        index: index(),
        hintIndex,
        hintTerm,
        lost: flag(),
      }
    },
    () => ({ type: 'heartbeat', commit: index(), round: near(1), ...held() }),
    () => ({
      type: 'heartbeatReply',
      round: near(1),
      ...held(),
      ...(flag() && { conflict: true }),
    }),
    () => {
      const { index: at, term: of } = entryId()
      const voters = some()
      const configuration = { voters, learners: some().filter((id) => !voters.includes(id)) }
      return { type: 'snapshot', snapshot: { index: at, term: of, configuration } }
    },
    () => ({ type: 'timeoutNow' }),
    () => ({ type: 'transfer', target: random.pick(ids) }),
    () => ({ type: 'readIndex', context: context(), heal: flag() }),
    () => ({ type: 'readIndexReply', context: context(), heal: flag(), index: index() }),
    () => ({ type: 'termNotice' }),
  ]
  const from = random.chance(0.6) ? (to.leader ?? random.pick(ids)) : random.pick(ids)
  return overTheWire({ from, to: to.id, term, ...random.pick(bodies)() })
}

function overTheWire(message: Message): Message | undefined {
  const { header, body = new Uint8Array(0) } = encodeMessage(message)
  try {
    const frame = decodeFrame(header)
    if (frame.kind !== 'message') return undefined
    return messageFrom(frame.message, body, { clusterId: 'sim', ...message })
  } catch (error) {
    if (error instanceof DpsError) return undefined
    throw error
  }
}
