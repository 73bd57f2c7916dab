/** Converts between the API's namespace messages and the types of the files module. */

import { formatCid } from '../../content/index.js'
import type { Init, ListPathResponse, PathEntry, PutPathRequest } from '../../contract/index.js'
import type { FileHolders, PathInfo, PutOptions } from '../../drive/index.js'
import type { PosixAttributes } from '../../metadata/index.js'

/** POSIX attributes to set. Absent ones keep their value, or get the default for a new entry. */
type NewAttributes = Partial<PosixAttributes>

export type WireAttributes = { [K in keyof NewAttributes]: NewAttributes[K] | undefined }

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

/** Without a version, the entry is changed whatever its version is. */
export function versionFromWire(version: number | undefined): { version?: number } {
  return version === undefined ? {} : { version }
}

/** Converts a page of a listing. Files on the same nodes share one placement. */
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
 * Sets each field explicitly, because spreading takes several times as long, and a listing has thousands of
 * entries.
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
    userAttributes: [...(user ?? [])].map(([name, value]) => ({ name, value })),
  }
}

export function attributesFromWire({ mode, uid, gid, mtimeNs }: WireAttributes): NewAttributes {
  return {
    ...(mode !== undefined && { mode }),
    ...(uid !== undefined && { uid }),
    ...(gid !== undefined && { gid }),
    ...(mtimeNs !== undefined && { mtimeNs }),
  }
}
