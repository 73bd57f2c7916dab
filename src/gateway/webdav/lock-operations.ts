/** The WebDAV methods LOCK and UNLOCK, and the lock checks for other methods. */

import type { PathLock } from '../../drive/index.js'
import { mayUse } from '../access/principal.js'
import { send } from '../http/http.js'
import { DavError } from './errors.js'
import { type Condition, parseIf } from './if-header.js'
import { expectedVersion } from './preconditions.js'
import { lockDiscovery, TOKEN } from './properties.js'
import {
  type DavRequest,
  depthOf,
  headerOf,
  pathOfLink,
  type Reread,
  readDocument,
  sendStatus,
  statOf,
} from './request.js'
import { childOf, contentOf, documentOf, type XmlNode } from './xml.js'

const TTL_MS_MAX = 24 * 3_600_000
const TTL_MS = 10 * 60_000
const NOTE_CHARACTERS_MAX = 2048

/**
 * Handles LOCK. With a body, it acquires a lock and creates an empty file if the path doesn't
 * exist. Without a body, it refreshes an existing lock.
 */
export async function lock(request: DavRequest): Promise<void> {
  const { locks, call, path, http } = request
  const ttlMs = ttlIn(headerOf(request, 'timeout'))
  const document = await readDocument(request, 'lockinfo')
  const submitted = await checkConditions(request)
  if (document === undefined) {
    const held = await locks.on(path, call.options)
    const own = held.find(({ id }) => submitted.has(TOKEN + id))
    if (own) authoriseLock(call, own.path)
    const refreshed = own && locks.refresh(own.id, ttlMs)
    if (refreshed === undefined) throw new DavError(412, `${path} has no such lock`)
    await sendLock(request, 200)
    return
  }
  const depth = depthOf(request, 'infinity')
  if (depth === '1') throw new DavError(400, 'the lock depth must be 0 or infinity')
  authoriseLock(call, path)
  const info = await statOf(request, path)
  expectedVersion(request, info)
  const isNew = info === undefined
  const wanted = { path, ttlMs, ...scopeIn(document), isDeep: depth === 'infinity' }
  const owner = childOf(document, 'owner')
  const note = owner === undefined ? '' : contentOf(owner)
  if (note.length > NOTE_CHARACTERS_MAX) throw new DavError(413, 'the lock owner is too long')
  if (isNew) {
    await checkParent(request, path)
    await checkLocks(request, [path], { isMember: true })
  }
  const made = await locks.lock({ ...wanted, note, user: call.memory.party.name }, call.options)
  if (made === undefined) throw locked(path)
  if (isNew) await createEmpty(request, made)
  http.response.setHeader('lock-token', `<${TOKEN}${made.id}>`)
  await sendLock(request, isNew ? 201 : 200)
}

/**
 * Checks that the caller may acquire, refresh or release a lock. This requires access to the whole
 * subtree, because the lock blocks other writers there. The lock's path may be an ancestor of the
 * request's path.
 *
 * @throws PERMISSION_DENIED
 */
function authoriseLock(call: DavRequest['call'], path: string): void {
  call.usePaths([path], { isRecursive: true })
}

/**
 * Creates an empty file at the request's path, because clients lock a new file's name before they
 * upload it. If that fails, releases the lock.
 */
async function createEmpty({ namespace, locks, call, path }: DavRequest, made: PathLock) {
  try {
    await namespace.putFile(nothing(), path, { exactly: true, version: 0 }, call.options)
  } catch (error) {
    await locks.unlock(path, made.id).catch(() => {})
    throw error
  }
}

async function* nothing(): AsyncGenerator<Uint8Array> {}

function scopeIn(document: XmlNode): { isExclusive: boolean } {
  const scope = childOf(document, 'lockscope')
  const isExclusive = childOf(scope, 'exclusive') !== undefined
  const isShared = childOf(scope, 'shared') !== undefined
  const isWrite = childOf(childOf(document, 'locktype'), 'write') !== undefined
  if (isWrite && isExclusive !== isShared) return { isExclusive }
  throw new DavError(400, 'a lock must be a write lock, and either exclusive or shared')
}

async function sendLock(
  { locks, call, path, http, dialect }: DavRequest,
  status: number,
): Promise<void> {
  const text = documentOf('prop').join(lockDiscovery(await locks.on(path, call.options), dialect))
  send(http.response, status, 'application/xml; charset=utf-8', text)
}

