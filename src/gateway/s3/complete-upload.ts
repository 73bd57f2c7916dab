/**
 * Completes a multipart upload: validates the client's list of parts against the stored parts, and
 * creates the object.
 */

import type { ObjectDetails, UploadedPart } from '../../drive/index.js'
import { elementsOf, textOf, type XmlElement } from '../http/xml.js'
import {
  algorithmOfHeaders,
  checksumFields,
  checksumHeadersIn,
  isChecksum,
  isWellFormed,
  wrongChecksum,
} from './checksums.js'
import { invalidArgument, invalidHeader, S3Error } from './errors.js'
import { checksumTypeOf, type Sums, uploadOf } from './multipart-operations.js'
import { asPrecondition, expectedVersion } from './object-operations.js'
import { checksumOfParts } from './part-checksums.js'
import { headerOf, locationOf, readXml, type S3Request, sendXml } from './request.js'
import { setCreatedVersionHeader, setVersionHeader } from './version-operations.js'

/** Minimum size, in bytes, of every part except the last. */
const PART_BYTES_MIN = 5 * 1024 * 1024
/** Matches the optional suffix of a composite checksum, which gives the number of parts. */
const PART_COUNT = /-\d+$/

/**
 * Implements CompleteMultipartUpload. It is idempotent: a retry succeeds as long as the object that
 * the upload created is still current.
 */
export async function completeMultipartUpload(request: S3Request): Promise<void> {
  const { bucket, key } = request
  const expected = takeChecksum(request)
  const wanted = await readXml(request, 'CompleteMultipartUpload')
  if (wanted === undefined || wanted.Part === undefined) throw new S3Error('MalformedXML')
  const { etag, checksum } = await complete(request, wanted, expected).catch(async (error) => {
    // Clients retry the request if they didn't receive a response.
    const made = await completedBefore(request)
    if (made === undefined) throw error
    return made
  })
  sendXml(request, 'CompleteMultipartUploadResult', {
    Location: locationOf(request, key),
    Bucket: bucket,
    Key: key,
    ETag: `"${etag}"`,
    ...checksumFields(checksum),
  })
}

interface ExpectedChecksum {
  algorithm: string
  value: string
}

/**
 * Returns the checksum that the client expects for the whole object, and removes its header so that
 * it isn't checked against the request body.
 */
function takeChecksum({ http }: S3Request): ExpectedChecksum | undefined {
  const { headers } = http.request
  const algorithm = algorithmOfHeaders(checksumHeadersIn(headers))
  if (algorithm === undefined) return undefined
  const name = `x-amz-checksum-${algorithm}`
  const value = `${headers[name]}`
  if (!isWellFormed(algorithm, value.replace(PART_COUNT, ''))) throw invalidHeader(name)
  delete headers[name]
  return { algorithm, value }
}

async function complete(
  request: S3Request,
  wanted: XmlElement,
  expected: ExpectedChecksum | undefined,
): Promise<Sums> {
  const { buckets, call } = request
  const upload = await uploadOf(request)
  const chosen = upload.details.checksum
  checkType(request, chosen)
  const stored = await buckets.multipart.parts(upload, {}, call.options)
  const parts = partsIn(elementsOf(wanted, 'Part'), stored, chosen)
  checkSize(request, parts)
  const isComposite = chosen?.isComposite ?? PART_COUNT.test(expected?.value ?? '')
  const checksum =
    (await checksumOfParts(parts, isComposite)) ??
    (expected === undefined ? await checksumOfParts(parts, true) : undefined)
  if (expected !== undefined) checkWhole(expected, checksum)
  const options = { ...(await expectedVersion(request)), ...call.options, details: { checksum } }
  const { etag, version } = await buckets
    .complete(upload, parts, options)
    .catch(asPrecondition(request))
  await setCreatedVersionHeader(request, version)
  return { etag, checksum }
}

/**
 * Checks that the checksum type is the same as when the upload was created.
 * @throws S3Error if the client specifies a different type
 */
function checkType(request: S3Request, chosen: ObjectDetails['checksum']): void {
  const type = checksumTypeOf(request)
  const before = chosen && checksumFields(chosen).ChecksumType
  if (type === undefined || before === undefined || type === before) return
  throw new S3Error(
    'InvalidRequest',
    `The upload was created using the ${before} checksum mode. The complete request must use the same checksum mode.`,
  )
}

/**
 * Checks the total size of the parts against `x-amz-mp-object-size`, if that header is present.
 * @throws S3Error if the sizes differ
 */
