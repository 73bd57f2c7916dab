/**
 * Parses the query of a SEARCH request: `basicsearch` from RFC 5323, with the properties that are
 * searchable in Nextcloud.
 */
import { unescape as decode } from 'node:querystring'
import { likeMatcher } from '../../base/index.js'
import type { PathInfo } from '../services.js'
import { DavError } from '../webdav/errors.js'
import { keyOf, type WantedProperties, wantedIn } from '../webdav/properties.js'
import { childOf, childrenOf, DAV, NC, OC, textIn, type XmlNode } from '../webdav/xml.js'
import { FAVORITE, mediaTypeOf, modifiedSOf } from './dialect.js'
import { fileIdOf } from './file-ids.js'

/** Default number of results, the same as in Nextcloud. */
const RESULTS = 100
const OPERATORS_MAX = 100
/** Maximum number of results. This is the largest limit that the iOS app requests. */
const RESULTS_MAX = 100_000
/** Maximum total length of all patterns in a query. It bounds the matching work per name. */
const CHARACTERS_MAX = 1024

export type Candidate = Pick<
  PathInfo,
  'name' | 'kind' | 'id' | 'attributes' | 'ctimeNs' | 'sizeBytes'
>
type Value = string | number
type Test = (entry: Candidate) => boolean

export interface SearchQuery {
  /** URL path of the folder to search, such as `/remote.php/dav/files/ann/photos`. */
  address: string
  wanted: WantedProperties
  accepts: Test
  /** Orders the results. The order is total: two different entries never compare as equal. */
  compare(a: Candidate, b: Candidate): number
  limit: number
  /** The `oc:fileid` to look up. Set only if that is the query's sole condition. */
  fileId?: number
}

/** Information about the caller that is needed to evaluate a query. */
export interface Searcher {
  name: string
  favorites: ReadonlySet<number>
}

interface Field {
  read(entry: Candidate, searcher: Searcher): Value
  parse(literal: string): Value
}

const text = (read: Field['read']): Field => ({ read, parse: (literal) => literal })
/**
 * Defines an integer field. Trailing text is ignored, because nc-py-api also passes `oc:id`, which
 * starts with the file ID.
 */
const count = (read: Field['read']): Field => ({
  read,
  parse: (literal) => Number.parseInt(literal, 10),
})
/**
 * Defines a time field. It accepts seconds, which the Android app sends, or a date, which the iOS
 * app sends.
 */
const time = (read: Field['read']): Field => ({
  read,
  parse: (literal) => (/^-?\d+$/.test(literal) ? Number(literal) : Date.parse(literal) / 1000),
})
const changedSOf = ({ ctimeNs }: Candidate) => Number(ctimeNs / 1_000_000_000n)

const FILE_ID = `${OC} fileid`
const FIELDS: Readonly<Record<string, Field>> = {
  [`${DAV} displayname`]: text(({ name }) => name),
  [`${DAV} getcontenttype`]: text(mediaTypeOf),
  [`${DAV} getlastmodified`]: time(modifiedSOf),
  // The drive stores only two timestamps. Apps set the modification time of a photo to the time it
  // was taken.
  [`${DAV} creationdate`]: time(modifiedSOf),
  [`${NC} metadata-photos-original_date_time`]: time(modifiedSOf),
  [`${NC} upload_time`]: time(changedSOf),
  [`${NC} last_activity`]: time(changedSOf),
  [`${OC} size`]: count(({ sizeBytes }) => sizeBytes),
  [FILE_ID]: count(fileIdOf),
  [`${OC} owner-id`]: text((_, { name }) => name),
  [FAVORITE]: {
    read: ({ id }, { favorites }) => Number(favorites.has(id)),
    parse: (literal) => Number(['1', 'yes', 'true'].includes(literal)),
  },
}

const COMPARISONS = new Map<string, (a: Value, b: Value) => boolean>([
  ['eq', (a, b) => a === b],
  ['lt', (a, b) => a < b],
  ['lte', (a, b) => a <= b],
  ['gt', (a, b) => a > b],
  ['gte', (a, b) => a >= b],
])

