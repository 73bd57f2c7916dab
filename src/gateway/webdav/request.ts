/**
 * The representation of a WebDAV request, with helpers for its paths, its body and its response.
 */
import { type DpsError, toDpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PathLocks } from '../../drive/index.js'
import type { ApiCall } from '../api/api-call.js'
import { endEarly, type HttpCall } from '../http/http.js'
import { hostOf } from '../http/senders.js'
import { type ByteTransfer, segments } from '../routes/byte-transfer.js'
import type {
  FileEditing,
  NamespaceFiles,
  PathInfo,
  PolicyControl,
  QuotaControl,
} from '../services.js'
import { DavError } from './errors.js'
import { parseDocument, type XmlName, type XmlNode } from './xml.js'

export const PREFIX = '/dav'
/** Maximum size, in bytes, of an XML request body. This is enough for a thousand property names. */
export const XML_BYTES_MAX = 256 * 1024

export interface DavComponents {
  namespace: NamespaceFiles
  editing: Pick<FileEditing, 'setUserAttribute'>
  locks: Pick<PathLocks, 'lock' | 'refresh' | 'unlock' | 'on'>
  transfer: ByteTransfer
  quotas: Pick<QuotaControl, 'space'>
  policies: Pick<PolicyControl, 'show'>
}

/** The differences between plain WebDAV and a protocol that builds on it. */
export interface Dialect {
  /**
   * True if MOVE and COPY may only replace a file with another file. A sync client may be unaware
   * of a folder at the destination.
   */
  replacesOnlyFiles?: boolean
  /** The URL path of the root folder, without a trailing slash. */
  prefix: string
  /**
   * Converts a URL path to a namespace path. Returns undefined if the URL doesn't belong to this
   * protocol.
   * @throws DpsError if the path is invalid
   */
  pathIn(address: string): string | undefined
  etagOf(info: PathInfo | undefined): string | undefined
  /**
   * True if PROPFIND accepts any depth and defaults to 1, and `allprop` includes the quota
   * properties of folders.
   */
  isGenerous?: boolean
  /** True if the SHA-1 of an uploaded file is computed and stored with it. */
  keepsSha1?: boolean
  properties?: {
    /**
     * Checks whether the property is one of the dialect's additional live properties, which clients
     * can't store.
     */
    has(property: XmlName): boolean
    /**
     * Returns the value of a property as XML, or undefined if the dialect has no value for it. It
     * can also override a standard WebDAV property.
     */
    contentOf(property: XmlName, info: PathInfo): string | undefined
    /**
     * Returns the entry with the information that is slow to read filled in. It must be called
     * before `contentOf`.
     */
    complete(info: PathInfo, wanted: readonly XmlName[]): Promise<PathInfo>
    /**
     * Returns the setter of a live property, or undefined if clients can't set it. Removing the
     * property passes an empty string.
     */
    setterOf(property: XmlName): ((path: string, text: string) => Promise<void>) | undefined
  }
  /** Returns additional response headers for an entry that was read or written. */
  headersOf?(info: PathInfo, etag: string | undefined): Record<string, string>
}

export const PLAIN: Dialect = {
  prefix: PREFIX,
  pathIn: (address) => (`${address}/`.startsWith(`${PREFIX}/`) ? pathIn(address) : undefined),
  // Folders have no ETag, because it would change with every entry.
  etagOf: (info) => info?.cid && `"${formatCid(info.cid)}"`,
}

export interface DavRequest extends DavComponents {
  dialect: Dialect
  http: HttpCall
  call: ApiCall
  /** The namespace path of the request, without a trailing slash. */
  path: string
}

/**
 * Converts a URL path under `prefix` to a namespace path.
 * @throws INVALID_ARGUMENT if it contains a fragment or an invalid segment
 */
export function pathIn(path: string, prefix = PREFIX): string {
  // Some clients send a fragment by mistake, and ignoring it would address a different file.
  if (path.includes('#')) throw new DavError(400, `${path.slice(0, 200)} contains a URL fragment`)
  if (path === prefix || path === `${prefix}/`) return '/'
  return `/${segments(path, prefix).join('/')}`
}

/** Returns the percent-encoded URL path of an entry. For a folder, it ends with a slash. */
export function urlPathOf(
  { path, kind }: Pick<PathInfo, 'path' | 'kind'>,
  prefix = PREFIX,
): string {
  const names = path.split('/').filter((name) => name !== '')
  const end = kind === 'directory' ? '/' : ''
  return [prefix, ...names.map(encodeURIComponent)].join('/') + end
}

/**
 * Converts a URL from a `Destination` or `If` header to a namespace path.
 * @throws DavError if the URL points to another server or outside the dialect's root
 */
