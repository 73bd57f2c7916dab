/** S3 operations that create, list and delete buckets. */
import { DpsError } from '../../base/index.js'
import { BUCKET_NAME, type Bucket } from '../../drive/index.js'
import { canSee, writeScopeOf } from '../access/principal.js'
import { S3_REGION as REGION } from '../api/s3-service.js'
import { elementsOf } from '../http/xml.js'
import { checkAdmin, PUBLIC_READ, wantsPublicRead } from './acl.js'
import { invalidArgument, S3Error } from './errors.js'
import { headerOf, readXml, type S3Request, sendEmpty, sendXml } from './request.js'
import { BUCKET_TAGS, tagsOfXml } from './tags.js'

const BUCKETS_MAX = 10_000

/**
 * Returns the owner to report in responses. Buckets have no real owners here, so each access key
 * appears as the owner of everything it can see.
 */
export function ownerOf({ signing }: S3Request): { ID: string; DisplayName: string } {
  return { ID: signing.claim.accessKeyId, DisplayName: 'dps-node' }
}

/**
 * Checks the request's expected-bucket-owner headers.
 * @throws S3Error if the expected owner differs from the one that {@link ownerOf} returns
 */
export function checkOwner(request: S3Request): void {
  for (const name of ['x-amz-expected-bucket-owner', 'x-amz-source-expected-bucket-owner']) {
    const expected = headerOf(request, name)
    if (expected !== undefined && expected !== ownerOf(request).ID)
      throw new S3Error('AccessDenied')
  }
}

/**
 * Looks up the bucket that the request addresses.
 * @param options.isPut accepts a stale read, because the commit checks the bucket again. The quorum
 *   is consulted only if this node doesn't know the bucket
 * @throws S3Error if the bucket doesn't exist or the caller may not see it
 */
export async function bucketOf(
  { buckets, bucket, call }: S3Request,
  { isPut = false } = {},
): Promise<Bucket> {
  if (!call.isPublic && !canSee(call.principal, `/${bucket}`)) throw new S3Error('AccessDenied')
  if (!BUCKET_NAME.test(bucket)) throw new S3Error('NoSuchBucket')
  const known = isPut ? await buckets.find(bucket, { stale: true }) : undefined
  const found = known ?? (await buckets.find(bucket, call.options))
  if (found === undefined) throw new S3Error('NoSuchBucket')
  return found
}

/** Implements ListBuckets, which returns one page of the buckets that the caller can see. */
export async function listBuckets(request: S3Request): Promise<void> {
  const { buckets, call, http } = request
  const [prefix = '', after = '', region = '', max = ''] = [
    'prefix',
    'continuation-token',
    'bucket-region',
    'max-buckets',
  ].map((name) => http.query.get(name) ?? '')
  const limit = max === '' ? BUCKETS_MAX : Number(max)
  if (!Number.isInteger(limit) || limit < 1 || limit > BUCKETS_MAX) {
    const why = `Argument max-buckets must be an integer between 1 and ${BUCKETS_MAX}.`
    throw invalidArgument('max-buckets', max, why)
  }
  const all = region === '' || region === REGION ? await buckets.list(call.options) : []
  const seen = all.filter(
    ({ name }) => name.startsWith(prefix) && name > after && canSee(call.principal, `/${name}`),
  )
  sendXml(request, 'ListAllMyBucketsResult', {
    Owner: ownerOf(request),
    Buckets: {
      Bucket: seen.slice(0, limit).map(({ name, createdMs }) => ({
        Name: name,
        CreationDate: new Date(createdMs).toISOString(),
        BucketRegion: REGION,
      })),
    },
    ...(prefix !== '' && { Prefix: prefix }),
    ...(seen.length > limit && { ContinuationToken: seen[limit - 1]!.name }),
  })
}

/**
 * Implements CreateBucket, including the tags, public ACL and Object Lock that the request asks
 * for.
 */
export async function createBucket(request: S3Request): Promise<void> {
  const { buckets, bucket, call, http } = request
  if (!BUCKET_NAME.test(bucket)) throw new S3Error('InvalidBucketName')
  // rclone tries to create the bucket before every upload, even with a key that can only write to
  // one folder in it.
  if (!writeScopeOf(call.principal).hasTree(`/${bucket}`) && (await isVisible(request)))
    throw new S3Error('BucketAlreadyOwnedByYou')
  call.usePaths([`/${bucket}`], { isRecursive: true })
  // A cluster has no region, so any `LocationConstraint` is accepted.
  const configuration = await readXml(request, 'CreateBucketConfiguration')
  const [list] = elementsOf(configuration ?? {}, 'Tags')
  const tags = list && [...tagsOfXml(list, BUCKET_TAGS)]
  const hasPublicAcl = wantsPublicRead(request)
  if (hasPublicAcl) {
    call.subject = PUBLIC_READ
    checkAdmin(request, 'create a public bucket')
  }
  try {
    await buckets.create(bucket, call.options)
    if (hasPublicAcl) await buckets.public.set(bucket, { hasPublicAcl }, call.options)
    if (tags !== undefined) await buckets.set(bucket, { tags }, call.options)
    if (headerOf(request, 'x-amz-bucket-object-lock-enabled') === 'true') {
      await buckets.versions.setStatus(bucket, 'Enabled', call.options)
      await buckets.locks.setForBucket(bucket, {}, call.options)
    }
  } catch (error) {
    if (error instanceof DpsError && error.code === 'ALREADY_EXISTS') {
      throw new S3Error('BucketAlreadyOwnedByYou')
    }
    throw error
  }
  http.response.setHeader('location', `/${bucket}`)
  http.response.setHeader('x-amz-bucket-arn', `arn:aws:s3:::${bucket}`)
  sendEmpty(request, 200)
}

/** Checks whether the bucket exists and is visible to the caller. */
async function isVisible(request: S3Request): Promise<boolean> {
  try {
    await bucketOf(request)
    return true
  } catch (error) {
    if (error instanceof S3Error) return false
    throw error
  }
}

/** Implements HeadBucket, which confirms that the bucket exists and reports its region. */
export async function headBucket(request: S3Request): Promise<void> {
  await bucketOf(request)
  request.http.response.setHeader('x-amz-bucket-region', REGION)
  sendEmpty(request, 200)
}

/** Implements DeleteBucket. The bucket must be empty, including all object versions. */
export async function deleteBucket(request: S3Request): Promise<void> {
  await bucketOf(request)
  const { buckets, bucket, call } = request
  try {
    await buckets.remove(bucket, call.options)
  } catch (error) {
    if (error instanceof DpsError && error.code === 'FAILED_PRECONDITION') {
      const hasVersions = (await buckets.versions.status(bucket, call.options)) !== undefined
      const hint = hasVersions ? ' You must delete all versions in the bucket.' : ''
      throw new S3Error('BucketNotEmpty', `The bucket you tried to delete is not empty.${hint}`)
    }
    throw error
  }
  sendEmpty(request, 204)
}

/**
 * Implements GetBucketLocation. The response is empty, which is how S3 represents the region
 * `us-east-1`.
 */
export async function getBucketLocation(request: S3Request): Promise<void> {
  await bucketOf(request)
  sendXml(request, 'LocationConstraint', {})
}
