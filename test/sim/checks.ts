/**
 * The properties that must always hold. The checks examine the cores after every step, the disks
 * when a message is sent, and the answers to clients. Each check has a name and can be switched
 * off, to show what it alone finds.
 */
import { RaftLog } from '../../src/raft/core/log.js'
import { RaftState } from '../../src/raft/core/node-state.js'
import { Raft } from '../../src/raft/core/raft.js'
import {
  type Configuration,
  type ConfigurationEntry,
  changeConfiguration,
  type Entry,
  type Message,
  type NodeId,
} from '../../src/raft/index.js'
import type { CheckName } from './check-names.js'
import type { DurableLog } from './log-store.js'
import { Rollbacks } from './set-backs.js'
import { SimFailure, type World } from './world.js'

/** The last state of a running core that the checks have seen. */
interface Seen {
  state: RaftState
  term: number
  vote: NodeId | undefined
  role: string
  committed: number
  configuration: Configuration
}

interface Known {
  term: number
  previousTerm: number | undefined
  entry: Entry
}

/** The limits that a run configures for its nodes. */
export interface Bounds {
  logBytesMax: number
  uncommittedBytesMax: number
  readsMax: number
  messagesMax: number
}

/** Called with every new state of every core. Used to write traces. */
export type CoreListener = (state: RaftState) => void

export class Checks {
  readonly #world: World
  readonly #off: ReadonlySet<CheckName>
  readonly #bounds: Bounds
  readonly #seen = new Map<NodeId, Seen>()
  readonly #leaders = new Map<number, NodeId>()
  /** The candidate of each vote, by `term voter`. */
  readonly #votes = new Map<string, NodeId>()
  /** By index: all entries that any log ever held there. */
  readonly #entries: Known[][] = []
  /** By index: the term of the committed entry. */
  readonly #committed: number[] = []
  /** By index: the term of the leader that committed the entry. */
  readonly #committedIn: number[] = []
  /** By index: the state after applying the entry. */
  readonly #states = new Map<number, string>()
  /** All committed configuration changes, in order. */
  readonly #changes: ConfigurationEntry[] = []
  readonly #applied = new Map<NodeId, number>()
  /** The disk of each node, including nodes that no longer exist. */
  readonly disks = new Map<NodeId, DurableLog>()
  /** The configuration that every member starts from. */
  boot: Configuration | undefined
  readonly listeners: CoreListener[] = []
  /** Highest index that any leader has committed. */
  highestCommit = 0
  elections = 0
  /** The number of sealed states whose roots were compared, on all nodes. */
  sealed = 0
  /** Includes campaigns that were lost. */
  campaigns = 0
  readonly rollbacks = new Rollbacks(this)
  /** True after something that Raft can't tolerate. Only `no-stop` is checked from then on. */
  isExcused = false

  constructor(world: World, bounds: Bounds, off: ReadonlySet<CheckName> = new Set()) {
    this.#world = world
    this.#bounds = bounds
    this.#off = off
  }

  isOn(check: CheckName): boolean {
    return !this.#off.has(check)
  }

