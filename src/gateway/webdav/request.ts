/** One request of WebDAV: its paths, body and answers. */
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
/** Enough for the names of a thousand properties. */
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
  /** True if MOVE and COPY replace only a file by a file. A sync client may not have seen a folder that is in its way. */
  replacesOnlyFiles?: boolean
  /** The path of the root folder in addresses, without a slash at the end. */
  prefix: string
  /** The path in the namespace of a path in an address. Undefined if it is outside of this protocol. @throws DpsError */
  pathIn(address: string): string | undefined
  etagOf(info: PathInfo | undefined): string | undefined
  /** True if PROPFIND takes any depth, 1 by default, and all properties include the space of folders. */
  isGenerous?: boolean
  /** True if an uploaded file keeps its SHA-1. */
  keepsSha1?: boolean
  properties?: {
    /** Whether the property is a further live one. Clients can't store it. */
    has(property: XmlName): boolean
    /** XML, also to replace a property of WebDAV. Undefined if the dialect has no value. */
    contentOf(property: XmlName, info: PathInfo): string | undefined
    /** Call it before `contentOf`. Adds the facts that take time to read. */
    complete(info: PathInfo, wanted: readonly XmlName[]): Promise<PathInfo>
    /** Undefined unless clients can set this live property. A removed one gets an empty text. */
    setterOf(property: XmlName): ((path: string, text: string) => Promise<void>) | undefined
  }
  /** Further headers for an answer about an entry that was read or written. */
  headersOf?(info: PathInfo, etag: string | undefined): Record<string, string>
}

export const PLAIN: Dialect = {
  prefix: PREFIX,
  pathIn: (address) => (`${address}/`.startsWith(`${PREFIX}/`) ? pathIn(address) : undefined),
  // A folder has none, because it changes with each entry.
  etagOf: (info) => info?.cid && `"${formatCid(info.cid)}"`,
}

export interface DavRequest extends DavComponents {
  dialect: Dialect
  http: HttpCall
  call: ApiCall
  /** In the namespace, without a slash at the end. */
  path: string
}

/** The path in the namespace of a path in an address. @throws INVALID_ARGUMENT */
export function pathIn(path: string, prefix = PREFIX): string {
  // Some programs send a fragment by mistake, and mean another file.
  if (path.includes('#')) throw new DavError(400, `${path.slice(0, 200)} has a fragment`)
  if (path === prefix || path === `${prefix}/`) return '/'
  return `/${segments(path, prefix).join('/')}`
}

export function addressOf(
  { path, kind }: Pick<PathInfo, 'path' | 'kind'>,
  prefix = PREFIX,
): string {
  const names = path.split('/').filter((name) => name !== '')
  const end = kind === 'directory' ? '/' : ''
  return [prefix, ...names.map(encodeURIComponent)].join('/') + end
}

/** The path that a `Destination` or a link in `If` means. @throws DavError if it is on another server */
export function pathOfLink({ request }: HttpCall, link: string, dialect = PLAIN): string {
  const host = hostOf(request)
  // Proxies change the scheme, so only the name counts.
  const url = URL.parse(link, `http://${host}`)
  const isHere = url !== null && url.host === URL.parse(`${url.protocol}//${host}`)?.host
  const path = isHere ? dialect.pathIn(url.pathname) : undefined
  if (path !== undefined) return path
  throw new DavError(502, `${link.slice(0, 200)} is not below ${dialect.prefix}/ on this node`)
}

/** The path in the header `Destination`. @throws DavError */
export function destinationOf(request: Pick<DavRequest, 'http' | 'dialect'>): string {
  return pathOfLink(request.http, headerOf(request, 'destination') ?? '', request.dialect)
}

export function mayOverwrite(request: DavRequest): boolean {
  return headerOf(request, 'overwrite')?.toUpperCase() !== 'F'
}

export function headerOf({ http }: Pick<DavRequest, 'http'>, name: string): string | undefined {
  const value = http.request.headers[name]
  return Array.isArray(value) ? value[0] : value
}

/** @throws DavError */
export function depthOf(request: DavRequest, otherwise: string): string {
  const depth = headerOf(request, 'depth')?.toLowerCase() ?? otherwise
  if (['0', '1', 'infinity'].includes(depth)) return depth
  throw new DavError(400, `the header Depth can't be ${depth.slice(0, 20)}`)
}

/** @throws DavError if the body is longer */
export async function readBytes({ http, transfer }: DavRequest, bytesMax: number): Promise<Buffer> {
  return transfer.withBody(http, async (source) => {
    const pieces: Uint8Array[] = []
    let bytes = 0
    for await (const piece of source) {
      bytes += piece.byteLength
      if (bytes > bytesMax) throw new DavError(413, `the body has more than ${bytesMax} bytes`)
      pieces.push(Buffer.from(piece))
    }
    return Buffer.concat(pieces)
  })
}

/** Reads the XML in the body. Undefined if there is none. @throws DavError */
export async function readDocument(
  request: DavRequest,
  root: string,
  namespace?: string,
): Promise<XmlNode | undefined> {
  const bytes = await readBytes(request, XML_BYTES_MAX)
  return bytes.byteLength === 0 ? undefined : parseDocument(bytes.toString(), root, namespace)
}

/** Undefined if there is nothing at the path. Links can't be shown, so nothing is there either. */
export async function statOf(
  { namespace, call }: Pick<DavRequest, 'namespace' | 'call'>,
  path: string,
): Promise<PathInfo | undefined> {
  try {
    const info = await namespace.stat(path, { ...call.options, scope: call.scope })
    return info.kind === 'symlink' ? undefined : info
  } catch (error) {
    // Below a file there is nothing.
    if (['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) return undefined
    throw error
  }
}

export function notFound(path: string): DpsError {
  return new DavError(404, `${path} does not exist`)
}

export function describeEntry(
  { http, dialect }: DavRequest,
  info: PathInfo,
  etag: string | undefined,
): void {
  for (const header of Object.entries(dialect.headersOf?.(info, etag) ?? {}))
    http.response.setHeader(...header)
}

/** Answers a request that has created or replaced the entry at a path. */
export async function sendWritten(
  request: DavRequest,
  path: string,
  status: number,
): Promise<void> {
  const info = request.dialect.headersOf && (await statOf(request, path))
  // The entry may have been replaced since. A client must not take that tag for the one of its own bytes.
  const etag = request.http.response.getHeader('etag')?.toString()
  if (info !== undefined) describeEntry(request, info, etag)
  sendStatus(request, status)
}

export function sendStatus({ http }: DavRequest, status: number): void {
  http.response.statusCode = status
  if (status !== 204) http.response.setHeader('content-length', 0)
  endEarly(http.request, http.response)
}
