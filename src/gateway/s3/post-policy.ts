/**
 * Evaluates the policy of a form upload, which specifies the fields and file sizes that the signer
 * allows. This module is pure.
 */
import { S3Error } from './errors.js'

/** Matches the fields that don't have to be covered by a condition. */
const FREE = /^(x-amz-signature|signature|awsaccesskeyid|file|policy|x-ignore-.*)$/
const WITH_ZONE = /^[\d-]+T[\d:.]+(Z|[+-]\d\d:?\d\d)$/

/**
 * Checks the fields of a form against its policy.
 * @param policy the policy as it was signed, in base64
 * @param fields the form fields by lower-case name, including the bucket
 * @returns the allowed size range of the file
 * @throws S3Error if the policy is invalid, has expired, or doesn't allow one of the fields
 */
export function checkPolicy(
  policy: string,
  fields: ReadonlyMap<string, string>,
  nowMs: number,
): { bytesMin: number; bytesMax: number } {
  const { expiresMs, conditions } = parse(policy)
  if (expiresMs <= nowMs) throw denied('Policy expired.')
  const size = { bytesMin: 0, bytesMax: Number.POSITIVE_INFINITY }
  const named = new Set<string>()
  for (const condition of conditions.map(conditionOf)) {
    if ('bytesMin' in condition) {
      Object.assign(size, condition)
      continue
    }
    const name = condition.field.slice(1).toLowerCase()
    named.add(name)
    if (!condition.field.startsWith('$') || !isMet(condition, name, fields.get(name) ?? '')) {
      throw denied(`Policy Condition failed: ${condition.text}`)
    }
  }
  const extra = [...fields.keys()].find((name) => !FREE.test(name) && !named.has(name))
  if (extra !== undefined) throw denied(`Extra input fields: ${extra}`)
  return size
}

interface FieldCondition {
  isPrefix: boolean
  /** The field name, prefixed with `$`. */
  field: string
  value: string
  /** The condition as it is shown in error messages. */
  text: string
}

function isMet({ isPrefix, value }: FieldCondition, name: string, found: string): boolean {
  if (!isPrefix) return found === value
  // Browsers use the last of several content types, so each of them must be allowed.
  const all = name === 'content-type' ? found.split(',').map((type) => type.trim()) : [found]
  return all.every((each) => each.startsWith(value))
}

function conditionOf(given: unknown): FieldCondition | { bytesMin: number; bytesMax: number } {
  if (typeof given !== 'object' || given === null) {
    throw invalid('Invalid condition test: must be a List or Object.')
  }
  if (!Array.isArray(given)) return simpleConditionOf(given)
  if (given.length === 0) throw invalid('Invalid Condition: missing operation identifier.')
  const kind = `${given[0]}`.toLowerCase()
  const field = given[1]
  const value = given[2]
  if (!['eq', 'starts-with', 'content-length-range'].includes(kind)) {
    throw invalid(`Invalid Condition: unknown operation '${kind}'.`)
  }
  if (given.length !== 3) throw invalid(`Invalid ${kind}: wrong number of arguments.`)
  if (kind === 'content-length-range') {
    const bytesMin = Number(`${field}`)
    const bytesMax = Number(`${value}`)
    if (bytesMin >= 0 && bytesMax >= bytesMin) return { bytesMin, bytesMax }
  } else if (typeof field === 'string' && typeof value === 'string') {
    return { isPrefix: kind === 'starts-with', field, value, text: JSON.stringify(given) }
  }
  throw invalid()
}

function simpleConditionOf(given: object): FieldCondition {
  const [first, second] = Object.entries(given)
  if (first === undefined || second !== undefined) {
    throw invalid(
      'Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.',
    )
  }
  const [name, value] = first
  if (typeof value !== 'string') throw invalid('Invalid Simple-Condition: value must be a string.')
  return { isPrefix: false, field: `$${name}`, value, text: `["eq", "$${name}", "${value}"]` }
}

function parse(policy: string): { expiresMs: number; conditions: unknown[] } {
  const { expiration, conditions, ...others } = jsonOf(policy)
  const [unexpected] = Object.keys(others)
  if (unexpected !== undefined) throw invalid(`Unexpected: "${unexpected}"`)
  if (expiration === undefined) throw invalid('Policy missing expiration.')
  if (typeof expiration !== 'string') throw invalid()
  // A time without a time zone would be interpreted in this machine's zone.
  const expiresMs = WITH_ZONE.test(expiration) ? Date.parse(expiration) : Number.NaN
  if (Number.isNaN(expiresMs)) throw invalid(`Invalid 'expiration' value: '${expiration}'`)
  if (conditions === undefined) throw invalid('Policy missing conditions.')
  if (!Array.isArray(conditions)) throw invalid("Invalid 'conditions' value: must be a List.")
  return { expiresMs, conditions }
}

function jsonOf(policy: string): Record<string, unknown> {
  if (policy === '') throw invalid("Expecting '{' but found End-of-Input")
  if (/[^A-Za-z0-9+/=\s]/.test(policy)) throw invalid('invalid Base64 encoding.')
  try {
    return { ...JSON.parse(Buffer.from(policy, 'base64').toString()) }
  } catch {
    throw invalid()
  }
}

function denied(why: string): S3Error {
  return new S3Error('AccessDenied', `Invalid according to Policy: ${why}`)
}

function invalid(why = 'Invalid JSON.'): S3Error {
  return new S3Error('InvalidPolicyDocument', `Invalid Policy: ${why}`)
}