/**
 * Converts a `Timeout` header, such as `Infinite, Second-4100000000`, to a lock lifetime in
 * milliseconds. The first numeric value is used, capped at one day.
 */
function ttlIn(header: string | undefined): number {
  const [, seconds] = /Second-(\d{1,10})/i.exec(header ?? '') ?? []
  if (seconds !== undefined) return Math.min(Math.max(1, Number(seconds)) * 1000, TTL_MS_MAX)
  return header === undefined ? TTL_MS : TTL_MS_MAX
}

/** Handles UNLOCK by releasing the lock identified by the `Lock-Token` header. */
export async function unlock(request: DavRequest): Promise<void> {
  const { locks, call, path } = request
  // The `webdav` npm package omits the angle brackets.
  const token = headerOf(request, 'lock-token')?.replace(/^<(.*)>$/, '$1')
  if (!token) throw new DavError(400, 'the Lock-Token header is missing')
  const held = (await locks.on(path, call.options)).find(({ id }) => TOKEN + id === token)
  if (held) authoriseLock(call, held.path)
  const isUnlocked =
    token.startsWith(TOKEN) && (await locks.unlock(path, token.slice(TOKEN.length), call.options))
  if (!isUnlocked) {
    throw new DavError(409, `${path} has no such lock`, {
      condition: 'lock-token-matches-request-uri',
    })
  }
  sendStatus(request, 204)
}

/**
 * Checks the request's `If` header, and that the client has submitted a lock token for each locked
 * path that the request would change.
 * @param options.isMember the request creates or removes the entry, so a lock on the parent folder
 *   also applies
 * @param options.isWithBelow the request also changes everything under the path
 * @throws DavError if a condition doesn't hold, or a required lock token is missing
 */
export async function checkLocks(
  request: DavRequest,
  paths: readonly string[],
  options: Reread & { isMember?: boolean; isWithBelow?: boolean } = {},
): Promise<void> {
  const submitted = await checkConditions(request)
  const { locks, call } = request
  for (const path of paths) {
    const byPath = new Map<string, PathLock[]>()
    for (const held of await locks.on(path, { ...call.options, ...options })) {
      byPath.set(held.path, [...(byPath.get(held.path) ?? []), held])
    }
    for (const [path, held] of byPath) {
      if (!held.some(({ id }) => submitted.has(TOKEN + id))) throw locked(path)
    }
  }
}

/**
 * Checks that the parent folder of a path exists.
 * @throws DavError 409 if it doesn't
 */
export async function checkParent(
  request: DavRequest,
  path: string,
  options?: Reread,
): Promise<void> {
  const parent = path.slice(0, path.lastIndexOf('/')) || '/'
  if ((await statOf(request, parent, options))?.kind === 'directory') return
  throw new DavError(409, `the folder ${parent} does not exist`)
}

function locked(path: string): DavError {
  return new DavError(423, `${path} is locked by another program`, {
    condition: 'lock-token-submitted',
  })
}

/**
 * Evaluates the request's `If` header.
 * @returns the lock tokens that it contains
 * @throws DavError if the header is malformed or not satisfied
 */
async function checkConditions(request: DavRequest): Promise<Set<string>> {
  const lists = parseIf(headerOf(request, 'if'))
  const tokens = lists.flatMap(({ conditions }) => conditions.flatMap(({ token = [] }) => token))
  const submitted = new Set(tokens)
  if (lists.length === 0) return submitted
  for (const { resource, conditions } of lists) {
    const path =
      resource === undefined ? request.path : pathOfLink(request.http, resource, request.dialect)
    if (await areMet(request, path, conditions)) return submitted
  }
  throw new DavError(412, 'a condition in the If header is not met')
}

async function areMet(
  request: DavRequest,
  path: string,
  conditions: readonly Condition[],
): Promise<boolean> {
  // Evaluating the condition would leak information about other users' files.
  if (!mayUse(request.call.principal, path)) return false
  const held = await request.locks.on(path, request.call.options)
  const etag = request.dialect.etagOf(await statOf(request, path))
  return conditions.every((condition) => {
    const isMet =
      condition.token === undefined
        ? condition.etag === etag
        : held.some(({ id }) => condition.token === TOKEN + id)
    return isMet !== condition.isNot
  })
}