export function pathOfLink({ request }: HttpCall, link: string, dialect = PLAIN): string {
  const host = hostOf(request)
  // Proxies may change the scheme, so only the host is compared.
  const url = URL.parse(link, `http://${host}`)
  const isHere = url !== null && url.host === URL.parse(`${url.protocol}//${host}`)?.host
  const path = isHere ? dialect.pathIn(url.pathname) : undefined
  if (path !== undefined) return path
  throw new DavError(502, `${link.slice(0, 200)} is not under ${dialect.prefix}/ on this node`)
}

/**
 * Returns the namespace path in the request's `Destination` header.
 * @throws DavError if the destination is not on this server
 */
export function destinationOf(request: Pick<DavRequest, 'http' | 'dialect'>): string {
  return pathOfLink(request.http, headerOf(request, 'destination') ?? '', request.dialect)
}

/**
 * Checks whether a COPY or MOVE may replace its destination, which is the case unless it has
 * `Overwrite: F`.
 */
export function mayOverwrite(request: DavRequest): boolean {
  return headerOf(request, 'overwrite')?.toUpperCase() !== 'F'
}

/** Returns the first value of a request header. */
export function headerOf({ http }: Pick<DavRequest, 'http'>, name: string): string | undefined {
  const value = http.request.headers[name]
  return Array.isArray(value) ? value[0] : value
}

/**
 * Returns the request's `Depth` header in lower case, or `otherwise` if it is missing.
 * @throws DavError unless the depth is `0`, `1` or `infinity`
 */
export function depthOf(request: DavRequest, otherwise: string): string {
  const depth = headerOf(request, 'depth')?.toLowerCase() ?? otherwise
  if (['0', '1', 'infinity'].includes(depth)) return depth
  throw new DavError(400, `invalid Depth header: ${depth.slice(0, 20)}`)
}

/**
 * Reads the whole request body into a buffer.
 * @throws DavError if it is larger than `bytesMax`
 */
export async function readBytes({ http, transfer }: DavRequest, bytesMax: number): Promise<Buffer> {
  return transfer.withBody(http, async (source) => {
    const pieces: Uint8Array[] = []
    let bytes = 0
    for await (const piece of source) {
      bytes += piece.byteLength
      if (bytes > bytesMax)
        throw new DavError(413, `the request body is larger than ${bytesMax} bytes`)
      pieces.push(Buffer.from(piece))
    }
    return Buffer.concat(pieces)
  })
}

/**
 * Reads and parses an XML request body. Returns undefined if the body is empty.
 * @throws DavError if it is too large, is malformed or has a different root element
 */
export async function readDocument(
  request: DavRequest,
  root: string,
  namespace?: string,
): Promise<XmlNode | undefined> {
  const bytes = await readBytes(request, XML_BYTES_MAX)
  return bytes.byteLength === 0 ? undefined : parseDocument(bytes.toString(), root, namespace)
}

/** Options of a read that follows another one in the same request. */
export interface Reread {
  /**
   * Skips the round trip to the other voters. The replica already has every change that was
   * acknowledged before the request arrived, but maybe not those that the request has made.
   */
  stale?: boolean
}

/**
 * Returns the entry at a path, or undefined if there is none. Symlinks are treated as missing,
 * because WebDAV can't represent them.
 */
export async function statOf(
  { namespace, call }: Pick<DavRequest, 'namespace' | 'call'>,
  path: string,
  options: Reread = {},
): Promise<PathInfo | undefined> {
  try {
    const info = await namespace.stat(path, { ...call.options, ...options, scope: call.scope })
    return info.kind === 'symlink' ? undefined : info
  } catch (error) {
    // A path under a file doesn't exist either.
    if (['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) return undefined
    throw error
  }
}

/** Creates the 404 error for a path. */
export function notFound(path: string): DpsError {
  return new DavError(404, `${path} does not exist`)
}

/** Sets the dialect's additional response headers for an entry. */
export function describeEntry(
  { http, dialect }: DavRequest,
  info: PathInfo,
  etag: string | undefined,
): void {
  for (const header of Object.entries(dialect.headersOf?.(info, etag) ?? {}))
    http.response.setHeader(...header)
}

/** Sends the response to a request that has created or replaced the entry at a path. */
export async function sendWritten(
  request: DavRequest,
  path: string,
  status: number,
): Promise<void> {
  const info = request.dialect.headersOf && (await statOf(request, path))
  // Use the ETag of this write, because the entry may have been replaced since. A client must not
  // mistake the newer ETag for that of its own upload.
  const etag = request.http.response.getHeader('etag')?.toString()
  if (info !== undefined) describeEntry(request, info, etag)
  sendStatus(request, status)
}

/** Sends a response without a body. */
export function sendStatus({ http }: DavRequest, status: number): void {
  http.response.statusCode = status
  if (status !== 204) http.response.setHeader('content-length', 0)
  endEarly(http.request, http.response)
}
