/** S3 Object Lock, which protects object versions from deletion. */
import { confirmedNow, DAY_MS } from '../../base/index.js'
import type { BucketLock, ObjectDetails, ObjectVersion, StoredObject } from '../../drive/index.js'
import { LOCK_MODES } from '../../metadata/index.js'
import type { HttpResponse } from '../http/http.js'
import { elementsOf, textOf, type XmlElement } from '../http/xml.js'
import { isAdmin } from './acl.js'
import { bucketOf } from './bucket-operations.js'
import { invalidArgument, S3Error } from './errors.js'
import { requestedVersion } from './named-version.js'
import { headerOf, readXml, type S3Request, sendEmpty, sendXml } from './request.js'

type Lock = NonNullable<ObjectDetails['lock']>

const DAYS_MAX = 36_500
const HEADER = 'x-amz-object-lock-'

/**
 * Returns the bucket's Object Lock configuration.
 * @param name how the error message spells the configuration, since AWS uses two spellings
 * @throws S3Error if Object Lock is not enabled for the bucket
 */
async function lockOfBucket(
  { buckets, bucket, call }: S3Request,
  name = 'Object Lock Configuration',
): Promise<BucketLock> {
  const lock = await buckets.locks.ofBucket(bucket, call.options)
  if (lock !== undefined) return lock
  throw new S3Error('InvalidRequest', `Bucket is missing ${name}`)
}

/** Implements GetObjectLockConfiguration, which returns the bucket's default retention. */
export async function getObjectLockConfiguration(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  const lock = await buckets.locks.ofBucket(bucket, call.options)
  if (lock === undefined) throw new S3Error('ObjectLockConfigurationNotFoundError')
  const { mode: Mode, days, years: Years } = lock
  sendXml(request, 'ObjectLockConfiguration', {
    ObjectLockEnabled: 'Enabled',
    Rule: Mode && {
      DefaultRetention: { Mode, Days: Years === undefined ? days : undefined, Years },
    },
  })
}

/**
 * Implements PutObjectLockConfiguration, which enables Object Lock and sets the default retention.
 * The bucket must have versioning enabled.
 */
export async function putObjectLockConfiguration(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const body = await readXml(request, 'ObjectLockConfiguration')
  await bucketOf(request)
  if (body === undefined) throw new S3Error('MissingRequestBodyError')
  if (textOf(body, 'ObjectLockEnabled') !== 'Enabled') throw new S3Error('MalformedXML')
  const [rule] = elementsOf(body, 'Rule')
  const lock = rule === undefined ? {} : defaultIn(rule)
  if ((await buckets.versions.status(bucket, call.options)) !== 'Enabled') {
    throw new S3Error(
      'InvalidBucketState',
      "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration",
    )
  }
  await buckets.locks.setForBucket(bucket, lock, call.options)
  sendEmpty(request, 200)
}

function defaultIn(rule: XmlElement): BucketLock {
  const [retention = {}] = elementsOf(rule, 'DefaultRetention')
  const [mode, days, years] = ['Mode', 'Days', 'Years'].map((name) => textOf(retention, name))
  const given = [days, years].filter((each) => each !== undefined)
  const isKnown = LOCK_MODES.some((each) => each === mode)
  if (!isKnown || given.length !== 1) throw new S3Error('MalformedXML')
  const number = Number(given[0]) * (years === undefined ? 1 : 365)
  if (number > DAYS_MAX) throw new S3Error('InvalidArgument', 'Default retention period too large.')
  if (!Number.isInteger(number) || number < 1) {
    throw new S3Error(
      'InvalidArgument',
      'Default retention period must be a positive integer value.',
    )
  }
  return { mode: mode!, days: number, ...(years !== undefined && { years: Number(years) }) }
}

/**
 * Returns the lock for a new object: the one in the request headers, or else the bucket's default.
 * @throws S3Error if the lock headers are invalid
 */
export async function lockOfNew(request: S3Request): Promise<Pick<ObjectDetails, 'lock'>> {
  const { buckets, bucket, call } = request
  const lock = (await lockInHeaders(request)) ?? (await buckets.locks.ofNew(bucket, call.options))
  return lock === undefined ? {} : { lock }
}

/**
 * Returns the lock that the request headers ask for, if any.
 * @throws S3Error if the headers are invalid, or Object Lock is not enabled for the bucket
 */
export async function lockInHeaders(request: S3Request): Promise<Lock | undefined> {
  const [mode, until, hold] = ['mode', 'retain-until-date', 'legal-hold'].map((name) =>
    headerOf(request, HEADER + name),
  )
  if (mode === undefined && until === undefined && hold === undefined) return undefined
  if ((mode === undefined) !== (until === undefined)) {
    throw new S3Error(
      'InvalidArgument',
      'x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied.',
    )
  }
  if (hold !== undefined && hold !== 'ON' && hold !== 'OFF') {
    throw new S3Error('InvalidArgument', "Legal Hold must be either of 'ON' or 'OFF'")
  }
  const given = mode === undefined ? undefined : periodOf(request, mode, until ?? '')
  const { mode: usual, days } = await lockOfBucket(request, 'ObjectLockConfiguration')
  const period = given ?? (usual && { mode: usual, days: days! })
  return { ...period, hasHold: hold === 'ON' }
}

