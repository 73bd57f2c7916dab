/** The record of a resumable upload, in the details of the files of its folder. */
import { ObjectDetails, type ResumableUpload } from '../../wire/metadata/buckets.js'

export type { ResumableUpload }

export function encodeUpload(resumable: Partial<ResumableUpload>): Uint8Array {
  return ObjectDetails.encode({ resumable: resumable as ResumableUpload })
}

export function decodeUpload(details: Uint8Array | undefined): ResumableUpload | undefined {
  return details && ObjectDetails.decode(details).resumable
}
