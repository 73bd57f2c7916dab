/**
 * Encodes and decodes the S3 metadata of an object, which is stored in the file's namespace entry.
 * See `protos/dps/metadata/v1/buckets.proto`.
 */
import { decodeMessage } from '../../base/index.js'
import {
  ObjectDetails as ObjectDetailsWire,
  ObjectSummary as ObjectSummaryWire,
} from '../../wire/metadata/buckets.js'

/** The S3 metadata of an object. It is stored in the namespace entry of the object's file. */
export interface ObjectDetails {
  /**
   * The entity tag, without quotes: for example, the MD5 in hex, or `<hex>-<number of parts>` for a
   * multipart upload.
   */
  etag: string
  /** HTTP headers that are returned with the object, such as `content-type`. */
  headers: ReadonlyMap<string, string>
  /** User-defined metadata. The names are stored without the `x-amz-meta-` prefix. */
  metadata: ReadonlyMap<string, string>
  tags: ReadonlyMap<string, string>
  /**
   * The object's checksum. `algorithm` is lower case, such as `crc32c`, and all values are
   * base64-encoded. If `isComposite` is true, `value` is a checksum of the part checksums. `parts`
   * holds the checksum of each part, and is omitted if there are too many parts.
   */
  checksum?:
    | { algorithm: string; value: string; isComposite: boolean; parts?: readonly string[] }
    | undefined
  /**
   * The S3 storage class. It is only a label and does not affect how the object is stored.
   * Undefined means `STANDARD`.
   */
  storageClass?: string | undefined
  /**
   * Marker that is set if the object was given the `public-read` ACL. `PublicRights` checks whether
   * the marker is still valid.
   */
  publicMark?: string | undefined
  /**
   * The S3 Object Lock state. `mode` is `GOVERNANCE` or `COMPLIANCE`. The retention lasts until
   * `untilMs` (milliseconds since the epoch), or for `days` days after the object was stored.
   * `hasHold` is true if a legal hold is in place.
   */
  lock?: { mode?: string; untilMs?: number; days?: number; hasHold?: boolean } | undefined
  /**
   * The part sizes in bytes, run-length encoded as `[size, count, …]`. Set only for objects created
   * by a multipart upload.
   */
  partSizes?: readonly number[]
  /**
   * The bucket and key of the object that an unfinished upload will create. Set only for unfinished
   * uploads.
   */
  upload?: { bucket: string; key: string }
  /** ID of the multipart upload that created the object. */
  uploadId?: string
}

/** The subset of an object's details that appears in listings. */
export type ObjectSummary = Pick<ObjectDetails, 'etag' | 'checksum' | 'storageClass'>

/** Decodes only the fields that listings need, which is much faster than {@link decodeDetails}. */
export function decodeSummary(bytes: Uint8Array): ObjectSummary {
  const wire = decodeMessage('details of an object', () => ObjectSummaryWire.decode(bytes))
  const { etag, checksumAlgorithm: algorithm, checksum: value, isComposite, storageClass } = wire
  const summary: ObjectSummary = { etag }
  if (algorithm !== '') summary.checksum = { algorithm, value, isComposite }
  if (storageClass !== '') summary.storageClass = storageClass
  return summary
}

/** Serializes an object's details to the protobuf message that is stored in its namespace entry. */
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

/** Parses object details that were serialized by {@link encodeDetails}. */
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
