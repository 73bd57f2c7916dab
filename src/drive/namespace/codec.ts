/**
 * Encodes and decodes the record of a resumable upload, which is stored in the details of the files
 * in the upload's folder.
 */
import type { CID } from 'multiformats/cid'
import { cidOfBytes } from '../../content/index.js'
import { ObjectDetails, type ResumableUpload } from '../../wire/metadata/buckets.js'

export type { ResumableUpload }

/** Serializes a resumable upload's record for storage in the details of a file entry. */
export function encodeUpload(resumable: Partial<ResumableUpload>): Uint8Array {
  return ObjectDetails.encode({ resumable: resumable as ResumableUpload })
}

/**
 * Extracts a resumable upload's record from the details of a file entry. Returns undefined if there
 * is none.
 */
export function decodeUpload(details: Uint8Array | undefined): ResumableUpload | undefined {
  return details && ObjectDetails.decode(details).resumable
}

/**
 * Returns a receipt: the ID of a finished upload that contains its own result, so that the cluster
 * stores nothing about it. A receipt needs no signature, because it grants nothing and is only read
 * back to whoever presents it.
 */
export function encodeReceipt(record: Partial<ResumableUpload>, expires: Date): string {
  return `${expires.getTime()}.${Buffer.from(encodeUpload(record)).toString('base64url')}`
}

/** Reverses {@link encodeReceipt}. Returns undefined for any other ID. */
export function decodeReceipt(
  id: string,
): { record: ResumableUpload; cid: CID; expires: Date } | undefined {
  const [, expiresAtMs, text] = /^(\d{1,15})\.([\w-]+)$/.exec(id) ?? []
  if (text === undefined) return undefined
  try {
    const record = decodeUpload(Buffer.from(text, 'base64url'))
    return (
      record && { record, cid: cidOfBytes(record.fileId), expires: new Date(Number(expiresAtMs)) }
    )
  } catch {
    return undefined
  }
}
