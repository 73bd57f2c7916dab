/** The WebDAV methods PROPFIND and PROPPATCH. */

import { DpsError, SerialQueue, toDpsError } from '../../base/index.js'
import { mayUse } from '../access/principal.js'
import { ResponseWriter } from '../http/body.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { PathInfo } from '../services.js'
import { DavError } from './errors.js'
import { checkLocks } from './lock-operations.js'
import { expectedVersion } from './preconditions.js'
import {
  ATTRIBUTE,
  isLive,
  keyOf,
  namedIn,
  responseElement,
  responseOf,
  storedIn,
  type WantedProperties,
  wantedIn,
  wantsLocks,
  wantsSpace,
} from './properties.js'
import {
  type DavRequest,
  depthOf,
  headerOf,
  notFound,
  readDocument,
  statOf,
  urlPathOf,
} from './request.js'
import { spaceReader } from './space.js'
import {
  childOf,
  childrenOf,
  contentOf,
  DAV,
  documentOf,
  textIn,
  type XmlName,
  type XmlNode,
  xmlOf,
} from './xml.js'

const XML_TYPE = 'application/xml; charset=utf-8'
/**
 * Number of buffered characters at which the response is flushed. An entry can have many
 * properties, so even a single page is not buffered as a whole.
 */
const WRITTEN_CHARACTERS = 64 * 1024

/**
 * A callback that is run on each listed entry. It aborts the response by throwing if the entry must
 * not be sent in its current state.
 */
export type EntryCheck = (info: PathInfo) => void

/**
 * Handles PROPFIND by streaming the properties of an entry and, depending on `Depth`, of the
 * entries under it.
 * @param prepare called before the entry is read. It may return a check to run on each listed entry
 */
export async function propfind(
  request: DavRequest,
  prepare?: (
    request: DavRequest,
    wanted: WantedProperties,
    depth: number,
  ) => Promise<EntryCheck | undefined>,
): Promise<void> {
  const { call, path } = request
  const depth = levelsOf(request)
  const wanted = wantedIn(await readDocument(request, 'propfind'))
  const check = await prepare?.(request, wanted, depth)
  const info = await statOf(request, path)
  if (info === undefined) throw notFound(path)
  const isListing = depth > 0 && info.kind === 'directory'
  if (isListing && depth > 1 && !request.dialect.isGenerous) {
    throw new DavError(
      403,
      'recursive listings are not supported; list one folder at a time with Depth: 1',
      {
        condition: 'propfind-finite-depth',
      },
    )
  }
  if (isListing) await call.memory.reserveResponse(LISTING_BYTES, call.options)
  const pages = treeOf(request, info, isListing ? depth : 0)
  await sendProperties(request, wanted, check === undefined ? pages : checked(pages, check))
}

async function* checked(pages: AsyncIterable<PathInfo[]>, check: EntryCheck) {
  for await (const page of pages) {
    page.forEach(check)
    yield page
  }
}

/**
 * Returns the depth of a PROPFIND as a number of levels, which may be infinite.
 * @throws DavError if the `Depth` header is invalid
 */
function levelsOf(request: DavRequest): number {
  const { isGenerous } = request.dialect
  const header = headerOf(request, 'depth') ?? '1'
  if (isGenerous && /^\d{1,4}$/.test(header)) return Number(header)
  return Number(depthOf(request, 'infinity').replace('infinity', 'Infinity'))
}

/**
 * Yields an entry and its descendants down to `depth` levels. Entries are yielded page by page, so
 * large folders are never held in memory.
 *
 * @throws UNAVAILABLE if a subfolder disappears during the listing. A 404 would make the client
 *   think that the entry itself was deleted
 */
export async function* treeOf(
  { namespace, call }: DavRequest,
  top: PathInfo,
  depth: number,
): AsyncGenerator<PathInfo[]> {
  yield [top]
  const options = { ...call.options, stale: true, scope: call.scope }
  const todo = depth > 0 ? [{ path: top.path, left: depth }] : []
  for (let folder = todo.pop(); folder !== undefined; folder = todo.pop()) {
    const left = folder.left - 1
    try {
      for await (const page of namespace.list(folder.path, options)) {
        for (const { kind, path } of page)
          if (left > 0 && kind === 'directory') todo.push({ path, left })
        yield page.filter(({ kind }) => kind !== 'symlink')
      }
    } catch (cause) {
      if (folder.path === top.path || toDpsError(cause).code !== 'NOT_FOUND') throw cause
      const message = `${folder.path} was moved or removed during the listing`
      throw new DpsError('UNAVAILABLE', message, { cause, hint: 'try again' })
    }
  }
}

/**
 * Streams a multistatus response with the properties of the given entries. An error that occurs
 * before the first page is still sent with its own status.
 */
