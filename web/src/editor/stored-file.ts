/**
 * Reads and writes the file behind an edit. Every write is conditional on the version that was just
 * checked, or on the absence of the path, so it can't overwrite anybody else's change.
 */
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex } from '@noble/hashes/utils.js'
import { fileUrl, readBytes } from '../api/drive'
import type { ResponseOf } from '../api/messages'
import { ApiError, apiErrorOf, call, stream } from '../api/rpc'
import { sendBody, senderOf } from '../api/upload'
import { TEXT_BYTES_MAX } from '../preview/kinds'
import { nameOf } from '../state/actions'
import type { EditBase } from '../state/drafts'

/** A file's entry, and the policy that was set on the file itself, if any. */
export type StoredFile = NonNullable<ResponseOf<'NamespaceService/StatPath'>['entry']> & {
  ownPolicy: string | undefined
}

/** Hashes a file's content. Web Crypto is not available without TLS. */
export function hashOf(bytes: Uint8Array): string {
  return bytesToHex(sha256(bytes))
}

/** Returns the current entry at a path, or undefined if there is none. */
export async function statFile(path: string, signal: AbortSignal): Promise<StoredFile | undefined> {
  try {
    const found = await call('NamespaceService/StatPath', { path }, { signal, isCurrent: true })
    return { ...found.entry!, ownPolicy: found.policyFrom === path ? found.policy : undefined }
  } catch (error) {
    if (apiErrorOf(error).code === 'not_found') return undefined
    throw error
  }
}

/**
 * Fetches the content that an entry refers to.
 *
 * @throws ApiError `aborted` if the file has changed since, or `out_of_range` if it is too large
 */
export async function readContent(file: StoredFile, signal: AbortSignal): Promise<Uint8Array> {
  if (file.kind !== 'file') throw new ApiError('invalid_argument', 'this is not a text file')
  if (file.sizeBytes > TEXT_BYTES_MAX)
    throw new ApiError('out_of_range', 'this file is too large to edit here')
  const headers = { 'if-match': `"${file.cid}"` }
  const init = { headers, signal, cache: 'no-store' } as const
  const bytes = await readBytes(fileUrl(file.path), init).catch((error) => {
    if (apiErrorOf(error).code !== 'already_exists') throw error
    throw new ApiError('aborted', 'the file has just changed. Try again')
  })
  if (bytes.length !== file.sizeBytes) throw ApiError.connectionLost()
  return bytes
}

/** Number of recently changed files that are checked for a file with a new name and new content. */
const RECENT_FILES_MAX = 1_000

/**
 * Returns the entry at an edit's path or, if that is vacant, the file in the place that it has moved
 * to. An entry that has taken the path wins, because many editors rename the old version.
 */
export async function findFile(
  { path, id, cid }: EditBase,
  signal: AbortSignal,
): Promise<StoredFile | undefined> {
  let refusal: unknown
  const file = await statFile(path, signal).catch((error) => {
    // The user's permission may have moved with the folder.
    if (apiErrorOf(error).code !== 'permission_denied') throw error
    refusal = error
    return undefined
  })
  if (file !== undefined || id === undefined || cid === undefined) return file
  // The API can't look up an id, but a moved file usually keeps its content or its name. If it
  // has kept neither, it is among the files that changed last.
  const text = nameOf(path).replace(/[[\]{}*\\]/g, '?')
  for (const wanted of [{ cid }, { text }, { newest: true, limit: RECENT_FILES_MAX }]) {
    for await (const { entries } of stream('NamespaceService/SearchPaths', wanted, { signal })) {
      const moved = entries.find((entry) => entry.id === id)
      if (moved !== undefined) return statFile(moved.path, signal)
    }
  }
  if (refusal !== undefined) throw refusal
  return undefined
}

/** Returns the hash of a file if it is the edit's own file, and the edit knows its bytes. */
export async function knownHashOf(
  file: StoredFile,
  base: EditBase,
  signal: AbortSignal,
): Promise<string | undefined> {
  if (file.kind !== 'file' || file.id !== (base.id ?? file.id)) return undefined
  if (file.cid === base.cid) return base.hashes[0]
  if (file.sha256 === '' && file.sizeBytes > TEXT_BYTES_MAX) return undefined
  const hash = file.sha256 || hashOf(await readContent(file, signal))
  return base.hashes.includes(hash) ? hash : undefined
}

interface WriteOptions {
  /** The version to replace, or 0 if the path must not exist. */
  version: number
  user: string
  /** Without it, a put would reset the file to its folder's policy, which may be public. */
  policy?: string | undefined
  /** Permission bits for a new file. A replaced file keeps its own. */
  mode?: number | undefined
  signal: AbortSignal
}

/** @throws ApiError `aborted` or `already_exists` if the path has another version */
export async function writeFile(
  path: string,
  bytes: Uint8Array<ArrayBuffer>,
  { version, user, policy, mode, signal }: WriteOptions,
): Promise<void> {
  const query = new URLSearchParams({ version: `${version}` })
  if (policy !== undefined) query.set('policy', policy)
  if (mode !== undefined) query.set('mode', `${mode}`)
  const sending = { signal, onProgress: () => {} }
  await sendBody('PUT', `${fileUrl(path)}?${query}`, new Blob([bytes]), senderOf({ user }), sending)
}

/** Maximum duration of a load or a save, so that a dead connection doesn't block the editor. */
const TIMEOUT_MS = 120_000

/** Runs requests with a timeout, which is reported as a lost connection. */
export async function withTimeout<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const signal = AbortSignal.timeout(TIMEOUT_MS)
  try {
    return await work(signal)
  } catch (error) {
    throw signal.aborted ? ApiError.connectionLost() : error
  }
}
