/**
 * The current members and their addresses. Every request of a peer checks them, so they are kept in memory.
 *
 * Raft's configuration decides which nodes are members. The node records add names and addresses.
 */

import { DpsError } from '../../base/index.js'
import { type Configuration, type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import type { MemberAddress } from './calls-codec.js'
import { diskMembersOf } from './machines.js'

const PREFIX_CHARS_MIN = 6

export class ClusterMembers {
  readonly #self: string
  #configuration: Configuration = { voters: [], learners: [] }
  #records = new Map<string, NodeRecord>()
  /**
   * Members named by another member, at the join or later. They count until this node's log has caught up.
   */
  #namedByOthers = new Map<string, MemberAddress>()
  #peers = new Set<string>()
  readonly #listeners = new Set<() => void>()

  constructor(self: string) {
    this.#self = self
  }

  /** The members in Raft's configuration, including this node. */
  get configuration(): Configuration {
    return this.#configuration
  }

  get records(): readonly NodeRecord[] {
    return [...this.#records.values()]
  }

  /** Whether the peer is a member. True for this node. The connection must have proven the peer id. */
  isMember(peerId: string): boolean {
    return this.#peers.has(peerId)
  }

  /** Whether the peer was removed. It may then still ask about its membership. */
  wasMember(peerId: string): boolean {
    return this.#records.get(peerId)?.state === 'removed'
  }

  /**
   * Whether this incarnation of a node is certainly no longer a member. False for an incarnation that is
   * newer than this node's records, which may be out of date.
   */
  isGone(id: NodeId): boolean {
    const record = this.#records.get(peerOf(id))
    if (record === undefined) return false
    const incarnation = Number(id.slice(id.lastIndexOf(':') + 1))
    if (record.incarnation !== incarnation) return record.incarnation > incarnation
    return record.state === 'removed'
  }

  /** Whether this incarnation of a node is, or may be, a member. Earlier incarnations of a member are not. */
  mayBeMember(id: NodeId): boolean {
    return this.isMember(peerOf(id)) && !this.isGone(id)
  }

  /** The peer ids of the other members. */
  others(): string[] {
    return [...this.#peers].filter((peerId) => peerId !== this.#self)
  }

  /** The names of the members that have one, by peer id. */
  names(): Map<string, string> {
    const named = this.records.filter(({ peerId, name }) => name !== '' && this.isMember(peerId))
    return new Map(named.map(({ peerId, name }) => [peerId, name]))
  }

  /** The peer ids of a member and, if it is a host, of its disk members. */
  withDisks(peerId: string): string[] {
    return [peerId, ...diskMembersOf(this.records, peerId).map((disk) => disk.peerId)]
  }

  /** Undefined if the peer has no record, or one of another incarnation. */
  recordOf(id: NodeId): NodeRecord | undefined {
    const record = this.#records.get(peerOf(id))
    return record !== undefined && nodeIdOf(record.peerId, record.incarnation) === id
      ? record
      : undefined
  }

  /** The multiaddrs of a member, without its peer id. */
  addressesOf(id: NodeId): readonly string[] {
    const peerId = peerOf(id)
    const record = this.#records.get(peerId)
    const named = this.#namedByOthers.get(peerId)?.addrs ?? []
    return [...new Set([...(record?.addrs ?? []), ...named])]
  }

  /** All members with their addresses. */
  addresses(): MemberAddress[] {
    const { voters, learners } = this.#configuration
    return [...voters, ...learners].map((nodeId) => ({ nodeId, addrs: this.addressesOf(nodeId) }))
  }

  /** All other members that this node knows, including those that only another member has named. */
  known(): MemberAddress[] {
    const ids = new Map(this.addresses().map((member) => [peerOf(member.nodeId), member]))
    for (const [peerId, member] of this.#namedByOthers) {
      if (!ids.has(peerId) && !this.wasMember(peerId)) ids.set(peerId, member)
    }
    ids.delete(this.#self)
    return [...ids.values()]
  }

  setConfiguration(configuration: Configuration): void {
    this.#configuration = configuration
    this.#changed()
  }

  setRecords(records: readonly NodeRecord[]): void {
    this.#records = new Map(records.map((record) => [record.peerId, record]))
    this.#changed()
  }

  /** Sets the members that another member named. An empty list removes them. */
  setNamedByOthers(members: readonly MemberAddress[]): void {
    this.#namedByOthers = new Map(members.map((member) => [peerOf(member.nodeId), member]))
    this.#changed()
  }

  /** Called for a new membership. Deletes everything about the former one. */
  reset(others: readonly MemberAddress[]): void {
    this.#configuration = { voters: [], learners: [] }
    this.#records.clear()
    this.setNamedByOthers(others)
  }

  /** The listener runs after every change. @returns removes the listener */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  #changed(): void {
    const { voters, learners } = this.#configuration
    this.#peers = new Set([this.#self, ...[...voters, ...learners].map(peerOf)])
    for (const peerId of this.#namedByOthers.keys()) {
      if (!this.wasMember(peerId)) this.#peers.add(peerId)
    }
    for (const listener of this.#listeners) listener()
  }

  /**
   * Finds a member by its peer id, by an unambiguous prefix of at least 6 characters, or by its name.
   *
   * @param options.withRemoved also finds former members
   * @throws NOT_FOUND if there is none, INVALID_ARGUMENT if several match
   */
  resolve(text: string, { withRemoved = false } = {}): NodeRecord {
    const candidates = this.records.filter(({ state }) => withRemoved || state !== 'removed')
    const exact = candidates.find(({ peerId }) => peerId === text)
    if (exact !== undefined) return exact
    const long = text.length >= PREFIX_CHARS_MIN
    const matches = candidates.filter(
      ({ peerId, name }) => name === text || (long && peerId.startsWith(text)),
    )
    if (matches.length === 1) return matches[0]!
    if (matches.length > 1) {
      const list = matches.map(({ peerId, name, state }) => {
        const notes = [name, state === 'removed' ? state : ''].filter(Boolean).join(', ')
        return notes === '' ? peerId : `${peerId} (${notes})`
      })
      throw new DpsError(
        'INVALID_ARGUMENT',
        `${text} matches several members: ${list.sort().join(', ')}`,
        {
          hint: 'use a longer part of the peer id',
        },
      )
    }
    throw new DpsError('NOT_FOUND', `no member matches ${JSON.stringify(text)}`, {
      hint: 'list them with: dps-node cluster status',
    })
  }
}