export async function sendProperties(
  request: DavRequest,
  wanted: WantedProperties,
  pages: AsyncIterable<PathInfo[]> | PathInfo[][],
): Promise<void> {
  const { locks, http, call, dialect } = request
  const spaceOf = spaceReader(request)
  const [hasLocks, hasSpace] = [wantsLocks(wanted), wantsSpace(wanted, dialect)]
  const describe = async (info: PathInfo) => {
    // Omit the locks of folders that merely lead to the caller's folders, because they identify
    // other users.
    const found =
      hasLocks && mayUse(call.principal, info.path)
        ? await locks.on(info.path, { ...call.options, stale: true })
        : []
    const space = hasSpace && info.kind === 'directory' ? await spaceOf(info) : undefined
    const whole = (await dialect.properties?.complete(info, namedIn(wanted))) ?? info
    return responseOf({ info: whole, dialect, locks: found, space }, wanted)
  }
  const [start, end] = documentOf('multistatus')
  const writer = new ResponseWriter(http.response, call.memory)
  let text = start
  const flush = async () => {
    if (!http.response.headersSent) beginMultistatus(request)
    await writer.write(Buffer.from(text), call.options)
    text = ''
  }
  for await (const page of pages) {
    for (const entry of page) {
      text += await describe(entry)
      if (text.length >= WRITTEN_CHARACTERS) await flush()
    }
  }
  text += end
  await flush()
  http.response.end()
}

/** Sets the status and headers of a 207 Multi-Status response. */
export function beginMultistatus({ http }: DavRequest): void {
  http.response.statusCode = 207
  http.response.setHeader('content-type', XML_TYPE)
  http.response.setHeader('cache-control', 'no-store')
}

interface Change {
  property: XmlNode
  isRemoval: boolean
}

/**
 * Serialises property updates. All properties of a resource are stored in one extended attribute,
 * so concurrent updates would overwrite each other.
 */
const changing = new SerialQueue()

/**
 * Handles PROPPATCH by setting and removing properties. If any of them is read-only, nothing is
 * changed.
 */
export async function proppatch(request: DavRequest): Promise<void> {
  const document = await readDocument(request, 'propertyupdate')
  const changes = childrenOf(document).flatMap((step): Change[] => {
    const isRemoval = step.name === 'remove'
    if (step.namespace !== DAV || !(isRemoval || step.name === 'set')) return []
    return childrenOf(childOf(step, 'prop')).map((property) => ({ property, isRemoval }))
  })
  if (changes.length === 0) throw new DavError(400, 'the request does not change any property')
  await checkLocks(request, [request.path])
  const info = await statOf(request, request.path)
  if (info === undefined) throw notFound(request.path)
  expectedVersion(request, info)
  const { dialect } = request
  const live = changes.filter(({ property }) => isLive(property, dialect))
  const fixed = live.filter(({ property }) => !dialect.properties?.setterOf(property))
  if (fixed.length === 0) {
    for (const { property, isRemoval } of live)
      await dialect.properties?.setterOf(property)?.(info.path, isRemoval ? '' : textIn(property))
    const dead = changes.filter((change) => !live.includes(change))
    if (dead.length > 0) await changing.run(() => store(request, dead))
  }
  const shown = (some: readonly Change[]) => some.map(({ property }) => xmlOf(nameOf(property)))
  const others = changes.filter((change) => !fixed.includes(change))
  const groups =
    fixed.length === 0
      ? [{ status: '200 OK', properties: shown(changes) }]
      : [
          { status: '403 Forbidden', properties: shown(fixed) },
          { status: '424 Failed Dependency', properties: shown(others) },
        ]
  const text = documentOf('multistatus').join(
    responseElement(
      urlPathOf(info, request.dialect.prefix),
      groups.filter(({ properties }) => properties.length > 0),
    ),
  )
  beginMultistatus(request)
  const { http, call } = request
  await new ResponseWriter(http.response, call.memory).write(Buffer.from(text), call.options)
  http.response.end()
}

function nameOf({ namespace, name }: XmlNode): XmlName {
  return { namespace, name }
}

async function store(request: DavRequest, changes: readonly Change[]): Promise<void> {
  const { editing, namespace, call, path } = request
  const info = await statOf(request, path)
  if (info === undefined) throw notFound(path)
  const stored = storedIn(info)
  let mtimeNs: bigint | undefined
  for (const { property, isRemoval } of changes) {
    if (isRemoval) stored.delete(keyOf(property))
    else stored.set(keyOf(property), contentOf(property))
    mtimeNs = (isRemoval ? undefined : mtimeIn(property)) ?? mtimeNs
  }
  const value = Buffer.from(JSON.stringify([...stored]))
  const isThere = info.attributes.user?.has(ATTRIBUTE) === true
  if (stored.size > 0) {
    await editing.setUserAttribute(path, { name: ATTRIBUTE, value }, call.options)
  } else if (isThere) {
    await editing.setUserAttribute(path, { name: ATTRIBUTE }, call.options)
  }
  if (mtimeNs !== undefined) await namespace.setAttributes(path, { mtimeNs }, call.options)
}

/**
 * Returns the modification time, in nanoseconds, that a property sets, if any. Windows Explorer and
 * rclone each use their own property for this.
 */
function mtimeIn(property: XmlNode): bigint | undefined {
  const text = contentOf(property).trim()
  const isSeconds = property.namespace === DAV && property.name === 'lastmodified'
  const isDate = property.name === 'Win32LastModifiedTime'
  const ms = isSeconds && /^\d{1,11}$/.test(text) ? Number(text) * 1000 : Date.parse(text)
  return (isSeconds || isDate) && !Number.isNaN(ms) ? BigInt(ms) * 1_000_000n : undefined
}