  fail(check: CheckName, message: string): void {
    if (this.isExcused && check !== 'asserts') return
    if (this.isExcused) check = 'no-stop'
    if (this.#off.has(check)) return
    this.#world.log?.(`FAILED ${check}: ${message}`)
    this.#world.fail(new SimFailure(check, message))
  }

  excuse(why: string): void {
    if (!this.isExcused) this.#world.log?.(`only no-stop is checked from now on: ${why}`)
    this.isExcused = true
  }

  must(condition: boolean, check: CheckName, message: () => string): void {
    if (!condition) this.fail(check, message())
  }

  /** Role and term of a core after its last step. */
  roleOf(id: NodeId): { role: string; term: number } | undefined {
    return this.#seen.get(id)
  }

  /** The core that runs under this id. */
  coreOf(id: NodeId): RaftState {
    return this.#seen.get(id)!.state
  }

  /** Called when a process has ended: its core is no longer checked. */
  forget(id: NodeId): void {
    this.#seen.delete(id)
    this.#applied.delete(id)
    this.rollbacks.ended(id)
  }

  /** Called by every core at the end of a step. */
  step(state: RaftState): void {
    const { id, term, vote, role, log } = state
    let seen = this.#seen.get(id)
    if (seen === undefined || seen.state !== state) {
      const { configuration } = state.tracker
      seen = { state, term, vote, role: 'follower', committed: log.committed, configuration }
      this.#seen.set(id, seen)
      this.#onConfiguration(seen, state)
      for (let index = log.first; index <= log.last; index++) this.#examine(log, index, id)
    }
    this.rollbacks.stepped(state)
    if (term !== seen.term || vote !== seen.vote) this.#onTerm(seen, state)
    if (role !== seen.role) {
      if (role === 'leader') this.#onLeader(state)
      if (role === 'preCandidate') this.campaigns++
      seen.role = role
      this.#world.log?.(`${id} ${role} in term ${term}`)
      this.#world.record(1, term, role.length, id.charCodeAt(1))
    }
    if (log.committed !== seen.committed) this.#onCommit(seen, state)
    if (state.tracker.configuration !== seen.configuration) this.#onConfiguration(seen, state)
    this.#bounded(state)
    for (const listener of this.listeners) listener(state)
  }

  #onTerm(seen: Seen, { id, term, vote }: RaftState): void {
    const { term: before } = seen
    this.must(term >= before, 'monotonicity', () => `${id}: term ${term} after ${before}`)
    if (term === before && seen.vote !== undefined) {
      const change = () => `${id} voted for ${seen.vote}, then for ${vote} in term ${term}`
      this.must(vote === seen.vote, 'monotonicity', change)
    }
    seen.term = term
    seen.vote = vote
  }

  #onLeader({ id, term, log }: RaftState): void {
    this.elections++
    if (this.isExcused) return
    const known = this.#leaders.get(term) ?? id
    this.#leaders.set(term, id)
    this.must(known === id, 'election-safety', () => `${known} and ${id} lead term ${term}`)
    for (let index = log.first - 1; index <= this.highestCommit; index++) {
      // A leader of an earlier term need not have it. Such a node may learn of its election late.
      if ((this.#committedIn[index] ?? term) >= term) continue
      const [own, committed] = [log.term(index), this.#committed[index]]
      this.must(own === committed, 'leader-completeness', () => {
        return `${id} leads with ${index} of term ${own}; that of ${committed} is committed`
      })
    }
  }

  #onCommit(seen: Seen, state: RaftState): void {
    const { id, log, role } = state
    const { committed: before } = seen
    if (this.isExcused) return
    const { committed } = log
    this.must(committed >= before, 'monotonicity', () => `${id}: commit ${committed} < ${before}`)
    for (let index = before + 1; index <= committed; index++) {
      const term = log.term(index)
      if (term === undefined) continue
      const known = this.#committed[index]
      if (known === undefined) {
        this.#committed[index] = term
        this.#committedIn[index] = state.term
        const [entry] = log.slice(index, 0, index)
        if (entry?.kind === 'config') this.#changes.push(entry)
      } else {
        this.must(known === term, 'state-machine-safety', () => {
          return `${id} commits ${index} of term ${term}; elsewhere it is of term ${known}`
        })
      }
    }
    seen.committed = committed
    if (role === 'leader' && committed > before) {
      this.#onLeaderCommit(seen, state)
      if (committed > this.highestCommit) this.highestCommit = committed
    }
  }

  #onLeaderCommit(seen: Seen, { id, log, tracker }: RaftState): void {
    const { committed } = log
    const term = log.term(committed)!
    // A change that took effect in this step may have been counted with the previous majority.
    const enough =
      this.#onMajority(tracker.configuration, committed, term) ||
      this.#onMajority(seen.configuration, committed, term)
    this.must(enough, 'durable-majority', () => {
      const holders = [...tracker.configuration.voters].filter((voter) =>
        this.disks.get(voter)?.holds(committed, term),
      )
      const of = tracker.configuration.voters.length
      return `${id} commits ${committed}, which is on ${holders.length} of ${of} disks`
    })
  }

