/**
 * Takes out of an answer what may differ between two clusters: ids, versions, times and free space.
 * Nothing else.
 */
import { S3_VERSIONS_ATTRIBUTE } from '../../src/metadata/index.js'
import type { S3Answer } from '../support/s3-client.js'
import type { Draw } from './draw.js'

/** Fields with numbers that later calls send back. */
const NUMBERS = new Set(['version', 'number', 'change', 'handle', 'height'])
const IDS = /^(\w*Id|\w*[iI]ndex|hash|root|secret|password|challenge|addrs|term|epoch)$/
const TIMES = /(AtMs|UntilMs|[tT]imeMs|timeNs|HeardMs|ContactMs|^time|^expires)$/
/** Only that of policies and of Nextcloud's accounts. What a quota has used is compared. */
const FREE_SPACE = /^(\w*\.usableBytes|quota\.(free|total|quota|relative))$/

const HEADERS =
  /^(date|last-modified|upload-expires|content-length|set-cookie|dps-page-key|dps-version|x-amz-(copy-source-)?version-id|x-amz-id-2|(x-amz-|x-)request-id|lock-token|oc-fileid)$/
const ELEMENTS =
  /<((?:\w+:)?(?:LastModified|CreationDate|Initiated|\w*VersionId\w*|\w*UploadId\w*|RequestId|HostId|getlastmodified|creationdate|timeout))>[^<]+/g
const IN_TEXTS = [
  /(?<=#app-login=).+/g,
  /\b[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}\b/g,
  /(?<=\b(version|handle|change|block|height|user) )\d+/g,
  /(?<=\b(token|link|device) )[\da-f]{8,}/g,
  /(?<=\bS3 key )[A-Z2-7]{20}/g,
  /(?<=\/v1\/uploads\/)[\w-]+/g,
]

/** For decoded messages and JSON. Also remembers the ids and versions that the user is told. */
export function comparable(draw: Draw, value: unknown, field = '', parent = ''): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64')
  if (typeof value === 'string' && value.startsWith('dpsdevice1')) return '*'
  if (parent === 'poll' && field === 'token') return '*'
  if (IDS.test(field) || FREE_SPACE.test(`${parent}.${field}`)) return '*'
  if (Array.isArray(value)) {
    // Tokens are listed in the order of their random ids.
    const items =
      field === 'tokens'
        ? value.toSorted((a, b) => a.label.localeCompare(b.label) || a.createdAtMs - b.createdAtMs)
        : value
    return items.map((item) => comparable(draw, item, field, parent))
  }
  if (typeof value === 'object' && value !== null) {
    // Its value is the version since which a bucket keeps versions.
    if ('name' in value && value.name === S3_VERSIONS_ATTRIBUTE) return value.name
    const fields = Object.entries(value).filter(([name]) => name !== '$typeName')
    return Object.fromEntries(
      fields.map(([name, each]) => [name, comparable(draw, each, name, field)]),
    )
  }
  if (!value) return value
  if (TIMES.test(field)) return '*'
  if (field === 'id' || (NUMBERS.has(field) && typeof value === 'number')) {
    // Of all ids, calls take only those of tokens and logins.
    const kind = parent === 'logins' ? 'login' : field
    if (kind !== 'id' || parent.startsWith('token'))
      draw.world.told.add(kind, value as string | number)
    return '*'
  }
  return typeof value === 'string' ? comparableText(draw, value) : value
}

export function comparableHttp(draw: Draw, { status, headers, bytes, text }: S3Answer): unknown {
  const type = headers.get('content-type') ?? ''
  const shown = [...headers].map(([name, value]) => [
    name,
    HEADERS.test(name) ? '*' : comparableText(draw, value),
  ])
  const body = () => {
    if (type.includes('zip')) return filesIn(bytes)
    if (type.includes('xml')) return comparableText(draw, text.replace(ELEMENTS, '<$1>*'))
    if (!type.includes('json')) return comparableText(draw, bytes.toString('latin1'))
    return comparable(
      draw,
      text
        .split('\n')
        .filter(Boolean)
        .map((line) => JSON.parse(line, withNumbers)),
    )
  }
  return { status, headers: Object.fromEntries(shown), body: body() }
}

/** The API's JSON has 64-bit integers as strings. */
function withNumbers(field: string, value: unknown): unknown {
  const isNumber = (NUMBERS.has(field) || field === 'id') && /^\d{1,15}$/.test(`${value}`)
  return isNumber ? Number(value) : value
}

function comparableText({ ids, world }: Draw, text: string): string {
  const named = [...ids, ...world.names].reduce(
    (rest, name) => rest.replaceAll(patternOf(name), '*'),
    text,
  )
  return IN_TEXTS.reduce((rest, pattern) => rest.replace(pattern, '*'), named)
}

/** A number must not match a part of another one, for example of a year. */
function patternOf(name: string): string | RegExp {
  return /^\d+$/.test(name) ? new RegExp(`(?<!\\d\\.?)${name}(?!\\.?\\d)`, 'g') : name
}

/** The checksum, sizes and name of each file in the central directory of a zip file. */
function filesIn(zip: Buffer): string[] {
  const files: string[] = []
  for (let at = zip.indexOf('PK\x01\x02'); at >= 0; at = zip.indexOf('PK\x01\x02', at + 1)) {
    const name = zip.toString('utf8', at + 46, at + 46 + zip.readUInt16LE(at + 28))
    files.push(`${zip.toString('hex', at + 16, at + 28)} ${name}`)
  }
  return files
}
