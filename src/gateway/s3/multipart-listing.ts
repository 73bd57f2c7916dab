/** Lists incomplete multipart uploads and their parts. */

import { compareKeys, type MultipartUpload } from '../../drive/index.js'
import { bucketOf, ownerOf } from './bucket-operations.js'
import { checksumFields, listedChecksum } from './checksums.js'
import { encoderOf, maxOf } from './list-operations.js'
import { isPlain, uploadOf } from './multipart-operations.js'
import { PARTS_MAX, type S3Request, sendXml } from './request.js'
import { storageClassOf } from './storage-classes.js'

const UPLOADS_MAX = 1000

/** Implements ListParts, which returns one page of the parts uploaded so far. */
export async function listParts(request: S3Request): Promise<void> {
  const { buckets, bucket, key, call, http } = request
  const limit = maxOf(http.query.get('max-parts'))
  const after = maxOf(http.query.get('part-number-marker') ?? '0', PARTS_MAX)
  const upload = await uploadOf(request)
  const parts = await buckets.multipart.parts(upload, { after, limit: limit + 1 }, call.options)
  const shown = parts.slice(0, limit)
  sendXml(request, 'ListPartsResult', {
    Bucket: bucket,
    Key: encoderOf(http.query)(key),
    UploadId: upload.id,
    PartNumberMarker: after,
    NextPartNumberMarker: shown.at(-1)?.number ?? 0,
    MaxParts: limit,
    IsTruncated: parts.length > limit,
    Initiator: ownerOf(request),
    Owner: ownerOf(request),
    StorageClass: storageClassOf(upload.details),
    ...listedChecksum(upload.details.checksum),
    Part: shown.map(({ number, modifiedMs, details, sizeBytes }) => {
      const { ChecksumType: _, ...checksum } = checksumFields(details.checksum)
      return {
        PartNumber: number,
        LastModified: new Date(modifiedMs).toISOString(),
        ETag: `"${details.etag}"`,
        Size: sizeBytes,
        ...checksum,
      }
    }),
  })
}

/**
 * Implements ListMultipartUploads, which returns one page of a bucket's incomplete uploads. A
 * caller with public access sees only uploads to keys that the bucket policy makes writable.
 */
export async function listMultipartUploads(request: S3Request): Promise<void> {
  const { buckets, bucket, call, http } = request
  const { query } = http
  const encode = encoderOf(query)
  const limit = maxOf(query.get('max-uploads'), UPLOADS_MAX)
  const [prefix, delimiter, keyMarker, idMarker] = [
    'prefix',
    'delimiter',
    'key-marker',
    'upload-id-marker',
  ].map((name) => query.get(name) ?? '') as [string, string, string, string]
  await bucketOf(request)
  const all = await buckets.multipart.list(bucket, call.options)
  const rights = call.isPublic ? await buckets.public.rights(bucket, call.options) : undefined
  // `mc anonymous set upload` allows this listing for the whole bucket, even if it only opens up
  // one prefix.
  const seen = rights
    ? all.filter((each) => isPlain(each) && rights.allows('PutObject', each.key))
    : all
  const after = { key: keyMarker, id: keyMarker === '' ? '' : idMarker }
  const items = itemsOf(seen, { prefix, delimiter, after })
  const shown = items.slice(0, limit)
  const last = shown.at(-1)
  const isTruncated = items.length > limit
  sendXml(request, 'ListMultipartUploadsResult', {
    Bucket: bucket,
    KeyMarker: encode(keyMarker),
    UploadIdMarker: idMarker,
    Prefix: encode(prefix),
    ...(delimiter !== '' && { Delimiter: encode(delimiter) }),
    ...(query.has('encoding-type') && { EncodingType: 'url' }),
    ...(isTruncated && last && { NextKeyMarker: encode(last.key) }),
    ...(isTruncated && last?.upload && { NextUploadIdMarker: last.upload.id }),
    MaxUploads: limit,
    IsTruncated: isTruncated,
    Upload: shown.flatMap(({ upload }) =>
      upload === undefined ? [] : describe(request, upload, encode),
    ),
    CommonPrefixes: shown.flatMap(({ key, upload }) =>
      upload === undefined ? { Prefix: encode(key) } : [],
    ),
  })
}

function describe(request: S3Request, upload: MultipartUpload, encode: (text: string) => string) {
  return {
    Key: encode(upload.key),
    UploadId: upload.id,
    Initiator: ownerOf(request),
    Owner: ownerOf(request),
    StorageClass: storageClassOf(upload.details),
    Initiated: new Date(upload.startedMs).toISOString(),
    ...listedChecksum(upload.details.checksum),
  }
}

interface ListedUploads {
  prefix: string
  delimiter: string
  /**
   * The upload after which the listing starts. If `id` is empty, it starts after all uploads of
   * `key`.
   */
  after: { key: string; id: string }
}

/**
 * Returns the items of a listing. An item without an `upload` is a common prefix.
 * @param all the uploads, sorted by key
 */
function itemsOf(
  all: readonly MultipartUpload[],
  { prefix, delimiter, after }: ListedUploads,
): { key: string; upload?: MultipartUpload }[] {
  const marked = all.findIndex(({ key, id }) => key === after.key && id === after.id)
  const items: { key: string; upload?: MultipartUpload }[] = []
  for (const [at, upload] of all.entries()) {
    if (!upload.key.startsWith(prefix)) continue
    const cut = delimiter === '' ? -1 : upload.key.indexOf(delimiter, prefix.length)
    const key = cut === -1 ? upload.key : upload.key.slice(0, cut + delimiter.length)
    const order = compareKeys(key, after.key)
    if (order < 0 || (order === 0 && (cut !== -1 || marked === -1 || at <= marked))) continue
    if (cut === -1) items.push({ key, upload })
    else if (items.at(-1)?.key !== key) items.push({ key })
  }
  return items
}
