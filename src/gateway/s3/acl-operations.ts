/** S3 operations that get and set the ACLs of buckets and objects. */
import { elementsOf, textOf, type XmlElement } from '../http/xml.js'
import { aclOfObject, checkAdmin, PUBLIC_READ, wantsPublicRead } from './acl.js'
import { bucketOf, ownerOf } from './bucket-operations.js'
import { S3Error } from './errors.js'
import { requestedVersion } from './named-version.js'
import { requestedObject } from './object-operations.js'
import {
  headerOf,
  readXml,
  type S3Operation,
  type S3Request,
  sendEmpty,
  sendXml,
} from './request.js'

const ALL_USERS = 'http://acs.amazonaws.com/groups/global/AllUsers'
const ON_BUCKET = { on: 'bucket', selector: 'acl' } as const
const ON_OBJECT = { on: 'object', selector: 'acl', parameters: ['versionId'] } as const

export const ACL_OPERATIONS: readonly S3Operation[] = [
  { name: 'GetBucketAcl', method: 'GET', ...ON_BUCKET, verb: 'read', run: getBucketAcl },
  { name: 'PutBucketAcl', method: 'PUT', ...ON_BUCKET, verb: 'write', run: putBucketAcl },
  { name: 'GetObjectAcl', method: 'GET', ...ON_OBJECT, verb: 'read', run: getObjectAcl },
  { name: 'PutObjectAcl', method: 'PUT', ...ON_OBJECT, verb: 'write', run: putObjectAcl },
]

async function getBucketAcl(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  sendAcl(request, (await buckets.public.rights(bucket, call.options)).access.hasPublicAcl)
}

async function putBucketAcl(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const hasPublicAcl = await isPublicIn(request)
  await bucketOf(request)
  const { access } = await buckets.public.rights(bucket, call.options)
  if (access.hasPublicAcl !== hasPublicAcl) {
    checkAdmin(request, 'change the ACL of a bucket')
    await buckets.public.set(bucket, { hasPublicAcl }, call.options)
  }
  sendEmpty(request, 200)
}

async function getObjectAcl(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const object = await requestedObject(request)
  sendAcl(request, (await buckets.public.rights(bucket, call.options)).hasPublicAcl(object))
}

async function putObjectAcl(request: S3Request): Promise<void> {
  const { buckets, bucket, key, call, http } = request
  const isPublic = await isPublicIn(request)
  const named = http.query.get('versionId')
  const version = named
    ? await requestedVersion(request)
    : { key, object: await requestedObject(request) }
  const { object } = version
  const rights = await buckets.public.rights(bucket, call.options)
  const isDone = isPublic ? rights.hasPublicAcl(object) : object.details.publicMark === undefined
  if (!isDone) {
    const details = { ...object.details, ...(await aclOfObject(request, isPublic)) }
    await buckets.locks.setDetails(bucket, version, details, call.options)
  }
  sendEmpty(request, 200)
}

/**
 * Checks whether the requested ACL is public. The ACL comes from the `x-amz-acl` header, or from a
 * list of grants in the body, as sent by s3cmd.
 * @throws S3Error if the ACL is missing, ambiguous or unsupported
 */
async function isPublicIn(request: S3Request): Promise<boolean> {
  const body = await readXml(request, 'AccessControlPolicy')
  if ((headerOf(request, 'x-amz-acl') === undefined) === (body === undefined)) {
    throw new S3Error('InvalidRequest', 'Send either the x-amz-acl header or an ACL in the body.')
  }
  const isPublic = body === undefined ? wantsPublicRead(request) : isPublicList(request, body)
  request.call.subject = isPublic ? PUBLIC_READ : 'private'
  return isPublic
}

function isPublicList(request: S3Request, body: XmlElement): boolean {
  const [list] = elementsOf(body, 'AccessControlList')
  if (list === undefined) throw new S3Error('MalformedACLError')
  const grants = elementsOf(list, 'Grant').map((grant) => {
    const [grantee = {}] = elementsOf(grant, 'Grantee')
    return `${textOf(grantee, 'URI') ?? textOf(grantee, 'ID')} ${textOf(grant, 'Permission')}`
  })
  const own = `${ownerOf(request).ID} FULL_CONTROL`
  const everybody = `${ALL_USERS} READ`
  if (grants.every((grant) => grant === own || grant === everybody)) {
    return grants.includes(everybody)
  }
  const why = 'An ACL can only grant FULL_CONTROL to the owner and READ to the AllUsers group.'
  throw new S3Error('NotImplemented', `${why} Use access keys to grant other permissions.`)
}

function sendAcl(request: S3Request, isPublic: boolean): void {
  const Owner = ownerOf(request)
  // AWS sends the grantee type only as an attribute, but MinIO's Java SDK needs it as an element.
  const Grant = [
    ...(isPublic ? [{ Grantee: { URI: ALL_USERS, Type: 'Group' }, Permission: 'READ' }] : []),
    { Grantee: { ...Owner, Type: 'CanonicalUser' }, Permission: 'FULL_CONTROL' },
  ]
  sendXml(request, 'AccessControlPolicy', { Owner, AccessControlList: { Grant } })
}
