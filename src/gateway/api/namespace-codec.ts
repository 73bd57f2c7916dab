/** Converts between the API's namespace messages and the types of the files module. */

import type { Init, ListPathResponse, PathEntry, PutPathRequest } from '../../api-protocol/index.js'
import { formatCid } from '../../content/index.js'
import type { FileHolders, PathInfo, PutOptions } from '../../drive/index.js'
import type { PosixAttributes } from '../../metadata/index.js'

/**
 * POSIX attributes to set. An omitted attribute keeps its current value, or gets the default on a
 * new entry.
 */
type NewAttributes = Partial<PosixAttributes>

export type WireAttributes = { [K in keyof NewAttributes]: NewAttributes[K] | undefined }

/**
 * Converts the options of a `PutPath` request. Zero and empty values are omitted, so that the
 * defaults apply.
 */
export function putOptionsFromWire(request: PutPathRequest): PutOptions & { recursive: boolean } {
  const { recursive, policy, chunkSizeBytes, chunker, forceRead, progressHz } = request
  return {
    recursive,
    ...(forceRead && { forceRead }),
    ...(progressHz > 0 && { total: true }),
    ...(policy !== '' && { policy }),
    ...(chunkSizeBytes > 0 && { chunkSizeBytes }),
    ...(chunker !== '' && { chunker }),
    ...(request.ttlMs > 0 && { ttlMs: request.ttlMs }),
    ...versionFromWire(request.version),
  }
}

/**
 * Converts a request's expected version into an option. Without one, the change applies regardless
 * of the entry's version.
 */
export function versionFromWire(version: number | undefined): { version?: number } {
  return version === undefined ? {} : { version }
}

/**
 * Converts one page of a listing to its API message. Files that are stored on the same nodes share
 * one placement record.
 */
export function listedToWire(page: readonly PathInfo[]): Init<ListPathResponse> {
  const placements = new Map<string, { number: number; copies: FileHolders }>()
  const entries = page.map((info) => {
    const entry = pathEntryToWire(info)
    const { copies } = info
    if (copies === undefined) return entry
    const key = `${copies.holders} ${copies.pendingHolders} ${copies.vault}`
    const known = placements.get(key) ?? { number: placements.size + 1, copies }
    placements.set(key, known)
    entry.placement = known.number
    return entry
  })
  return { entries, placements: [...placements.values()].map(({ copies }) => copies) }
}

/**
 * Converts a namespace entry to its API message. Each field is set explicitly, because object
 * spread is several times slower and a listing can have thousands of entries.
 */
export function pathEntryToWire(info: PathInfo): PathEntry {
  const { mode, uid, gid, mtimeNs, user } = info.attributes
  return {
    path: info.path,
    name: info.name,
    kind: info.kind,
    sizeBytes: info.sizeBytes,
    cid: info.cid === undefined ? '' : formatCid(info.cid),
    target: info.target ?? '',
    mode,
    uid,
    gid,
    mtimeNs,
    ctimeNs: info.ctimeNs,
    version: info.version,
    entries: info.entries ?? 0,
    sizeIsPartial: info.sizeIsPartial ?? false,
    expiresAtMs: info.expiresAtMs ?? 0,
    placement: 0,
    id: info.id,
    sha256: info.sha256 === undefined ? '' : Buffer.from(info.sha256).toString('hex'),
    currentPath: info.currentPath ?? '',
    hasPublicPolicy: info.hasPublicPolicy ?? false,
    userAttributes: [...(user ?? [])].map(([name, value]) => ({ name, value })),
  }
}

/** Extracts the POSIX attributes that a request sets, omitting those that are undefined. */
export function attributesFromWire({ mode, uid, gid, mtimeNs }: WireAttributes): NewAttributes {
  return {
    ...(mode !== undefined && { mode }),
    ...(uid !== undefined && { uid }),
    ...(gid !== undefined && { gid }),
    ...(mtimeNs !== undefined && { mtimeNs }),
  }
}
