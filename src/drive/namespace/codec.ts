/**
 * Encodes and decodes the record of a resumable upload, which is stored in the details of the files
 * in the upload's folder.
 */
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