function periodOf(
  { clock }: S3Request,
  mode: string,
  until: string,
): { mode: string; untilMs: number } {
  if (!LOCK_MODES.some((each) => each === mode)) {
    throw new S3Error('InvalidArgument', 'Unknown wormMode directive.')
  }
  const untilMs = /^\d{4}-\d\d-\d\dT/.test(until) ? Date.parse(until) : Number.NaN
  if (Number.isNaN(untilMs)) {
    throw invalidArgument(
      `${HEADER}retain-until-date`,
      until,
      'The retain until date must be provided in ISO 8601 format',
    )
  }
  if (untilMs <= clock.now()) {
    throw new S3Error('InvalidArgument', 'The retain until date must be in the future!')
  }
  return { mode, untilMs }
}

/**
 * Returns the time, in milliseconds since the epoch, at which the object's retention expires, or 0
 * if it has no retention.
 */
function untilOf({ modifiedMs, details: { lock = {} } }: StoredObject): number {
  const { untilMs = 0, days = 0 } = lock
  return days > 0 ? modifiedMs + days * DAY_MS : untilMs
}

/** Sets the response headers that describe an object's retention and legal hold. */
export function setLockHeaders(response: HttpResponse, object: StoredObject): void {
  const { lock } = object.details
  if (lock?.mode !== undefined) {
    response.setHeader(`${HEADER}mode`, lock.mode)
    response.setHeader(`${HEADER}retain-until-date`, new Date(untilOf(object)).toISOString())
  }
  if (lock?.hasHold === true) response.setHeader(`${HEADER}legal-hold`, 'ON')
}

/**
 * Implements GetObjectRetention, which returns the retention mode and expiry date of an object
 * version.
 */
export async function getObjectRetention(request: S3Request): Promise<void> {
  const { object } = await lockableVersion(request)
  const Mode = object.details.lock?.mode
  if (Mode === undefined) throw new S3Error('NoSuchObjectLockConfiguration')
  const RetainUntilDate = new Date(untilOf(object)).toISOString()
  sendXml(request, 'Retention', { Mode, RetainUntilDate })
}

/** Implements GetObjectLegalHold, which reports whether an object version has a legal hold. */
export async function getObjectLegalHold(request: S3Request): Promise<void> {
  const { lock } = (await lockableVersion(request)).object.details
  if (lock?.hasHold === undefined) throw new S3Error('NoSuchObjectLockConfiguration')
  sendXml(request, 'LegalHold', { Status: lock.hasHold ? 'ON' : 'OFF' })
}

/**
 * Implements PutObjectRetention, which sets or clears the retention of an object version and keeps
 * its legal hold.
 */
export async function putObjectRetention(request: S3Request): Promise<void> {
  const body = (await readXml(request, 'Retention')) ?? {}
  const mode = textOf(body, 'Mode')
  const until = textOf(body, 'RetainUntilDate')
  const isEmpty = mode === undefined && until === undefined
  if (!isEmpty && !LOCK_MODES.some((each) => each === mode)) throw new S3Error('MalformedXML')
  const period = isEmpty ? {} : periodOf(request, mode ?? '', until ?? '')
  const version = await lockableVersion(request)
  const hold = version.object.details.lock?.hasHold
  await changeLock(request, version, { ...period, ...(hold !== undefined && { hasHold: hold }) })
  sendEmpty(request, 200)
}

/** Implements PutObjectLegalHold, which turns the legal hold of an object version on or off. */
export async function putObjectLegalHold(request: S3Request): Promise<void> {
  const status = textOf((await readXml(request, 'LegalHold')) ?? {}, 'Status')
  await bucketOf(request)
  if (status !== 'ON' && status !== 'OFF') throw new S3Error('MalformedXML')
  const version = await lockableVersion(request)
  await changeLock(request, version, { ...version.object.details.lock, hasHold: status === 'ON' })
  sendEmpty(request, 200)
}

async function lockableVersion(
  request: S3Request,
): Promise<ObjectVersion & { object: StoredObject }> {
  const version = await requestedVersion(request)
  await lockOfBucket(request)
  return version
}

async function changeLock(
  request: S3Request,
  version: ObjectVersion & { object: StoredObject },
  lock: Lock,
): Promise<void> {
  const { buckets, bucket, call } = request
  const details = { ...version.object.details, lock }
  const options = { ...call.options, mayShorten: mayBypass(request) }
  await buckets.locks.setDetails(bucket, version, details, options)
}

/**
 * Checks whether the request bypasses `GOVERNANCE` retention.
 * @throws S3Error if it asks to do so with an access key that is not allowed to
 */
function mayBypass(request: S3Request): boolean {
  if (headerOf(request, 'x-amz-bypass-governance-retention')?.toLowerCase() !== 'true') return false
  if (isAdmin(request)) return true
  throw new S3Error('AccessDenied', 'Only a key with access to all buckets can bypass a lock.')
}

/**
 * Prepares a version for deletion by removing its `GOVERNANCE` retention, if the request may bypass
 * it.
 * @throws S3Error if the version remains protected by retention or a legal hold
 */
export async function unlock(request: S3Request, version: ObjectVersion): Promise<void> {
  const { object } = version
  const { mode, hasHold } = object?.details.lock ?? {}
  if (object === undefined || (mode === undefined && hasHold !== true)) return
  const isRetained = untilOf(object) > confirmedNow(request.clock)
  if (hasHold === true || (isRetained && (mode !== 'GOVERNANCE' || !mayBypass(request)))) {
    throw new S3Error('AccessDenied', 'Access Denied because object protected by object lock.')
  }
  if (isRetained) await changeLock(request, { ...version, object }, {})
}