  #onMajority({ voters }: Configuration, index: number, term: number): boolean {
    let held = 0
    for (const voter of voters) {
      const disk = this.disks.get(voter)
      if (disk === undefined) continue
      // A damaged disk counts: it held the entry when it acknowledged it.
      if (disk.corrupt || this.rollbacks.has(voter) || disk.holds(index, term)) held++
    }
    return held > voters.length / 2
  }

  #onConfiguration(seen: Seen, { id, tracker, log }: RaftState): void {
    seen.configuration = tracker.configuration
    const text = JSON.stringify(tracker.configuration)
    this.#world.log?.(`${id} configuration ${text}`)
    if (this.boot === undefined || this.isExcused) return
    // While a snapshot is being installed, the configuration is that of the snapshot.
    const applied = log.installing?.index ?? log.applied
    let expected = this.boot
    for (const { index, change } of this.#changes) {
      if (index <= applied) expected = changeConfiguration(expected, change)
    }
    this.must(JSON.stringify(expected) === text, 'configuration', () => {
      return `${id} counts ${text} at ${applied}, where it is ${JSON.stringify(expected)}`
    })
  }

  #bounded({ id, log, leadership, appends, promises }: RaftState): void {
    const { logBytesMax, uncommittedBytesMax, readsMax, messagesMax } = this.#bounds
    const over = (what: string, value: number, max: number) => {
      if (value > max) this.fail('memory', `${id}: ${what} ${value} of at most ${max}`)
    }
    over('log bytes', log.sizeBytes, logBytesMax)
    over('messages', appends.length + promises.length, messagesMax)
    if (leadership === undefined) return
    over('uncommitted bytes', leadership.uncommittedBytes, uncommittedBytesMax)
    over('reads', leadership.reads.size, readsMax)
  }

  /** Called when entries were added to a log. */
  logged(log: RaftLog, entries: readonly Entry[]): void {
    if (this.isExcused) return
    for (const { index } of entries) if (index >= log.first) this.#examine(log, index, 'a log')
  }

  #examine(log: RaftLog, index: number, where: string): void {
    const term = log.term(index)
    if (term === undefined) return
    const previousTerm = log.term(index - 1)
    this.#entries[index] ??= []
    const variants = this.#entries[index]!
    const known = variants.find((each) => each.term === term)
    const [entry] = log.slice(index, 0, index)
    if (entry === undefined) return
    if (known === undefined) variants.push({ term, previousTerm, entry })
    else {
      known.previousTerm ??= previousTerm
      const same =
        (known.entry === entry || sameEntry(known.entry, entry)) &&
        (previousTerm === undefined || known.previousTerm === previousTerm)
      this.must(same, 'log-matching', () => `${where}: two entries at ${index} in term ${term}`)
    }
  }

  /** Called when a message is sent. */
  sending(message: Message): void {
    const { from, term, type } = message
    const disk = this.disks.get(from)
    if (disk === undefined) return
    this.rollbacks.sending(message)
    const { hardState } = disk
    const tells = (what: string) => `${from} tells ${message.to} ${what}`
    // A pre-vote carries a term that no node has entered yet.
    const pre = (type === 'vote' || type === 'voteReply') && message.pre
    if (!pre) {
      const known = hardState.term >= term
      const text = () => tells(`of term ${term}; its disk knows ${hardState.term}`)
      this.must(known, 'durable-promise', text)
    }
    if (type === 'vote' && !pre) this.#voted(from, term, from)
    if (type === 'voteReply' && !pre && message.granted) {
      this.#voted(from, term, message.to)
      const kept = hardState.term > term || hardState.vote === message.to
      this.must(kept, 'durable-promise', () => tells(`of a vote that its disk doesn't know`))
    }
    // An acknowledgement of an earlier term has no effect any more.
    if (type === 'appendReply' && !message.rejected && term >= hardState.term) {
      const held = disk.last >= message.index
      const text = () => tells(`of ${message.index}; its disk ends at ${disk.last}`)
      this.must(held, 'durable-promise', text)
    }
  }

  #voted(voter: NodeId, term: number, candidate: NodeId): void {
    const key = `${term} ${voter}`
    const known = this.#votes.get(key) ?? candidate
    this.#votes.set(key, candidate)
    const text = () => `${voter} votes for ${known} and ${candidate} in term ${term}`
    this.must(known === candidate, 'one-vote', text)
  }

  /** Whether a node's disk holds everything that is committed. */
  isComplete(id: NodeId): boolean {
    const term = this.#committed[this.highestCommit]
    return term === undefined || this.disks.get(id)!.holds(this.highestCommit, term)
  }

  /** Called when a state machine was opened with everything up to this index applied. */
  opened(id: NodeId, applied: number): void {
    this.#applied.set(id, applied)
  }

  /** Called when entries are passed to a state machine. */
  applying(id: NodeId, entries: readonly Entry[]): void {
    for (const { index, term } of entries) {
      const before = this.#applied.get(id) ?? 0
      this.must(index === before + 1, 'apply-order', () => `${id} applies ${index} after ${before}`)
      const committed = this.#committed[index]
      this.must(committed === term, 'apply-order', () => {
        return `${id} applies ${index} of term ${term}; committed is that of ${committed}`
      })
      this.#applied.set(id, index)
    }
  }

  /**
   * Compares the results, or a digest of the state, at an index. They must be equal on all nodes.
   */
  reached(id: NodeId, index: number, what: string, digest: string): void {
    // All kinds of digests share one table.
    const key = index * 4 + what.length
    const known = this.#states.get(key)
    if (known === undefined) this.#states.set(key, digest)
    else if (known !== digest) {
      const text = `${id}: another ${what} after ${index}: ${digest}, elsewhere ${known}`
      this.fail('state-machine-safety', text)
    }
  }

  /** Called when a read was served. `floor` was the commit index when it was requested. */
  served(id: NodeId, index: number, floor: number): void {
    this.must(index >= floor, 'read-index', () => `${id} reads at ${index}; ${floor} was committed`)
  }
}