function checkSize(request: S3Request, parts: readonly UploadedPart[]): void {
  const expected = headerOf(request, 'x-amz-mp-object-size')
  const sizeBytes = parts.reduce((sum, part) => sum + part.sizeBytes, 0)
  if (expected === undefined || Number(expected) === sizeBytes) return
  throw new S3Error(
    'InvalidRequest',
    Number(expected) < 0
      ? `Value for x-amz-mp-object-size header is less than zero: '${expected}'`
      : `The provided 'x-amz-mp-object-size' header value ${expected} does not match what was computed: ${sizeBytes}`,
  )
}

/**
 * Checks the object's checksum against the one that the client expects.
 * @throws S3Error if they differ, or if the object has no checksum with that algorithm
 */
function checkWhole(expected: ExpectedChecksum, checksum: ObjectDetails['checksum']): void {
  const name = expected.algorithm.toUpperCase()
  if (checksum?.algorithm !== expected.algorithm) {
    throw new S3Error(
      'InvalidRequest',
      `The ${name} of the object can't be derived from the checksums of its parts.`,
    )
  }
  const accepted = [checksum.value, checksum.value.replace(PART_COUNT, '')]
  if (!accepted.includes(expected.value)) throw wrongChecksum(name)
}

/** Returns the object's details if it was created by an earlier completion of this upload. */
async function completedBefore(request: S3Request): Promise<Sums | undefined> {
  const { buckets, bucket, key, call, http } = request
  const object = await buckets.object(bucket, key, call.options)
  if (object?.details.uploadId !== http.query.get('uploadId')) return undefined
  await setVersionHeader(request, object)
  return object.details
}

/**
 * Resolves the client's list of parts to the stored parts.
 * @param chosen the checksum that was chosen when the upload was created
 * @throws S3Error if a part is missing, was replaced or is too small
 */
function partsIn(
  elements: readonly XmlElement[],
  stored: readonly UploadedPart[],
  chosen: ObjectDetails['checksum'],
): UploadedPart[] {
  const numbers = elements.map(numberOf)
  if (numbers.some((number, at) => at > 0 && number <= numbers[at - 1]!)) {
    throw new S3Error('InvalidPartOrder')
  }
  let next = 0
  return elements.map((element, at) => {
    // Both lists are sorted by part number.
    while (next < stored.length && stored[next]!.number < numbers[at]!) next++
    const part = stored[next]
    const etag = textOf(element, 'ETag')
    if (etag === undefined) throw new S3Error('MalformedXML')
    if (part === undefined || part.number !== numbers[at]) throw new S3Error('InvalidPart')
    if (etag !== `"${part.details.etag}"` && etag !== part.details.etag) {
      throw new S3Error('InvalidPart')
    }
    checkChecksum(element, part, chosen)
    if (part.sizeBytes < PART_BYTES_MIN && at < elements.length - 1) {
      throw new S3Error('EntityTooSmall')
    }
    return part
  })
}

function numberOf(element: XmlElement): number {
  const text = textOf(element, 'PartNumber')
  const number = Number(text)
  if (!Number.isInteger(number)) throw new S3Error('MalformedXML')
  if (number < 1) throw invalidArgument('PartNumber', text ?? '', 'PartNumber must be >= 1')
  return number
}

/**
 * Checks the checksum that the client lists for a part.
 * @throws S3Error if it differs from the uploaded part's checksum, or is required but missing
 */
function checkChecksum(
  element: XmlElement,
  { number, details: { checksum } }: UploadedPart,
  chosen: ObjectDetails['checksum'],
): void {
  const [name, second] = Object.keys(element).filter((each) => each.startsWith('Checksum'))
  if (name === undefined) {
    if (chosen?.isComposite !== true) return
    throw new S3Error(
      'InvalidRequest',
      `The upload was created using a ${chosen.algorithm} checksum. The complete request must include the checksum for each part. It was missing for part ${number} in the request.`,
    )
  }
  const algorithm = name.slice('Checksum'.length).toLowerCase()
  const value = textOf(element, name) ?? ''
  if (second === undefined && checksum?.algorithm === algorithm && checksum.value === value) return
  if (second !== undefined || !isChecksum(algorithm) || !isWellFormed(algorithm, value)) {
    const why = 'Invalid Base64 or multiple checksums present in request'
    throw invalidArgument('Checksum', value, why)
  }
  if (checksum === undefined || checksum.algorithm === algorithm) throw new S3Error('InvalidPart')
  const why = `The ${algorithm} you specified for part ${number} did not match what we received.`
  throw new S3Error('BadDigest', why)
}
