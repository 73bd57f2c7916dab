/**
 * The last contact and report of each device. They are kept in memory, because writing each would keep the disks of an
 * idle cluster awake; {@link DeviceNotes} saves the little that must last. A device talks to one member, so a list asks
 * all of them.
 */
import type { AbortOptions, Clock } from '../../base/index.js'
import { REPORT_EVERY_MS } from '../../contract/index.js'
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
  /** Undefined without a network. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  notes: Pick<DeviceNotes, 'heard' | 'recordOf'>
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

/** A member that takes longer is left out. */
const TIMEOUT_MS = 1_500
/** A device that has missed three reports is offline, also if its connection is still open. */
const ONLINE_MS = 3 * REPORT_EVERY_MS

interface Known extends Omit<LastContact, 'id' | 'isOnline'> {
  /** Connections of the device to this node. */
  connections: number
  /** Monotonic time of its last report to this node, while it has been connected since. */
  reportedHereMs?: number | undefined
}

export class DeviceContacts {
  readonly #components: DeviceContactsComponents
  readonly #known = new Map<string, Known>()

  constructor(components: DeviceContactsComponents) {
    this.#components = components
  }

  /** Records a contact with a device. Cheap. */
  heard(id: string): void {
    this.#entry(id).contactAtMs = Math.round(this.#components.clock.now())
    this.#components.notes.heard(id)
  }

  /** Records that a device has connected. @returns a function to call once, when the connection has ended */
  connected(id: string): () => void {
    this.heard(id)
    const known = this.#entry(id)
    known.connections++
    return () => {
      if (--known.connections === 0) known.reportedHereMs = undefined
    }
  }

  /** Records the state of the pairs that a device has just reported. @param version of its dps-node */
  reported(id: string, pairs: PairStatus[], version = ''): void {
    const { clock } = this.#components
    const atMs = Math.round(clock.now())
    const report = { contactAtMs: atMs, reportAtMs: atMs, reportedHereMs: clock.monotonicMs() }
    Object.assign(this.#entry(id), report, { pairs, version })
    this.#components.notes.heard(id, pairs, version)
  }

  /** Forgets the devices that were removed. */
  keepOnly(exists: (id: string) => boolean): void {
    for (const id of this.#known.keys()) if (!exists(id)) this.#known.delete(id)
  }

  /** Returns the last contact that any member has had with each device, by id. Skips members that don't answer. */
  async list(ids: string[], options: AbortOptions = {}): Promise<Map<string, LastContact>> {
    const others = this.#components.members.others()
    const heard = (await Promise.all(others.map((peer) => this.#ask(peer, ids, options)))).flat()
    options.signal?.throwIfAborted()
    // Kept here too, so that it outlives a restart of the member that has heard it.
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

  /** Answers another member. */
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

  /** Fills in what the members have forgotten by a restart. */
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
