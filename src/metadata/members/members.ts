/**
 * The current members and their addresses. They are kept in memory because every request from a
 * peer is checked against them.
 *
 * The Raft configuration determines which nodes are members, and the node records add their names
 * and addresses.
 */

import { DpsError } from '../../base/index.js'
import { type Configuration, type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import type { MemberAddress } from './calls-codec.js'
import { diskMembersOf } from './machines.js'

const PREFIX_CHARS_MIN = 6

/**
 * In-memory list of the cluster's members, built from the Raft configuration and the node records.
 */
export class ClusterMembers {
  readonly #self: string
  #configuration: Configuration = { voters: [], learners: [] }
  #records = new Map<string, NodeRecord>()
  /**
   * Members that another member has reported to this node, during or after the join. They count as
   * members until this node's log has caught up.
   */
  #namedByOthers = new Map<string, MemberAddress>()
  #peers = new Set<string>()
  readonly #listeners = new Set<() => void>()

  constructor(self: string) {
    this.#self = self
  }

  /** The voters and learners in the Raft configuration, including this node. */
  get configuration(): Configuration {
    return this.#configuration
  }

  /** All node records, including those of removed members. */
  get records(): readonly NodeRecord[] {
    return [...this.#records.values()]
  }

  /**
   * Checks whether a peer is a member. Always true for this node. The peer id must have been
   * authenticated by the connection.
   */
  isMember(peerId: string): boolean {
    return this.#peers.has(peerId)
  }

  /**
   * Checks whether a peer is a former member that was removed. Such a peer may still ask about its
   * membership.
   */
  wasMember(peerId: string): boolean {
    return this.#records.get(peerId)?.state === 'removed'
  }

  /**
   * Checks whether this incarnation of a node is definitely no longer a member. It returns false
   * for an incarnation that is newer than the local records, because those may be out of date.
   */
  isGone(id: NodeId): boolean {
    const record = this.#records.get(peerOf(id))
    if (record === undefined) return false
    const incarnation = Number(id.slice(id.lastIndexOf(':') + 1))
    if (record.incarnation !== incarnation) return record.incarnation > incarnation
    return record.state === 'removed'
  }

  /**
   * Checks whether this incarnation of a node may be a member. It returns false for earlier
   * incarnations of a member.
   */
  mayBeMember(id: NodeId): boolean {
    return this.isMember(peerOf(id)) && !this.isGone(id)
  }

  /** Returns the peer ids of the other members. */
  others(): string[] {
    return [...this.#peers].filter((peerId) => peerId !== this.#self)
  }

  /** Returns the names of all members that have one, keyed by peer id. */
  names(): Map<string, string> {
    const named = this.records.filter(({ peerId, name }) => name !== '' && this.isMember(peerId))
    return new Map(named.map(({ peerId, name }) => [peerId, name]))
  }

  /** Returns the peer id of a member. If it is a host, the peer ids of its disk members follow. */
  withDisks(peerId: string): string[] {
    return [peerId, ...diskMembersOf(this.records, peerId).map((disk) => disk.peerId)]
  }

  /**
   * Returns the record for a Raft id, or undefined if the peer has no record or its record is for a
   * different incarnation.
   */
  recordOf(id: NodeId): NodeRecord | undefined {
    const record = this.#records.get(peerOf(id))
    return record !== undefined && nodeIdOf(record.peerId, record.incarnation) === id
      ? record
      : undefined
  }

  /** Returns the multiaddrs of a member, without its peer id. */
  addressesOf(id: NodeId): readonly string[] {
    const peerId = peerOf(id)
    const record = this.#records.get(peerId)
    const named = this.#namedByOthers.get(peerId)?.addrs ?? []
    return [...new Set([...(record?.addrs ?? []), ...named])]
  }

  /** Returns all members of the Raft configuration with their addresses. */
  addresses(): MemberAddress[] {
    const { voters, learners } = this.#configuration
    return [...voters, ...learners].map((nodeId) => ({ nodeId, addrs: this.addressesOf(nodeId) }))
  }

  /**
   * Returns all other members that this node knows of, including members that it has only learned
   * about from another member.
   */
  known(): MemberAddress[] {
    const ids = new Map(this.addresses().map((member) => [peerOf(member.nodeId), member]))
    for (const [peerId, member] of this.#namedByOthers) {
      if (!ids.has(peerId) && !this.wasMember(peerId)) ids.set(peerId, member)
    }
    ids.delete(this.#self)
    return [...ids.values()]
  }

  /** Replaces the Raft configuration and notifies the listeners. */
  setConfiguration(configuration: Configuration): void {
    this.#configuration = configuration
    this.#changed()
  }

  /** Replaces all node records and notifies the listeners. */
  setRecords(records: readonly NodeRecord[]): void {
    this.#records = new Map(records.map((record) => [record.peerId, record]))
    this.#changed()
  }

  /**
   * Replaces the list of members that this node learned about from another member. An empty list
   * clears it.
   */
  setLearnedMembers(members: readonly MemberAddress[]): void {
    this.#namedByOthers = new Map(members.map((member) => [peerOf(member.nodeId), member]))
    this.#changed()
  }

  /**
   * Forgets the previous cluster's members and starts over with `others`. Call this when the node
   * switches to a new membership.
   */
  reset(others: readonly MemberAddress[]): void {
    this.#configuration = { voters: [], learners: [] }
    this.#records.clear()
    this.setLearnedMembers(others)
  }

  /**
   * Registers a listener that is called after every change to the members.
   *
   * @returns a function that removes the listener
   */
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
   * Finds a member by its name, its peer id, or an unambiguous prefix of that id with at least 6
   * characters.
   *
   * @param options.withRemoved if true, former members are found too
   * @throws NOT_FOUND if no member matches
   * @throws INVALID_ARGUMENT if several members match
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
          hint: 'use a longer prefix of the peer id',
        },
      )
    }
    throw new DpsError('NOT_FOUND', `no member matches ${JSON.stringify(text)}`, {
      hint: 'list the members with: dps-node cluster status',
    })
  }
}
