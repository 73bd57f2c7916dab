/**
 * Encodes and decodes the messages in which members exchange device contacts. See
 * `protos/dps/device/v1`.
 */
import { decodeMessage } from '../../base/index.js'
import { ContactsReply, ContactsRequest, DeviceContact } from '../../wire/device/device.js'
import type { PairStatus } from '../../wire/state/types.js'

export const CONTACT_IDS_MAX = 1000
/** Maximum size of a response, in bytes, so that it fits into the payload of a call. */
const REPLY_BYTES_MAX = 48 * 1024

/**
 * The last contact with a device and its last report. Timestamps are in cluster time, and 0 means
 * never.
 */
export interface LastContact {
  id: string
  contactAtMs: number
  reportAtMs: number
  isOnline: boolean
  pairs: PairStatus[]
  /** Version of dps-node on the device, or an empty string if it is unknown. */
  version: string
}

/**
 * Encodes a request for the last contacts with the given devices. It may contain at most
 * `CONTACT_IDS_MAX` ids.
 */
export function encodeContactsRequest(ids: string[]): Uint8Array {
  return ContactsRequest.encode({ ids })
}

/**
 * Decodes a request for device contacts and returns the device ids.
 *
 * @throws INVALID_ARGUMENT if the request is malformed or has too many ids
 */
export function decodeContactsRequest(bytes: Uint8Array): string[] {
  const limits = { ids: CONTACT_IDS_MAX }
  return decodeMessage('request for devices', () => ContactsRequest.decode(bytes, { limits })).ids
}

/**
 * Encodes a response with as many of the contacts as fit, and the number of requested ids that it
 * covers.
 *
 * @param asked one item for each id in the request
 */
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

/**
 * Decodes a response with device contacts. `answered` is the number of requested ids that it
 * covers.
 *
 * @throws INVALID_ARGUMENT if the response is malformed
 */
export function decodeContacts(bytes: Uint8Array): { contacts: LastContact[]; answered: number } {
  return decodeMessage('device contacts response', () => ContactsReply.decode(bytes))
}
