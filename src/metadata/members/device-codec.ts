/** Converts the messages with which members tell each other about devices, see `protos/dps/device/v1`. */
import { decodeMessage } from '../../base/index.js'
import { ContactsReply, ContactsRequest, DeviceContact } from '../../wire/device/device.js'
import type { PairStatus } from '../../wire/state/types.js'

export const CONTACT_IDS_MAX = 1000
/** A reply must fit into the payload of a call. */
const REPLY_BYTES_MAX = 48 * 1024

/** What was last heard from a device. Times are those of the cluster's clock; 0 means never. */
export interface LastContact {
  id: string
  contactAtMs: number
  reportAtMs: number
  isOnline: boolean
  pairs: PairStatus[]
  /** Of its dps-node. Empty if it is not known. */
  version: string
}

export function encodeContactsRequest(ids: string[]): Uint8Array {
  return ContactsRequest.encode({ ids })
}

/** @throws INVALID_ARGUMENT */
export function decodeContactsRequest(bytes: Uint8Array): string[] {
  const limits = { ids: CONTACT_IDS_MAX }
  return decodeMessage('request for devices', () => ContactsRequest.decode(bytes, { limits })).ids
}

/** Encodes as many as fit. @param asked one item for each id of the request */
export function encodeContacts(asked: readonly (LastContact | undefined)[]): Uint8Array {
  const contacts: LastContact[] = []
  let bytes = 0
  let answered = 0
  for (const contact of asked) {
    if (contact !== undefined) {
      bytes += DeviceContact.encode(contact).byteLength + 4
      if (bytes > REPLY_BYTES_MAX) break
      contacts.push(contact)
    }
    answered++
  }
  return ContactsReply.encode({ contacts, answered })
}

/** @throws INVALID_ARGUMENT */
export function decodeContacts(bytes: Uint8Array): { contacts: LastContact[]; answered: number } {
  return decodeMessage('answer about devices', () => ContactsReply.decode(bytes))
}