/**
 * Parses a search request into a query.
 * @param document the `searchrequest` element
 * @throws DavError if the request is malformed or uses unsupported features
 */
export function queryIn(document: XmlNode | undefined, searcher: Searcher): SearchQuery {
  const search = childOf(document, 'basicsearch')
  const scopes = childrenOf(childOf(search, 'from'))
  if (scopes.length !== 1) throw new DavError(400, 'a search must have exactly one scope')
  // Most clients don't percent-encode the scope, and omit the `/remote.php/dav/` prefix.
  const names = decode(textIn(childOf(scopes[0], 'href'))).replace(
    /^.*?\/remote\.php\/dav\/|^\//,
    '',
  )
  const conditions = childrenOf(childOf(search, 'where'))
  const cost = { operators: 0, characters: 0 }
  const tests = conditions.map((condition) => testOf(condition, searcher, cost))
  const orders = childrenOf(childOf(search, 'orderby')).map((order) => ({
    field: fieldIn(order),
    sign: childOf(order, 'descending') === undefined ? 1 : -1,
  }))
  if (orders.length > Object.keys(FIELDS).length) throw tooLong()
  const limit = textIn(childOf(childOf(search, 'limit'), 'nresults'))
  if (!/^\d*$/.test(limit)) throw new DavError(400, 'the search limit must be a number')
  const [only] = conditions
  const isById = conditions.length === 1 && only?.name === 'eq' && fieldIn(only) === FIELDS[FILE_ID]
  return {
    address: `/remote.php/dav/${names.split('/').map(encodeURIComponent).join('/')}`,
    wanted: wantedIn(childOf(search, 'select')),
    accepts: (entry) => entry.kind !== 'symlink' && tests.every((test) => test(entry)),
    compare: (a, b) => {
      for (const { field, sign } of orders) {
        const [first, second] = [field.read(a, searcher), field.read(b, searcher)]
        if (first !== second) return first < second ? -sign : sign
      }
      return a.id - b.id
    },
    limit: Math.min(Number(limit) || RESULTS, RESULTS_MAX),
    ...(isById && { fileId: Number.parseInt(textIn(childOf(only, 'literal')), 10) }),
  }
}

function testOf(
  operator: XmlNode,
  searcher: Searcher,
  cost: { operators: number; characters: number },
): Test {
  if (++cost.operators > OPERATORS_MAX) throw tooLong()
  const { name } = operator
  if (name === 'is-collection') return ({ kind }) => kind === 'directory'
  if (name === 'and' || name === 'or' || name === 'not') {
    const tests = childrenOf(operator).map((each) => testOf(each, searcher, cost))
    if (name === 'or') return (entry) => tests.some((test) => test(entry))
    return (entry) => tests.every((test) => test(entry)) === (name === 'and')
  }
  const { read, parse } = fieldIn(operator)
  const literal = textIn(childOf(operator, 'literal'))
  if (name === 'like') {
    cost.characters += literal.length
    if (cost.characters > CHARACTERS_MAX) throw tooLong()
    const matches = likeMatcher(literal)
    return (entry) => matches(`${read(entry, searcher)}`)
  }
  const [holds, value] = [COMPARISONS.get(name), parse(literal)]
  if (holds === undefined)
    throw new DavError(400, `unsupported search operator: ${name.slice(0, 100)}`)
  if (Number.isNaN(value))
    throw new DavError(400, `${literal.slice(0, 100)} is not a number or a date`)
  return (entry) => holds(read(entry, searcher), value)
}

function fieldIn(parent: XmlNode): Field {
  const [property] = childrenOf(childOf(parent, 'prop'))
  const field = property && FIELDS[keyOf(property)]
  if (field !== undefined) return field
  throw new DavError(400, `unsupported search property: ${(property ?? parent).name.slice(0, 100)}`)
}

function tooLong(): DavError {
  return new DavError(400, 'the search has too many conditions, or they are too long')
}
