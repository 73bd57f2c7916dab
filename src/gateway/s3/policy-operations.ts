/** S3 operations that get, set and delete the policy of a bucket. */
import { isDeepStrictEqual } from 'node:util'
import { type BucketPolicy, NO_PUBLIC_ACCESS } from '../../metadata/index.js'
import { send } from '../http/http.js'
import { checkAdmin, isAdmin } from './acl.js'
import { bucketOf } from './bucket-operations.js'
import { S3Error } from './errors.js'
import { grantsOfPolicy } from './policy-document.js'
import { readText, type S3Operation, type S3Request, sendEmpty, sendXml } from './request.js'

const ON_POLICY = { on: 'bucket', selector: 'policy' } as const
/**
 * Matches the grants that are written to the audit log. Grants of other actions are omitted,
 * because they only accompany these and would make the log lines too long.
 */
const AUDITED = /^(\w+Object|ListBucket) /

export const POLICY_OPERATIONS: readonly S3Operation[] = [
  { name: 'GetBucketPolicy', method: 'GET', ...ON_POLICY, verb: 'read', run: getPolicy },
  { name: 'PutBucketPolicy', method: 'PUT', ...ON_POLICY, verb: 'write', run: putPolicy },
  {
    name: 'DeleteBucketPolicy',
    method: 'DELETE',
    ...ON_POLICY,
    verb: 'write',
    run: (request) => setPolicy(request, NO_PUBLIC_ACCESS.policy),
  },
  {
    name: 'GetBucketPolicyStatus',
    method: 'GET',
    on: 'bucket',
    selector: 'policyStatus',
    verb: 'read',
    run: async (request) => {
      sendXml(request, 'PolicyStatus', { IsPublic: (await rightsOf(request)).isPublic })
    },
  },
]

async function rightsOf(request: S3Request) {
  await bucketOf(request)
  return request.buckets.public.rights(request.bucket, request.call.options)
}

async function getPolicy(request: S3Request): Promise<void> {
  const { text } = (await rightsOf(request)).access.policy
  if (text === '') throw new S3Error('NoSuchBucketPolicy')
  send(request.http.response, 200, 'application/json', text)
}

async function putPolicy(request: S3Request): Promise<void> {
  const text = await readText(request)
  await bucketOf(request)
  await setPolicy(request, { text, grants: grantsOfPolicy(text, request.bucket) })
}

async function setPolicy(request: S3Request, policy: BucketPolicy): Promise<void> {
  const { buckets, bucket, call } = request
  const { access } = await rightsOf(request)
  const [before, wanted] = [access.policy, policy].map(({ grants }) =>
    grants.map(({ action, pattern }) => `${action} ${pattern}`).sort(),
  )
  call.subject = wanted!.filter((grant) => AUDITED.test(grant)).join(', ')
  // Some apps set their policy on every start. With a restricted key, this succeeds as long as the
  // policy is unchanged.
  if (!isDeepStrictEqual(before, wanted)) checkAdmin(request, 'change the policy of a bucket')
  if (isAdmin(request)) await buckets.public.set(bucket, { policy }, call.options)
  sendEmpty(request, 204)
}
