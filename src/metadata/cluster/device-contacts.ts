/**
 * Tracks the last contact with each device and its last report. They are kept in memory, because
 * writing every contact would keep the disks of an idle cluster awake; {@link DeviceNotes} persists
 * the few details that must survive a restart. A device talks to only one member, so listing the
 * contacts queries all members.
 */

import { REPORT_EVERY_MS } from '../../api-protocol/index.js'
import type { AbortOptions, Clock } from '../../base/index.js'
import { CLUSTER_METHOD, type ClusterCall, type ClusterNetwork } from '../client/index.js'
import {
  type ClusterMembers,
  CONTACT_IDS_MAX,
  decodeContacts,
  decodeContactsRequest,
  encodeContacts,
  encodeContactsRequest,
  type LastContact,
} from '../members/index.js'
import type { PairStatus } from '../users/index.js'
import type { DeviceNotes } from './device-notes.js'

export interface DeviceContactsComponents {
  members: Pick<ClusterMembers, 'others'>
  /** The network, or undefined if this node has none. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  notes: Pick<DeviceNotes, 'heard' | 'recordOf'>
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

/** Timeout for querying a member. A member that takes longer is left out of the result. */
const TIMEOUT_MS = 1_500
/**
 * A device counts as offline if it has not reported for this long (three report intervals), even if
 * its connection is still open.
 */
const ONLINE_MS = 3 * REPORT_EVERY_MS

interface Known extends Omit<LastContact, 'id' | 'isOnline'> {
  /** Number of open connections from the device to this node. */
  connections: number
  /**
   * Monotonic time of the device's last report to this node. It is cleared when the device
   * disconnects.
   */
  reportedHereMs?: number | undefined
}

/**
 * In-memory table of the last contact with each device, which can be merged with the tables of the
 * other members.
 */
export class DeviceContacts {
  readonly #components: DeviceContactsComponents
  readonly #known = new Map<string, Known>()

  constructor(components: DeviceContactsComponents) {
    this.#components = components
  }

  /** Records a contact with a device. It is cheap, because it only updates memory. */
  recordContact(id: string): void {
    this.#entry(id).contactAtMs = Math.round(this.#components.clock.now())
    this.#components.notes.heard(id)
  }

  /**
   * Records that a device has connected.
   *
   * @returns a function to call exactly once when the connection closes
   */
  connected(id: string): () => void {
    this.recordContact(id)
    const known = this.#entry(id)
    known.connections++
    return () => {
      if (--known.connections === 0) known.reportedHereMs = undefined
    }
  }

  /**
   * Records the sync pair statuses that a device has just reported.
   *
   * @param version the version of dps-node on the device
   */
  reported(id: string, pairs: PairStatus[], version = ''): void {
    const { clock } = this.#components
    const atMs = Math.round(clock.now())
    const report = { contactAtMs: atMs, reportAtMs: atMs, reportedHereMs: clock.monotonicMs() }
    Object.assign(this.#entry(id), report, { pairs, version })
    this.#components.notes.heard(id, pairs, version)
  }

  /** Drops the entries of devices that no longer exist. */
  keepOnly(exists: (id: string) => boolean): void {
    for (const id of this.#known.keys()) if (!exists(id)) this.#known.delete(id)
  }

  /**
   * Returns the last contact that any member has had with each device, keyed by device id. Members
   * that don't respond are skipped.
   */
  async list(ids: string[], options: AbortOptions = {}): Promise<Map<string, LastContact>> {
    const others = this.#components.members.others()
    const heard = (await Promise.all(others.map((peer) => this.#ask(peer, ids, options)))).flat()
    options.signal?.throwIfAborted()
    // Cache the contacts here too, so that they survive a restart of the member that recorded them.
    for (const { id, contactAtMs, reportAtMs, pairs, version } of heard) {
      const known = this.#entry(id)
      known.contactAtMs = Math.max(known.contactAtMs, contactAtMs)
      if (reportAtMs > known.reportAtMs) Object.assign(known, { reportAtMs, pairs, version })
    }
    const online = new Set(heard.filter(({ isOnline }) => isOnline).map(({ id }) => id))
    const contacts = ids.flatMap((id) => this.#withRecord(id) ?? [])
    return new Map(
      contacts.map((one) => [one.id, { ...one, isOnline: one.isOnline || online.has(one.id) }]),
    )
  }

  /** Handles another member's request for this node's last contact with the given devices. */
  async receive({ payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const ids = decodeContactsRequest(payload)
    return { payload: encodeContacts(ids.map((id) => this.#contactOf(id))) }
  }

  async #ask(peerId: string, ids: string[], { signal }: AbortOptions): Promise<LastContact[]> {
    const { network } = this.#components
    const options = { timeoutMs: TIMEOUT_MS, ...(signal && { signal }) }
    const found: LastContact[] = []
    for (let at = 0; at < ids.length && network !== undefined; ) {
      const request = encodeContactsRequest(ids.slice(at, at + CONTACT_IDS_MAX))
      const reply = await network
        .call(peerId, CLUSTER_METHOD.devices, request, options)
        .then(decodeContacts)
        .catch(() => undefined)
      if (reply === undefined || reply.answered === 0) break
      found.push(...reply.contacts)
      at += reply.answered
    }
    return found
  }

  /**
   * Returns a device's last contact, using its saved record to fill in whatever the members lost
   * when they restarted.
   */
  #withRecord(id: string): LastContact | undefined {
    const [contact, record] = [this.#contactOf(id), this.#components.notes.recordOf(id)]
    if (record === undefined) return contact
    const { contactAtMs = 0, reportAtMs = 0, isOnline = false } = contact ?? {}
    const pairs = reportAtMs > 0 ? contact!.pairs : [...record.pairs]
    return {
      id,
      contactAtMs: Math.max(contactAtMs, record.contactAtMs),
      reportAtMs,
      isOnline,
      pairs,
      version: contact?.version || (record.programVersion ?? ''),
    }
  }

  #contactOf(id: string): LastContact | undefined {
    const known = this.#known.get(id)
    if (known === undefined) return undefined
    const { contactAtMs, reportAtMs, pairs, reportedHereMs = Number.NEGATIVE_INFINITY } = known
    const isOnline = this.#components.clock.monotonicMs() - reportedHereMs < ONLINE_MS
    return { id, contactAtMs, reportAtMs, pairs, isOnline, version: known.version }
  }

  #entry(id: string): Known {
    const known = this.#known.get(id) ?? {
      contactAtMs: 0,
      reportAtMs: 0,
      pairs: [],
      version: '',
      connections: 0,
    }
    this.#known.set(id, known)
    return known
  }
}
