/**
 * S3 operations for a bucket's lifecycle rules, which expire old objects. The cluster's leader
 * applies the rules.
 */
import { DAY_MS } from '../../base/index.js'
import type { LifecycleRule } from '../../drive/index.js'
import { elementsOf, textOf, type XmlElement, type XmlFields } from '../http/xml.js'
import { bucketOf } from './bucket-operations.js'
import { invalidHeader, S3Error } from './errors.js'
import {
  headerOf,
  readXml,
  type S3Operation,
  type S3Request,
  sendEmpty,
  sendXml,
} from './request.js'

const RULES_MAX = 100
const DAYS_MAX = 36_500
const ID_LENGTH_MAX = 255
const TRANSITION_SIZE = 'x-amz-transition-default-minimum-object-size'
/** Allowed values of the transition size header. The first is the default. */
const TRANSITION_SIZES = ['all_storage_classes_128K', 'varies_by_storage_class'] as const
const KNOWN = [
  'ID',
  'Status',
  'Prefix',
  'Filter',
  'Expiration',
  'NoncurrentVersionExpiration',
  'AbortIncompleteMultipartUpload',
]

async function putLifecycle(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const body = await readXml(request, 'LifecycleConfiguration')
  await bucketOf(request)
  const lifecycle = elementsOf(body ?? {}, 'Rule').map(ruleIn)
  if (lifecycle.length === 0 || lifecycle.length > RULES_MAX) throw new S3Error('MalformedXML')
  if (new Set(lifecycle.map(({ id }) => id)).size < lifecycle.length) {
    throw new S3Error(
      'InvalidArgument',
      'Rule ID must be unique. Found same ID for more than one rule',
    )
  }
  const transitionSize = headerOf(request, TRANSITION_SIZE)
  if (transitionSize !== undefined && !TRANSITION_SIZES.some((each) => each === transitionSize)) {
    throw invalidHeader(TRANSITION_SIZE)
  }
  await buckets.set(bucket, { lifecycle, transitionSize }, call.options)
  request.http.response.setHeader(TRANSITION_SIZE, transitionSize ?? TRANSITION_SIZES[0])
  sendEmpty(request, 200)
}

function ruleIn(rule: XmlElement, at: number): LifecycleRule {
  checkNames(rule, KNOWN)
  const scope = scopeIn(rule)
  const status = textOf(rule, 'Status')
  if (status !== 'Enabled' && status !== 'Disabled') throw new S3Error('MalformedXML')
  const [expiration = {}] = elementsOf(rule, 'Expiration')
  checkNames(expiration, ['Days', 'Date', 'ExpiredObjectDeleteMarker'])
  const date = textOf(expiration, 'Date')
  const dateMs = date === undefined ? undefined : Date.parse(date)
  if (Number.isNaN(dateMs)) throw new S3Error('MalformedXML')
  // Some clients interpret `20270101` as seconds since the epoch. Such a rule would delete
  // everything immediately.
  if (dateMs !== undefined && dateMs % DAY_MS !== 0) {
    throw new S3Error('InvalidArgument', "'Date' must be at midnight GMT")
  }
  const id = textOf(rule, 'ID') || `rule-${at + 1}`
  if (id.length > ID_LENGTH_MAX) {
    throw new S3Error(
      'InvalidArgument',
      `ID length should not exceed allowed limit of ${ID_LENGTH_MAX}`,
    )
  }
  const markers = textOf(expiration, 'ExpiredObjectDeleteMarker')
  const times = {
    days: daysIn(expiration, 'Days'),
    dateMs,
    dropsMarkers: markers === undefined ? undefined : markers === 'true',
    earlierDays: daysOf(rule, 'NoncurrentVersionExpiration', 'NoncurrentDays'),
    uploadDays: daysOf(rule, 'AbortIncompleteMultipartUpload', 'DaysAfterInitiation'),
  }
  const given = Object.entries(times).filter(([, value]) => value !== undefined)
  if (given.length === 0 || (times.days !== undefined && dateMs !== undefined)) {
    throw new S3Error('MalformedXML')
  }
  return {
    id,
    isEnabled: status === 'Enabled',
    ...scope,
    ...Object.fromEntries(given),
  }
}

/**
 * Returns the key prefix that a rule applies to, and which of S3's several notations was used for
 * it.
 * @throws S3Error if the rule has an unsupported filter or more than one prefix
 */
