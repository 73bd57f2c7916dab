/** The WebDAV methods GET, PUT, MKCOL, DELETE, COPY and MOVE. */

import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import { raceSignal } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import { hashing } from '../../drive/index.js'
import { keptAttributes } from '../../metadata/index.js'
import { openOptionsOf } from '../routes/byte-transfer.js'
import type { PathInfo } from '../services.js'
import { checksumOf, verified } from './checksums.js'
import { DavError } from './errors.js'
import { checkLocks, checkParent } from './lock-operations.js'
import { expectedVersion } from './preconditions.js'
import { ATTRIBUTE, dateOf } from './properties.js'
import {
  type DavRequest,
  depthOf,
  describeEntry,
  destinationOf,
  headerOf,
  mayOverwrite,
  notFound,
  type Reread,
  readBytes,
  sendStatus,
  sendWritten,
  statOf,
} from './request.js'

/** Maximum number of body bytes that are read from a request that should not have a body. */
const BODY_BYTES_MAX = 64 * 1024
const REREAD: Reread = { stale: true }

/** For each folder that a MKCOL is creating, a promise that resolves once that has ended. */
const creating = new Map<string, Promise<void>>()

/**
 * Handles GET and HEAD by sending the file at the request's path. Folders are rejected with 405.
 */
export async function get(request: DavRequest): Promise<void> {
  const { namespace, transfer, http, call, path } = request
  const info = await statOf(request, path)
  if (info === undefined) throw notFound(path)
  if (info.kind === 'directory') {
    throw new DavError(405, `${path} is a folder`, { hint: 'open it in the web app' })
  }
  const content = await namespace.open(path, openOptionsOf(http, call))
  http.response.setHeader('last-modified', dateOf(content.info))
  if (content.info.version === info.version)
    describeEntry(request, info, request.dialect.etagOf(info))
  const sent = { content, filename: content.info.name, cacheControl: 'private, no-cache' }
  await transfer.send(http, sent, call)
}

/**
 * Handles PUT by storing the request body as a file, which replaces any existing file at the path.
 */
export async function put(request: DavRequest): Promise<void> {
  const { namespace, http, call, path, dialect } = request
  const hash = dialect.keepsSha1 ? createHash('SHA1') : undefined
  await writeFile(request, (options) =>
    withFileBody(request, async (source) => {
      const sha1 = hash && (() => hash.copy().digest())
      const put = { ...options, exactly: true, hasRead: true, sha1 }
      const { cid } = await namespace.putFile(
        hash ? hashing(source, [hash]) : source,
        path,
        put,
        call.options,
      )
      http.response.setHeader('etag', `"${formatCid(cid)}"`)
    }),
  )
}

/**
 * Checks the locks and preconditions for writing a file at the request's path, calls `write` to
 * commit it, and sends the response.
 */
export async function writeFile(
  request: DavRequest,
  write: (options: { version?: number; attributes: { mtimeNs?: bigint } }) => Promise<void>,
): Promise<void> {
  const { namespace, http, call, path } = request
  const before = await statOf(request, path)
  if (before?.kind === 'directory' || path === '/') throw new DavError(405, `${path} is a folder`)
  // Nextcloud's iOS app doesn't create the folders for its photos.
  const makesFolders = headerOf(request, 'x-nc-webdav-auto-mkcol') === '1'
  if (!makesFolders) await checkParent(request, path, REREAD)
  await checkLocks(request, [path], { ...REREAD, isMember: before === undefined })
  const expected = expectedVersion(request, before)
  if (makesFolders && (await statOf(request, posix.dirname(path), REREAD))?.kind !== 'directory')
    await namespace.mkdir(posix.dirname(path), { parents: true }, call.options)
  const mtimeNs = mtimeIn(headerOf(request, 'x-oc-mtime'))
  await write({ ...expected, attributes: mtimeNs ? { mtimeNs } : {} })
  if (mtimeNs) http.response.setHeader('x-oc-mtime', 'accepted')
  await sendWritten(request, path, before === undefined ? 201 : 204)
}

/**
 * Passes the body of a PUT to `work`. The stream ends with an error if its length or checksum
 * doesn't match the headers.
 */
