/** PROPFIND and PROPPATCH. */

import { SerialQueue } from '../../base/index.js'
import { mayUse } from '../access/principal.js'
import { ResponseWriter } from '../http/body.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { PathInfo } from '../services.js'
import { DavError } from './errors.js'
import { checkLocks } from './lock-operations.js'
import { expectedVersion } from './preconditions.js'
import {
  ATTRIBUTE,
  describedAs,
  isLive,
  keyOf,
  responseOf,
  storedIn,
  wantedIn,
  wantsLocks,
  wantsSpace,
} from './properties.js'
import { addressOf, type DavRequest, depthOf, notFound, readDocument, statOf } from './request.js'
import { spaceReader } from './space.js'
import {
  childOf,
  childrenOf,
  contentOf,
  DAV,
  documentOf,
  type XmlName,
  type XmlNode,
  xmlOf,
} from './xml.js'

const XML_TYPE = 'application/xml; charset=utf-8'
/** One entry can have many properties, so a page of entries is not kept as a whole. */
const WRITTEN_CHARACTERS = 64 * 1024

export async function propfind(request: DavRequest): Promise<void> {
  const { namespace, locks, http, call, path, dialect } = request
  const depth = depthOf(request, 'infinity')
  const wanted = wantedIn(await readDocument(request, 'propfind'))
  const info = await statOf(request, path)
  if (info === undefined) throw notFound(path)
  if (depth === 'infinity' && info.kind === 'directory') {
    throw new DavError(403, 'ask for one folder after the other, with the header Depth: 1', {
      condition: 'propfind-finite-depth',
    })
  }
  const isListing = depth === '1' && info.kind === 'directory'
  if (isListing) await call.memory.reserveAnswer(LISTING_BYTES, call.options)
  const spaceOf = spaceReader(request)
  const describe = async (info: PathInfo) => {
    // The locks of the folders that lead to those of the caller name other people.
    const found =
      wantsLocks(wanted) && mayUse(call.principal, info.path)
        ? await locks.on(info.path, { ...call.options, stale: true })
        : []
    const hasSpace = info.kind === 'directory' && wantsSpace(wanted)
    const space = hasSpace ? await spaceOf(info) : undefined
    const whole = (await dialect.properties?.complete(info)) ?? info
    return responseOf({ info: whole, dialect, locks: found, space }, wanted)
  }
  const [start, end] = documentOf('multistatus')
  beginMultistatus(request)
  const writer = new ResponseWriter(http.response, call.memory)
  await writer.write(Buffer.from(start + (await describe(info))), call.options)
  if (isListing) {
    // One page after the other, so that large folders need no memory.
    const options = { ...call.options, stale: true, scope: call.scope }
    for await (const page of namespace.list(path, options)) {
      const seen = page.filter(({ kind }) => kind !== 'symlink')
      let text = ''
      for (const entry of seen) {
        text += await describe(entry)
        if (text.length < WRITTEN_CHARACTERS) continue
        await writer.write(Buffer.from(text), call.options)
        text = ''
      }
      await writer.write(Buffer.from(text), call.options)
    }
  }
  await writer.write(Buffer.from(end), call.options)
  http.response.end()
}

export function beginMultistatus({ http }: DavRequest): void {
  http.response.statusCode = 207
  http.response.setHeader('content-type', XML_TYPE)
  http.response.setHeader('cache-control', 'no-store')
}

interface Change {
  property: XmlNode
  isRemoval: boolean
}

/** All properties of a resource are one attribute, so two changes at once would lose one. */
const changing = new SerialQueue()

export async function proppatch(request: DavRequest): Promise<void> {
  const document = await readDocument(request, 'propertyupdate')
  const changes = childrenOf(document).flatMap((step): Change[] => {
    const isRemoval = step.name === 'remove'
    if (step.namespace !== DAV || !(isRemoval || step.name === 'set')) return []
    return childrenOf(childOf(step, 'prop')).map((property) => ({ property, isRemoval }))
  })
  if (changes.length === 0) throw new DavError(400, 'the XML changes no property')
  await checkLocks(request, [request.path])
  const info = await statOf(request, request.path)
  if (info === undefined) throw notFound(request.path)
  expectedVersion(request, info)
  const fixed = changes.filter(({ property }) => isLive(property, request.dialect))
  if (fixed.length === 0) await changing.run(() => store(request, changes))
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
    describedAs(
      addressOf(info, request.dialect.prefix),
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

/** Explorer and rclone set the time of a file by properties of their own. */
function mtimeIn(property: XmlNode): bigint | undefined {
  const text = contentOf(property).trim()
  const isSeconds = property.namespace === DAV && property.name === 'lastmodified'
  const isDate = property.name === 'Win32LastModifiedTime'
  const ms = isSeconds && /^\d{1,11}$/.test(text) ? Number(text) * 1000 : Date.parse(text)
  return (isSeconds || isDate) && !Number.isNaN(ms) ? BigInt(ms) * 1_000_000n : undefined
}