function sameEntry(a: Entry, b: Entry): boolean {
  if (a.kind !== b.kind) return false
  if (a.kind === 'command') return Buffer.compare(a.data, (b as typeof a).data) === 0
  if (a.kind === 'noop') return true
  const [one, other] = [a.change, (b as typeof a).change]
  return one.kind === other.kind && one.id === other.id
}

/** The checks that the cores report to. Only one run at a time in a process. */
let watching: Checks | undefined

/** Makes all cores report to these checks. */
export function watch(checks: Checks | undefined): void {
  watching = checks
}

// Every operation of a core ends with this method, so the simulator's checks run there too.
const ownCheck = RaftState.prototype.check
RaftState.prototype.check = function (this: RaftState) {
  ownCheck.call(this)
  watching?.step(this)
}
const ownStep = Raft.prototype.step
Raft.prototype.step = function (this: Raft, message) {
  watching?.rollbacks.receiving(message)
  return ownStep.call(this, message)
}
const ownSend = RaftState.prototype.send
RaftState.prototype.send = function (this: RaftState, to, body, term) {
  watching?.rollbacks.deciding(this, body)
  ownSend.call(this, to, body, term)
}
const ownAppend = RaftLog.prototype.append
RaftLog.prototype.append = function (this: RaftLog, entries) {
  ownAppend.call(this, entries)
  watching?.logged(this, entries)
}
const ownAccept = RaftLog.prototype.accept
RaftLog.prototype.accept = function (this: RaftLog, prevIndex, prevTerm, entries) {
  const last = ownAccept.call(this, prevIndex, prevTerm, entries)
  if (last !== undefined) watching?.logged(this, entries)
  return last
}
