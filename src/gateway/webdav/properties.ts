/**
 * The properties of files and folders: the live properties that WebDAV defines, and the dead
 * properties that clients set.
 */

import type { PathLock } from '../../drive/index.js'
import { storedType } from '../http/media-types.js'
import { escapeXml } from '../http/xml.js'
import type { PathInfo } from '../services.js'
import { type Dialect, urlPathOf } from './request.js'
import { childOf, childrenOf, DAV, dav, type XmlName, type XmlNode, xmlOf } from './xml.js'

/** Name of the extended attribute that stores the properties set by clients. */
export const ATTRIBUTE = 'user.webdav'
export const TOKEN = 'urn:uuid:'

export interface Resource {
  dialect: Dialect
  info: PathInfo
  locks: readonly PathLock[]
  /** Used and free space. It is only set for a folder, and only if the client asked for it. */
  space?: FolderSpace | undefined
}

export interface FolderSpace {
  usedBytes: number
  freeBytes: number
}

/** The properties that a client has requested. */
export type WantedProperties =
  | { kind: 'all'; also: readonly XmlName[] }
  | { kind: 'names' }
  | { kind: 'some'; names: readonly XmlName[] }

/**
 * For each live property, a function that returns its value as XML, or undefined if the resource
 * doesn't have it.
 */
const LIVE: Readonly<Record<string, (resource: Resource) => string | undefined>> = {
  resourcetype: ({ info }) => (info.kind === 'directory' ? dav('collection') : ''),
  displayname: ({ info }) => escapeXml(info.name),
  getcontentlength: ({ info }) => (info.kind === 'file' ? `${info.sizeBytes}` : undefined),
  getcontenttype: ({ info }) => (info.kind === 'file' ? storedType(info.name) : undefined),
  getetag: ({ info, dialect }) => {
    const etag = dialect.etagOf(info)
    return etag && escapeXml(etag)
  },
  // The root has no modification time until one is set explicitly.
  getlastmodified: ({ info }) => (mtimeOf(info) === 0 ? undefined : dateOf(info)),
  supportedlock: () =>
    ['exclusive', 'shared']
      .map((scope) => dav('lockentry', scopeOf(scope) + dav('locktype', dav('write'))))
      .join(''),
  // Quota properties (RFC 4331). They are left out of `allprop` responses because they are slow to
  // compute.
  'quota-available-bytes': ({ space }) => space && `${space.freeBytes}`,
  'quota-used-bytes': ({ space }) => space && `${space.usedBytes}`,
  lockdiscovery: ({ locks, dialect }) => locks.map((lock) => activeLock(lock, dialect)).join(''),
}

/** The properties that the node computes. */
export const LIVE_PROPERTIES: readonly XmlName[] = Object.keys(LIVE).map((name) => ({
  namespace: DAV,
  name,
}))

/**
 * Checks whether a property is live, meaning that it is controlled by the node rather than stored
 * for clients.
 */
export function isLive(property: XmlName, { properties }: Dialect): boolean {
  if (property.namespace === DAV) return Object.hasOwn(LIVE, property.name)
  return properties?.has(property) ?? false
}

/** Returns the modification time of an entry in milliseconds since the epoch. */
export function mtimeOf({ attributes }: Pick<PathInfo, 'attributes'>): number {
  return Number(attributes.mtimeNs / 1_000_000n)
}

/** Returns the modification time of an entry as an HTTP date. */
export function dateOf(info: PathInfo): string {
  return new Date(mtimeOf(info)).toUTCString()
}

function scopeOf(scope: string): string {
  return dav('lockscope', dav(scope))
}

/** Renders the `lockdiscovery` element for a list of locks. */
export function lockDiscovery(locks: readonly PathLock[], dialect: Dialect): string {
  return dav('lockdiscovery', locks.map((lock) => activeLock(lock, dialect)).join(''))
}

function activeLock(
  { id, path, isExclusive, isDeep, note, ttlMs }: PathLock,
  { prefix }: Dialect,
): string {
  return dav(
    'activelock',
    dav('locktype', dav('write')) +
      scopeOf(isExclusive ? 'exclusive' : 'shared') +
      dav('depth', isDeep ? 'infinity' : '0') +
      (note === '' ? '' : dav('owner', note)) +
      // A TTL of 0 means that another node holds the lock and doesn't report when it expires.
      dav('timeout', ttlMs === 0 ? 'Infinite' : `Second-${Math.ceil(ttlMs / 1000)}`) +
      dav('locktoken', dav('href', TOKEN + id)) +
      dav('lockroot', dav('href', escapeXml(urlPathOf({ path, kind: 'file' }, prefix)))),
  )
}

