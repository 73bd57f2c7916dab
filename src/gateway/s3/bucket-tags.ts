/** S3 operations that get, set and delete the tags of a bucket. */
import { bucketOf } from './bucket-operations.js'
import { S3Error } from './errors.js'
import { readXml, type S3Operation, type S3Request, sendEmpty, sendXml } from './request.js'
import { BUCKET_TAGS, taggingOf, tagsOfTagging } from './tags.js'

const ON_TAGS = { on: 'bucket', selector: 'tagging' } as const

export const BUCKET_TAG_OPERATIONS: readonly S3Operation[] = [
  { name: 'GetBucketTagging', method: 'GET', ...ON_TAGS, verb: 'read', run: getTags },
  { name: 'PutBucketTagging', method: 'PUT', ...ON_TAGS, verb: 'write', run: putTags },
  { name: 'DeleteBucketTagging', method: 'DELETE', ...ON_TAGS, verb: 'write', run: deleteTags },
]

async function getTags(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  const { tags } = await buckets.settings(bucket, call.options)
  if (tags === undefined) throw new S3Error('NoSuchTagSet')
  sendXml(request, 'Tagging', taggingOf(tags))
}

async function putTags(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const body = await readXml(request, 'Tagging')
  await bucketOf(request)
  await buckets.set(bucket, { tags: [...tagsOfTagging(body, BUCKET_TAGS)] }, call.options)
  sendEmpty(request, 204)
}

async function deleteTags(request: S3Request): Promise<void> {
  await bucketOf(request)
  await request.buckets.set(request.bucket, { tags: undefined }, request.call.options)
  sendEmpty(request, 204)
}
