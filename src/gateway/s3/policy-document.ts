/**
 * Parses a bucket policy. Only statements that allow an action for everyone can be enforced, so a
 * policy that contains anything else is rejected entirely. This module is pure. Source: the AWS IAM
 * JSON policy reference.
 */
import * as z from 'zod/mini'
import {
  GRANTS_MAX,
  PUBLIC_ACTIONS,
  type PublicAction,
  type PublicGrant,
} from '../../metadata/index.js'
import { S3Error } from './errors.js'

/** Maximum size, in bytes, of a policy document. It matches the AWS limit. */
const POLICY_BYTES_MAX = 20 * 1024
/**
 * Maximum total size, in bytes, of all key patterns in a policy. A resource counts once for each
 * action that it is combined with.
 */
const PATTERNS_BYTES_MAX = 128 * 1024
const ON_BUCKET: readonly PublicAction[] = [
  'ListBucket',
  'ListBucketMultipartUploads',
  'GetBucketLocation',
]

/** Returns a schema for a list. The policy language allows a single value in place of any list. */
const listOf = <T extends z.ZodMiniType>(item: T) =>
  z.pipe(
    z.transform((value) => (value === undefined || Array.isArray(value) ? value : [value])),
    z.array(item, 'is missing'),
  )

/** Returns a schema for an object that rejects unknown fields. */
const only = <T extends z.core.$ZodLooseShape>(shape: T) =>
  z.strictObject(shape, {
    error: (issue) =>
      issue.code === 'unrecognized_keys'
        ? `has ${issue.keys.join(', ')}, but can only have ${Object.keys(shape).join(', ')}`
        : 'must be an object',
  })

const TEXT = z.string('must be a string')
const EVERYBODY =
  'must be "*". To give access to a specific app, create a key: dps-node s3 key create --path /photos'
const PREFIXES = z.optional(only({ 's3:prefix': listOf(TEXT) }))

const STATEMENT = only({
  Sid: z.optional(TEXT),
  Effect: z.literal('Allow', 'must be "Allow". List only the prefixes that should be public'),
  Principal: z.union(
    [z.literal('*'), z.strictObject({ AWS: z.union([z.literal('*'), z.tuple([z.literal('*')])]) })],
    EVERYBODY,
  ),
  Action: listOf(TEXT),
  Resource: listOf(TEXT),
  Condition: z.optional(only({ StringEquals: PREFIXES, StringLike: PREFIXES })),
})

const POLICY = only({
  Version: z.optional(z.enum(['2012-10-17', '2008-10-17'], 'must be "2012-10-17"')),
  Id: z.optional(TEXT),
  // MinIO's tools use this spelling.
  ID: z.optional(TEXT),
  Statement: listOf(STATEMENT),
})

/**
 * Parses a bucket policy and returns its grants, without duplicates.
 * @throws S3Error `MalformedPolicy` if the policy is invalid or unsupported
 */
export function grantsOfPolicy(text: string, bucket: string): PublicGrant[] {
  if (Buffer.byteLength(text) > POLICY_BYTES_MAX) throw refused('It is larger than 20 KiB')
  const { data, error } = POLICY.safeParse(jsonOf(text))
  if (data === undefined) {
    const { path, message } = error.issues.find(isUnknownField) ?? error.issues[0]!
    throw refused(`${z.core.toDotPath(path) || 'It'} ${message}`)
  }
  const all = data.Statement.flatMap((statement) => grantsOf(statement, bucket))
  const grants = [...new Map(all.map((each) => [`${each.action} ${each.pattern}`, each])).values()]
  const bytes = grants.reduce((sum, { pattern }) => sum + Buffer.byteLength(pattern), 0)
  if (grants.length <= GRANTS_MAX && bytes <= PATTERNS_BYTES_MAX) return grants
  throw refused('It has too many resources')
}

/**
 * Checks whether a validation issue is an unknown field. These are reported first, because
 * "unsupported `NotPrincipal`" is more helpful than "missing `Principal`".
 */
function isUnknownField({ code }: z.core.$ZodIssue): boolean {
  return code === 'unrecognized_keys'
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw refused('It is not valid JSON')
  }
}

function grantsOf(statement: z.infer<typeof STATEMENT>, bucket: string): PublicGrant[] {
  const actions = [...new Set(statement.Action.map(actionOf))]
  const resources = statement.Resource.map((resource) => keysOf(resource, bucket))
  const keys = resources.filter((each) => each !== undefined)
  const hasBucket = resources.includes(undefined)
  const prefixes = prefixesOf(statement.Condition)
  const grants = actions.flatMap((action) => {
    if (prefixes !== undefined && !action.startsWith('ListBucket')) {
      // Requests other than listings have no prefix, so they can never meet the condition.
      return []
    }
    const patterns = !ON_BUCKET.includes(action) ? keys : hasBucket ? (prefixes ?? ['*']) : []
    return patterns.map((pattern) => ({ action, pattern }))
  })
  if (grants.length > 0) return grants
  const arn = `arn:aws:s3:::${bucket}`
  throw refused(
    `A statement allows nothing. s3:ListBucket needs the resource ${arn}, and actions on objects need one like ${arn}/* and no condition`,
  )
}

function actionOf(name: string): PublicAction {
  const action = PUBLIC_ACTIONS.find((each) => `s3:${each}`.toLowerCase() === name.toLowerCase())
  if (action !== undefined) return action
  const all = PUBLIC_ACTIONS.map((each) => `s3:${each}`).join(', ')
  throw refused(`The action ${name} can't be made public. Supported actions: ${all}`)
}

/**
 * Returns the key pattern of a resource ARN, or undefined if the ARN refers to the bucket itself.
 */
function keysOf(resource: string, bucket: string): string | undefined {
  const arn = `arn:aws:s3:::${bucket}`
  if (resource === arn) return undefined
  if (resource === `${arn}/`) throw refused(`The resource ${resource} needs a key or a *`)
  if (resource.startsWith(`${arn}/`)) return patternOf(resource.slice(arn.length + 1))
  throw refused(`The resource ${resource} is neither ${arn} nor inside it`)
}

/** Returns the prefix patterns of a statement's condition, or undefined if it has no condition. */
function prefixesOf(condition: z.infer<typeof STATEMENT>['Condition']): string[] | undefined {
  const equal = condition?.StringEquals?.['s3:prefix']
  const like = condition?.StringLike?.['s3:prefix']
  if (equal !== undefined && like !== undefined) {
    throw refused('StringEquals and StringLike must be in separate statements')
  }
  if (equal?.some((prefix) => prefix.includes('*'))) {
    throw refused('A prefix with a * needs StringLike, not StringEquals')
  }
  return (equal ?? like)?.map(patternOf)
}

function patternOf(text: string): string {
  const pattern = text.replace(/\*+$/, '*')
  if (!/\*.|\?|\$\{|\p{Surrogate}/su.test(pattern)) return pattern
  throw refused(`${text} contains a variable or a wildcard. Only a trailing * is supported`)
}

function refused(why: string): S3Error {
  return new S3Error('MalformedPolicy', `The policy was not set. ${why}.`)
}