/** Returns the properties that clients have set on an entry, as XML keyed by namespace and name. */
export function storedIn({ attributes }: PathInfo): Map<string, string> {
  const bytes = attributes.user?.get(ATTRIBUTE)
  if (bytes === undefined) return new Map()
  try {
    const pairs: unknown[][] = JSON.parse(Buffer.from(bytes).toString())
    const areTexts = (pair: unknown[]): pair is [string, string] =>
      pair.length === 2 && pair.every((each) => typeof each === 'string')
    // Earlier versions of the node stored the WebDAV prefix in upper case.
    return new Map(
      pairs.filter(areTexts).map(([key, xml]) => [key, xml.replace(/(?<=<\/?)D:/g, 'd:')]),
    )
  } catch {
    // A program has overwritten the attribute with something else through a mounted folder.
    return new Map()
  }
}

/** Returns the map key for a property: its namespace and name, separated by a space. */
export function keyOf({ namespace, name }: XmlName): string {
  return `${namespace} ${name}`
}

function nameOf(key: string): XmlName {
  const at = key.lastIndexOf(' ')
  return { namespace: key.slice(0, at), name: key.slice(at + 1) }
}

/**
 * Returns the properties requested in the body of a PROPFIND. An empty body requests all
 * properties.
 */
export function wantedIn(document: XmlNode | undefined): WantedProperties {
  if (childOf(document, 'propname') !== undefined) return { kind: 'names' }
  const prop = childOf(document, 'prop')
  if (prop !== undefined) return { kind: 'some', names: childrenOf(prop) }
  return { kind: 'all', also: childrenOf(childOf(document, 'include')) }
}

/** Checks whether the requested properties include `lockdiscovery`. */
export function wantsLocks(wanted: WantedProperties): boolean {
  if (wanted.kind !== 'some') return wanted.kind === 'all'
  return wanted.names.some(({ namespace, name }) => namespace === DAV && name === 'lockdiscovery')
}

/** Returns the properties that the request lists explicitly by name. */
export function namedIn(wanted: WantedProperties): readonly XmlName[] {
  return wanted.kind === 'some' ? wanted.names : wanted.kind === 'all' ? wanted.also : []
}

/** Checks whether the requested properties include used or free space. */
export function wantsSpace(wanted: WantedProperties, { isGenerous }: Dialect): boolean {
  if (wanted.kind === 'all' && isGenerous) return true
  return namedIn(wanted).some(
    ({ namespace, name }) => namespace === DAV && name.startsWith('quota-'),
  )
}

/** Renders the `response` element with the requested properties of one file or folder. */
export function responseOf(resource: Resource, wanted: WantedProperties): string {
  const { info, dialect } = resource
  const stored = storedIn(info)
  const contentOf = (property: XmlName) => {
    if (!isLive(property, dialect)) return stored.get(keyOf(property))
    const own = dialect.properties?.contentOf(property, info)
    return own ?? (property.namespace === DAV ? LIVE[property.name]!(resource) : undefined)
  }
  const live = Object.keys(LIVE)
    .filter((name) => dialect.isGenerous || !name.startsWith('quota-'))
    .map((name) => ({ namespace: DAV, name }))
  const all = [...live, ...[...stored.keys()].map(nameOf)]
  const names = wanted.kind === 'some' ? wanted.names : all
  const found: string[] = []
  const missing: string[] = []
  for (const property of wanted.kind === 'all' ? [...names, ...wanted.also] : names) {
    const content = contentOf(property)
    if (content !== undefined) found.push(xmlOf(property, wanted.kind === 'names' ? '' : content))
    else if (wanted.kind === 'some') missing.push(xmlOf(property))
  }
  const isEmpty = found.length === 0 && missing.length === 0
  return responseElement(urlPathOf(info, dialect.prefix), [
    ...(found.length > 0 || isEmpty ? [{ status: '200 OK', properties: found }] : []),
    ...(missing.length > 0 ? [{ status: '404 Not Found', properties: missing }] : []),
  ])
}

/**
 * Renders a `response` element for a URL, with one `propstat` per group.
 * @param groups the XML of the properties, grouped by status
 */
export function responseElement(
  address: string,
  groups: readonly { status: string; properties: readonly string[] }[],
): string {
  const propstats = groups.map(({ status, properties }) =>
    dav('propstat', dav('prop', properties.join('')) + dav('status', `HTTP/1.1 ${status}`)),
  )
  return dav('response', dav('href', escapeXml(address)) + propstats.join(''))
}
