/** Encodes the details that S3 keeps about a file. They are stored in the file's entry. See `protos/dps/metadata/v1/buckets.proto`. */
import { decodeMessage } from '../../base/index.js'
import {
  ObjectDetails as ObjectDetailsWire,
  ObjectSummary as ObjectSummaryWire,
} from '../../wire/metadata/buckets.js'

/** What S3 knows about an object besides its bytes. Stored in the entry of its file. */
export interface ObjectDetails {
  /**
   * The entity tag, without quotes. For example the MD5 in hex, or `<hex>-<number of parts>` for a multipart upload.
   */
  etag: string
  /** The headers with which the object is sent, for example `content-type`. */
  headers: ReadonlyMap<string, string>
  /** The metadata of the user, without `x-amz-meta-`. */
  metadata: ReadonlyMap<string, string>
  tags: ReadonlyMap<string, string>
  /**
   * `algorithm` is in lower case, like `crc32c`, and the values are in base64. `isComposite`: `value` is a checksum of
   * the checksums of the parts. `parts` has the checksum of each part, unless there are too many.
   */
  checksum?:
    | { algorithm: string; value: string; isComposite: boolean; parts?: readonly string[] }
    | undefined
  /** Only a label. Undefined: `STANDARD`. */
  storageClass?: string | undefined
  /** Set for the ACL `public-read`. `PublicRights` says whether it still counts. */
  publicMark?: string | undefined
  /**
   * S3 Object Lock. `mode` is `GOVERNANCE` or `COMPLIANCE`. The retention lasts until `untilMs` (since the epoch), or
   * for `days` after the object was stored. `hasHold` is the legal hold.
   */
  lock?: { mode?: string; untilMs?: number; days?: number; hasHold?: boolean } | undefined
  /** Only after a multipart upload: the sizes of the parts in bytes, run-length encoded as `[size, count, …]`. */
  partSizes?: readonly number[]
  /** Set for an unfinished upload: the object that it will be. */
  upload?: { bucket: string; key: string }
  /** The finished upload that made the object. */
  uploadId?: string
}

/** What lists show of an object. */
export type ObjectSummary = Pick<ObjectDetails, 'etag' | 'checksum' | 'storageClass'>

/** Much faster than {@link decodeDetails}. */
export function decodeSummary(bytes: Uint8Array): ObjectSummary {
  const wire = decodeMessage('details of an object', () => ObjectSummaryWire.decode(bytes))
  const { etag, checksumAlgorithm: algorithm, checksum: value, isComposite, storageClass } = wire
  const summary: ObjectSummary = { etag }
  if (algorithm !== '') summary.checksum = { algorithm, value, isComposite }
  if (storageClass !== '') summary.storageClass = storageClass
  return summary
}

export function encodeDetails(details: ObjectDetails): Uint8Array {
  const { etag, headers, metadata, tags, checksum, partSizes = [], upload, uploadId = '' } = details
  const { mode: lockMode = '', untilMs = 0, days = 0, hasHold } = details.lock ?? {}
  return ObjectDetailsWire.encode({
    etag,
    headers: new Map(headers),
    metadata: new Map(metadata),
    tags: new Map(tags),
    checksumAlgorithm: checksum?.algorithm ?? '',
    checksum: checksum?.value ?? '',
    isComposite: checksum?.isComposite ?? false,
    partSizes: [...partSizes],
    partChecksums: checksum?.parts?.map((each) => Buffer.from(each, 'base64')) ?? [],
    storageClass: details.storageClass ?? '',
    publicMark: details.publicMark ?? '',
    uploadBucket: upload?.bucket ?? '',
    uploadKey: upload?.key ?? '',
    uploadId,
    lockMode,
    retainUntilMs: untilMs,
    retainDays: days,
    ...(hasHold !== undefined && { legalHold: hasHold }),
  })
}

export function decodeDetails(bytes: Uint8Array): ObjectDetails {
  const wire = decodeMessage('details of an object', () => ObjectDetailsWire.decode(bytes))
  const { etag, headers, metadata, tags, checksumAlgorithm, partSizes, isComposite } = wire
  const { lockMode: mode, retainUntilMs: untilMs, retainDays: days, legalHold: hasHold } = wire
  const lock = { ...(mode !== '' && { mode, untilMs, days }), hasHold: hasHold ?? false }
  const checksum = { algorithm: checksumAlgorithm, value: wire.checksum, isComposite }
  const parts = wire.partChecksums.map((each) => Buffer.from(each).toString('base64'))
  return {
    etag,
    headers,
    metadata,
    tags,
    ...(checksumAlgorithm !== '' && {
      checksum: parts.length > 0 ? { ...checksum, parts } : checksum,
    }),
    ...(wire.storageClass !== '' && { storageClass: wire.storageClass }),
    ...(wire.publicMark !== '' && { publicMark: wire.publicMark }),
    ...((mode !== '' || hasHold !== undefined) && { lock }),
    ...(partSizes.length > 0 && { partSizes }),
    ...(wire.uploadBucket !== '' && {
      upload: { bucket: wire.uploadBucket, key: wire.uploadKey },
    }),
    ...(wire.uploadId !== '' && { uploadId: wire.uploadId }),
  }
}
