/**
 * Provides rclone with SHA-1 checksums for files that were not uploaded through the Nextcloud
 * endpoints. See docs/decisions/0155-sha-1-for-rclone.md.
 */
import { Deadline, DpsError } from '../../base/index.js'
import { hashContent, UPLOAD_HASH_TYPES } from '../../drive/index.js'
import { openOptionsOf } from '../routes/byte-transfer.js'
import { DavError } from '../webdav/errors.js'
import { keyOf, namedIn, type WantedProperties } from '../webdav/properties.js'
import type { EntryCheck } from '../webdav/property-operations.js'
import { type DavRequest, headerOf, notFound, sendStatus, statOf } from '../webdav/request.js'
import { OC } from '../webdav/xml.js'

/**
 * Maximum time that a request waits for checksums. It is below the one-minute timeout of many
 * proxies. rclone retries the request.
 */
const WAIT_MS = 45_000

/** Formats a digest as `TYPE:hex`, the format of `OC-Checksum` and `oc:checksum`. */
export function checksumText(type: string, digest: Uint8Array): string {
  return `${type}:${Buffer.from(digest).toString('hex')}`
}

/**
 * Handles a PATCH with `X-Recalculate-Hash` by returning the file's checksum in `OC-Checksum`. The
 * file is read only if that hash is not already known.
 */
export async function sendChecksum(request: DavRequest): Promise<void> {
  const { namespace, http, call, path } = request
  const type = headerOf(request, 'x-recalculate-hash')?.toUpperCase() ?? ''
  if (!UPLOAD_HASH_TYPES.includes(type))
    throw new DavError(400, `X-Recalculate-Hash must be one of ${UPLOAD_HASH_TYPES.join(', ')}`)
  const found = await statOf(request, path)
  if (found === undefined) throw notFound(path)
  if (found.kind !== 'file') throw new DavError(405, `${path} is a folder`)
  if (type === 'SHA1' && found.sha1 === undefined) await awaitSha1(request)
  const info = await statOf(request, path)
  const digest =
    { SHA1: info?.sha1, SHA256: info?.sha256 }[type] ??
    (await hashContent(
      await namespace.open(path, openOptionsOf(http, call)),
      type,
      call.options.signal,
    ))
  http.response.setHeader('oc-checksum', checksumText(type, digest))
  sendStatus(request, 204)
}

/**
 * Ensures that a listing for rclone includes the SHA-1 of every file, or else fails. This is
 * necessary because `rclone sync --checksum` treats a file without a SHA-1 as unchanged.
 * @returns a check to run on each listed entry, or undefined if the request is not a checksum
 *   request from rclone
 */
export async function prepareChecksums(
  request: DavRequest,
  wanted: WantedProperties,
  depth: number,
): Promise<EntryCheck | undefined> {
  if (!headerOf(request, 'user-agent')?.startsWith('rclone/')) return undefined
  if (!namedIn(wanted).some((property) => keyOf(property) === `${OC} checksums`)) return undefined
  const info = await statOf(request, request.path)
  if (info?.kind === 'file' ? info.sha1 === undefined : info && depth > 0) await awaitSha1(request)
  // A file may have been written in the meantime.
  return ({ kind, sha1, path }) => {
    if (kind === 'file' && sha1 === undefined)
      throw new DpsError('UNAVAILABLE', `${path} has no SHA-1 yet`, { hint: 'try again' })
  }
}

/**
 * Waits until the requested file, or every file in the requested folder, has a SHA-1.
 *
 * @throws UNAVAILABLE on timeout (hashing continues in the background), or if a file can't be read
 * @throws DavError 409 if a file is in cold storage and the request has no `X-Recalculate-Hash`,
 *   because providers charge for downloads
 */
async function awaitSha1(request: DavRequest): Promise<void> {
  const { namespace, call, path } = request
  const work = namespace.sha1.complete(path, {
    person: call.memory.party.name,
    scope: call.scope,
    readsCold: headerOf(request, 'x-recalculate-hash') !== undefined,
  })
  const late = () =>
    new DpsError('UNAVAILABLE', `the node is still computing the checksums of ${path}`, {
      hint: 'try again later',
    })
  const deadline = new Deadline(WAIT_MS, { errorOf: late, signal: call.options.signal })
  const unhashed = await deadline.race(work).finally(() => deadline.clear())
  if (unhashed === undefined) return
  // With `--webdav-vendor other` alone, rclone would compare only file sizes.
  const withoutChecksums = 'use rclone with --webdav-vendor other --ignore-times'
  if (unhashed.why === 'unreadable')
    throw new DpsError(
      'UNAVAILABLE',
      `${unhashed.path} has no SHA-1 yet and can't be read right now`,
      {
        hint: `if the file is lost, delete it; otherwise try again later, or ${withoutChecksums}`,
      },
    )
  throw new DavError(409, `${unhashed.path} has no SHA-1 yet and is in cold storage`, {
    hint: `${withoutChecksums}; or let the node download such files once: --header X-Recalculate-Hash:SHA1`,
  })
}
