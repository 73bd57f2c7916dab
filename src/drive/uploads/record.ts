/** The record of an upload. It is on disk, so an interrupted upload can continue after a restart. */
import type { CID } from 'multiformats/cid'
import { formatCid, parseCid } from '../../content/index.js'
import type { Attributes, Place } from '../../metadata/index.js'

export interface SavedUpload {
  place: Place
  /** Path of the new file when the upload began. */
  path: string
  /** The name of the party that began it. */
  party: string
  policy: string
  attributes: Attributes
  /** Version that the existing entry must have when the upload ends. */
  expected?: number
  /** Size of the whole file. */
  sizeBytes: number
  /** Number of bytes that are stored, from the beginning of the file. */
  storedBytes: number
  /** A file that consists of the stored bytes. */
  stored?: CID
  expiresMs: number
  /** Protects the stored bytes. */
  leaseId: string
  /** Under a quota: the transaction that counts the upload for it. The upload ends with this transaction. */
  reservation?: number
  /** The new entry, once the upload has ended. */
  put?: { path: string; version: number }
}

export function encodeRecord({ stored, attributes, ...record }: SavedUpload): Uint8Array {
  const mtimeNs = String(attributes.mtimeNs)
  const cid = stored && formatCid(stored)
  return Buffer.from(JSON.stringify({ ...record, cid, attributes: { ...attributes, mtimeNs } }))
}

export function decodeRecord(bytes: Uint8Array): SavedUpload {
  const { cid, attributes, ...record } = JSON.parse(Buffer.from(bytes).toString())
  return {
    ...record,
    attributes: { ...attributes, mtimeNs: BigInt(attributes.mtimeNs) },
    ...(cid !== undefined && { stored: parseCid(cid) }),
  }
}
