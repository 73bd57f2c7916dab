/**
 * Follows the members whose disk was set back, and decides whether Raft can still keep its
 * promises.
 *
 * It can as long as such a member takes no part in an election, and follows no outdated leader,
 * before a leader has shown it the loss or it has everything again.
 */
import type { RaftState } from '../../src/raft/core/node-state.js'
import type { MessageBody } from '../../src/raft/core/types.js'
import type { Message, NodeId } from '../../src/raft/index.js'
import type { Checks } from './checks.js'
import type { DurableLog } from './log-store.js'

interface SetBack {
  /** The logs that the member had before each rollback. */
  former: DurableLog[]
  isShown: boolean
}

export class Rollbacks {
  readonly #checks: Checks
  readonly #members = new Map<NodeId, SetBack>()
  readonly #ever = new Set<NodeId>()
  /** The number of times that a leader has shown a loss while all checks were on. */
  shown = 0

  constructor(checks: Checks) {
    this.#checks = checks
  }

  /** Called before the disk is replaced by an older one. */
  add(id: NodeId): void {
    const former = [...(this.#of(id)?.former ?? []), this.#checks.disks.get(id)!.copy()]
    this.#ever.add(id)
    this.#members.set(id, { former, isShown: false })
  }

  /** Whether this member is still missing something that it had before a rollback. */
  has(id: NodeId): boolean {
    return this.#of(id) !== undefined
  }

  #of(id: NodeId): SetBack | undefined {
    const found = this.#members.get(id)
    if (found === undefined) return undefined
    const disk = this.#checks.disks.get(id)!
    if (found.former.some((former) => !covers(disk, former))) return found
    this.#members.delete(id)
    return undefined
  }

  /** Called when a process has ended. Only the mark on its disk outlives it. */
  ended(id: NodeId): void {
    const found = this.#of(id)
    if (found !== undefined && !this.#checks.disks.get(id)!.corrupt) found.isShown = false
  }

  /** Called before a core handles a message. */
  receiving(message: Message): void {
    const found = message.type === 'heartbeat' ? this.#of(message.to) : undefined
    if (found === undefined || found.isShown || message.type !== 'heartbeat') return
    const { term, log } = this.#checks.coreOf(message.to)
    if (message.term < Math.max(term, termOf(found))) return
    found.isShown = (message.held?.index ?? 0) > log.last
    if (found.isShown && !this.#checks.isExcused) this.shown++
  }

  /** Called after each step of a core. */
  stepped({ id, role, rollbacks, diverged }: RaftState): void {
    if (!this.#checks.isExcused) {
      this.#checks.must(!diverged, 'asserts', () => `${id} has fenced itself for no reason`)
      const hasReason = rollbacks === 0 || this.#ever.has(id)
      this.#checks.must(hasReason, 'asserts', () => `${id} believes wrongly that it was set back`)
    }
    if (role !== 'candidate' && role !== 'leader') return
    if (this.#of(id)?.isShown === false) this.#checks.excuse(`${id} is a ${role} unnoticed`)
  }

  sending(message: Message): void {
    const { from, type, term } = message
    const found = this.#of(from)
    if (found === undefined) return
    const isReply = type === 'appendReply' || type === 'heartbeatReply'
    if (isReply && term < termOf(found)) this.#checks.excuse(`${from} follows an outdated leader`)
    // After `deciding`, such a vote can only be from the time before the loss was shown.
    const vote = voteIn(message)
    if (vote === 'compared' || (vote !== undefined && !found.isShown)) {
      this.#checks.excuse(`${from} votes unnoticed`)
    }
  }

  /** Called when a core makes a message, which it may send much later. */
  deciding({ id, term, log }: RaftState, message: MessageBody): void {
    if (voteIn(message) !== undefined && this.#of(id)?.isShown === false) {
      this.#checks.excuse(`${id} votes unnoticed`)
    }
    if (voteIn(message) !== 'compared' || this.#of(id)?.isShown !== true) return
    // The log in memory counts, because the vote waits until the disk has its entries too.
    const hasAll = this.#of(id)!.former.every(
      ({ last, lastTerm }) =>
        log.lastTerm > lastTerm || (log.lastTerm === lastTerm && log.last >= last),
    )
    this.#checks.must(hasAll, 'set-back', () => `${id} votes in term ${term} with its old log`)
  }
}

function voteIn(message: MessageBody): 'compared' | 'uncompared' | undefined {
  if (message.type === 'vote') return message.pre ? undefined : 'compared'
  if (message.type !== 'voteReply' || message.pre || !message.granted) return undefined
  return message.compared ? 'compared' : 'uncompared'
}

function termOf({ former }: SetBack): number {
  return Math.max(...former.map(({ hardState }) => hardState.term))
}

/** Whether a disk keeps every promise that an earlier one made. */
function covers(disk: DurableLog, former: DurableLog): boolean {
  const { term, vote } = former.hardState
  const now = disk.hardState
  const hasVote =
    now.term > term || (now.term === term && (now.vote === vote || disk.lastTerm === term))
  const hasEntries = disk.holds(former.last, former.lastTerm) || disk.lastTerm > former.lastTerm
  // A damaged log had lost entries itself. A later leader's entries come after all of them.
  const hasLost = !former.corrupt || disk.corrupt || disk.lastTerm > term
  return hasVote && (former.last === 0 || hasEntries) && hasLost
}