function scopeIn(rule: XmlElement): Pick<LifecycleRule, 'prefix' | 'form'> {
  const [filter] = elementsOf(rule, 'Filter')
  const [and] = elementsOf(filter ?? {}, 'And')
  checkNames(filter ?? {}, ['Prefix', 'And'])
  checkNames(and ?? {}, ['Prefix'])
  const all = [rule, filter, and].map((element) => textOf(element ?? {}, 'Prefix'))
  const [prefix = '', second] = all.filter(Boolean)
  if (second !== undefined) throw new S3Error('MalformedXML', 'A rule can have only one Prefix.')
  if (filter === undefined) return { prefix, form: all[0] === undefined ? 'none' : 'prefix' }
  if (and !== undefined) return { prefix, form: 'and' }
  return prefix === '' && all[1] === undefined ? { prefix, form: 'empty-filter' } : { prefix }
}

function describeScope({ prefix: Prefix, form }: LifecycleRule): XmlFields {
  if (form === undefined) return { Filter: { Prefix } }
  const forms = {
    none: {},
    prefix: { Prefix },
    'empty-filter': { Filter: {} },
    and: { Filter: { And: { Prefix } } },
  }
  return forms[form]
}

/**
 * Rejects unknown child elements, because a rule would delete too much if one of its conditions
 * were ignored.
 * @throws S3Error NotImplemented if there is an unknown element
 */
function checkNames(element: XmlElement, known: readonly string[]): void {
  const unknown = Object.keys(element).find((name) => !known.includes(name))
  if (unknown === undefined) return
  throw new S3Error('NotImplemented', `Lifecycle rules do not support ${unknown}.`)
}

function daysOf(rule: XmlElement, name: string, field: string): number | undefined {
  const [element] = elementsOf(rule, name)
  if (element === undefined) return undefined
  checkNames(element, [field])
  const days = daysIn(element, field)
  if (days === undefined) throw new S3Error('MalformedXML')
  return days
}

function daysIn(element: XmlElement, name: string): number | undefined {
  const text = textOf(element, name)
  if (text === undefined) return undefined
  const days = Number(text)
  if (Number.isInteger(days) && days >= 1 && days <= DAYS_MAX) return days
  throw new S3Error('InvalidArgument', `'${name}' must be a positive integer, not ${text}`)
}

async function getLifecycle(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  const { lifecycle, transitionSize } = await buckets.settings(bucket, call.options)
  if (lifecycle === undefined) throw new S3Error('NoSuchLifecycleConfiguration')
  request.http.response.setHeader(TRANSITION_SIZE, transitionSize ?? TRANSITION_SIZES[0])
  sendXml(request, 'LifecycleConfiguration', { Rule: lifecycle.map(describe) })
}

function describe(rule: LifecycleRule): XmlFields {
  const { id, isEnabled, days, dateMs, dropsMarkers, earlierDays, uploadDays } = rule
  const date = dateMs === undefined ? {} : { Date: new Date(dateMs).toISOString() }
  const expires = (days ?? dateMs ?? dropsMarkers) !== undefined
  return {
    ID: id,
    ...describeScope(rule),
    Status: isEnabled ? 'Enabled' : 'Disabled',
    Expiration: expires
      ? { Days: days, ...date, ExpiredObjectDeleteMarker: dropsMarkers }
      : undefined,
    NoncurrentVersionExpiration: earlierDays && { NoncurrentDays: earlierDays },
    AbortIncompleteMultipartUpload: uploadDays && { DaysAfterInitiation: uploadDays },
  }
}

async function deleteLifecycle(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  await buckets.set(bucket, { lifecycle: undefined, transitionSize: undefined }, call.options)
  sendEmpty(request, 204)
}

const ofBucket = { on: 'bucket', selector: 'lifecycle' } as const
const writing = { ...ofBucket, verb: 'write' } as const
const name = 'BucketLifecycleConfiguration'

export const LIFECYCLE_OPERATIONS: readonly S3Operation[] = [
  { name: `Get${name}`, method: 'GET', ...ofBucket, verb: 'read', run: getLifecycle },
  { name: `Put${name}`, method: 'PUT', ...writing, run: putLifecycle },
  { name: 'DeleteBucketLifecycle', method: 'DELETE', ...writing, run: deleteLifecycle },
]