export function withFileBody(
  request: DavRequest,
  work: (source: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<void> {
  // `OC-Chunked` belongs to ownCloud's original chunked upload protocol.
  if (['content-range', 'oc-chunked'].some((name) => headerOf(request, name) !== undefined)) {
    throw new DavError(400, 'PUT replaces the whole file')
  }
  const checksum = checksumOf(request)
  return request.transfer.withBody(request.http, (source) => {
    const whole = complete(source, headerOf(request, 'x-expected-entity-length'))
    return work(checksum === undefined ? whole : verified(whole, checksum))
  })
}

/**
 * Passes the data through, and throws at the end if its length is not as expected. Finder uploads
 * without `Content-Length`, but gives the length in a custom header.
 */
async function* complete(
  source: AsyncIterable<Uint8Array>,
  expected: string | undefined,
): AsyncGenerator<Uint8Array> {
  let bytes = 0
  for await (const piece of source) {
    bytes += piece.byteLength
    yield piece
  }
  if (expected === undefined || Number(expected) === bytes) return
  throw new DavError(400, `the file ended after ${bytes} of ${expected} bytes`)
}

/**
 * Parses an `X-OC-Mtime` header from seconds into nanoseconds. rclone and ownCloud clients send
 * this header.
 */
function mtimeIn(header: string | undefined): bigint | undefined {
  const seconds = /^(\d{1,11})(\.\d+)?$/.exec(header ?? '')?.[1]
  return seconds === undefined ? undefined : BigInt(seconds) * 1_000_000_000n
}

/** Handles MKCOL by creating a folder. Its parent must already exist. */
export async function mkcol(request: DavRequest): Promise<void> {
  const { namespace, call, path } = request
  if ((await readBytes(request, BODY_BYTES_MAX)).byteLength > 0) {
    throw new DavError(415, 'MKCOL does not accept a request body')
  }
  // Parallel transfers all create their folder first. One command is enough for them.
  for (;;) {
    if ((await statOf(request, path)) !== undefined)
      throw new DavError(405, `${path} already exists`)
    await checkParent(request, path, REREAD)
    expectedVersion(request, undefined)
    await checkLocks(request, [path], { ...REREAD, isMember: true })
    const other = creating.get(path)
    if (other === undefined) break
    await raceSignal(other, call.options.signal)
  }
  const made = namespace.mkdir(path, {}, call.options)
  const forget = () => void creating.delete(path)
  creating.set(path, made.then(forget, forget))
  await made
  await sendWritten(request, path, 201)
}

/**
 * Handles DELETE by removing a file, or a folder with everything in it, and releasing their locks.
 */
export async function remove(request: DavRequest): Promise<void> {
  const { path } = request
  if (path === '/') throw new DavError(403, 'the root folder can’t be deleted')
  const info = await statOf(request, path)
  if (info === undefined) throw notFound(path)
  expectedVersion(request, info)
  await checkLocks(request, [path], { isMember: true, isWithBelow: true })
  await removeWithLocks(request, path, info)
  sendStatus(request, 204)
}

async function removeWithLocks(
  request: DavRequest,
  path: string,
  { kind, version }: PathInfo,
): Promise<void> {
  const { namespace, call } = request
  const held = await request.locks.on(path, { ...call.options, isWithBelow: true })
  // Concurrent changes inside a folder don't prevent its removal.
  await namespace.remove(
    path,
    kind === 'directory' ? { recursive: true } : { version },
    call.options,
  )
  await endLocks(request, path, held)
}

/**
 * Releases the locks at or under a path that is deleted or moved. A lock belongs to a URL, and must
 * not outlive the resource there.
 */
async function endLocks(
  { locks, call }: DavRequest,
  path: string,
  held: Awaited<ReturnType<DavRequest['locks']['on']>>,
): Promise<void> {
  for (const lock of held) {
    if (`${lock.path}/`.startsWith(`${path}/`)) await locks.unlock(lock.path, lock.id, call.options)
  }
}

/** Handles COPY of a file or folder. With `Depth: 0`, a folder is created without its contents. */
export async function copy(request: DavRequest): Promise<void> {
  const { namespace, call, path } = request
  const depth = depthOf(request, 'infinity')
  await transferTo(request, async ({ to, info, versions }) => {
    if (info.kind === 'directory' && depth === '0') {
      await namespace.mkdir(to, {}, call.options)
    } else await namespace.copy(path, to, { exactly: true, ...versions }, call.options)
  })
}

/** Handles MOVE of a file or folder. Locks on the source are released rather than moved. */
export async function move(request: DavRequest): Promise<void> {
  const { namespace, locks, call, path } = request
  await checkLocks(request, [path], { isMember: true, isWithBelow: true })
  await transferTo(request, async ({ to, info, versions, replaced }) => {
    await endLocks(request, path, await locks.on(path, { ...call.options, isWithBelow: true }))
    const version = replaced ? await takeOver(request, info, replaced) : info.version
    const expected = { ...versions, ...('versionFrom' in versions && { versionFrom: version }) }
    call.outlivesRights = true
    await namespace.move(path, to, { exactly: true, ...expected }, call.options)
  })
}

/**
 * Copies the owner, mode and extended attributes of a replaced file to the file that is about to
 * replace it. Applications often save to a temporary name and then move it into place. WebDAV
 * clients know nothing about ownership, so it would otherwise be lost.
 *
 * @returns the new version of the file that is about to be moved
 */
async function takeOver(
  { namespace, editing, call }: DavRequest,
  { path, attributes: own, version: before }: PathInfo,
  replaced: PathInfo,
): Promise<number> {
  const { mode, uid, gid, user = [] } = keptAttributes(own.mtimeNs, replaced.attributes)
  let version = before
  if (mode !== own.mode || uid !== own.uid || gid !== own.gid)
    ({ version } = await namespace.setAttributes(path, { mode, uid, gid, version }, call.options))
  for (const [name, value] of user) {
    // WebDAV properties stay with the moved file (RFC 4918, 9.9.1).
    if (name === ATTRIBUTE || own.user?.has(name)) continue
    const attribute = { name, value, expected: version }
    version = (await editing.setUserAttribute(path, attribute, call.options)).version
  }
  return version
}

interface Transfer {
  to: string
  /** The source entry. */
  info: PathInfo
  /** The file at the destination, if a file replaces another file. */
  replaced: PathInfo | undefined
  /** The entry versions that the request's preconditions require. */
  versions: { versionFrom?: number; versionTo?: number }
}

async function transferTo(
  request: DavRequest,
  work: (transfer: Transfer) => Promise<void>,
): Promise<void> {
  const { path } = request
  const to = destinationOf(request)
  const info = await statOf(request, path)
  if (info === undefined) throw notFound(path)
  if (`${to}/`.startsWith(`${path}/`) || `${path}/`.startsWith(`${to}/`)) {
    throw new DavError(403, `the source ${path} and the destination ${to} overlap`)
  }
  await checkParent(request, to)
  const there = await statOf(request, to)
  const { version } = expectedVersion(request, info)
  const mayReplace = mayOverwrite(request)
  if (there !== undefined && !mayReplace) throw new DavError(412, `${to} already exists`)
  const isReplaced = there !== undefined
  await checkLocks(request, [to], { isMember: !isReplaced, isWithBelow: isReplaced })
  // A file replaces another file atomically. In other cases the destination is removed first, so
  // that folders are never merged.
  const isFile = info.kind === 'file' && there?.kind === 'file'
  if (isReplaced && !isFile && request.dialect.replacesOnlyFiles)
    throw new DavError(412, `${to} already exists`)
  const { namespace, call } = request
  const removed =
    isReplaced && !isFile && (await namespace.remove(to, { recursive: true }, call.options))
  const versions = {
    ...(version !== undefined && { versionFrom: version }),
    ...(!mayReplace && { versionTo: 0 }),
  }
  try {
    await work({ to, info, versions, replaced: isFile ? there : undefined })
  } catch (error) {
    // If part of a copy has taken the name, the destination stays in the trash.
    const undo = { version: 0, caller: call.options.caller }
    if (removed && removed.keptUntilMs > 0) await namespace.past.restore(to, undo).catch(() => {})
    throw error
  }
  await sendWritten(request, to, isReplaced ? 204 : 201)
}
