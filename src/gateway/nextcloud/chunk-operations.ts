/**
 * Nextcloud's chunked upload. MKCOL starts an upload, PUT sends a chunk, PROPFIND lists the chunks
 * received so far, and a MOVE of `.file` assembles them into the file. Version 2 of the protocol
 * specifies the destination from the start, whereas version 1 ("NG") specifies it only in the MOVE.
 *
 * The path of these requests has the form `/<user>/<upload>/<chunk>`. It is not a path in the
 * namespace.
 */
import { writablePaths } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { UploadedChunk } from '../../drive/index.js'
import { joinPath } from '../../metadata/index.js'
import { identityOf, writeScopeOf } from '../access/principal.js'
import { ResponseWriter } from '../http/body.js'
import { LISTING_BYTES } from '../limits/budget.js'
import { parseCount } from '../routes/byte-transfer.js'
import { checkDigest, checksumOf } from '../webdav/checksums.js'
import { DavError } from '../webdav/errors.js'
import { withFileBody, writeFile } from '../webdav/file-operations.js'
import { responseElement } from '../webdav/properties.js'
import { beginMultistatus } from '../webdav/property-operations.js'
import {
  type DavRequest,
  depthOf,
  destinationOf,
  headerOf,
  mayOverwrite,
  readDocument,
  sendStatus,
  urlPathOf,
} from '../webdav/request.js'
import { dav, documentOf } from '../webdav/xml.js'

export const UPLOADS = '/remote.php/dav/uploads'

const UPLOAD = /^\/[^/]{1,255}\/([^/]{1,255})$/
/**
 * Matches the path of a chunk. A chunk is named after its sequence number, its offset or its byte
 * range.
 */
const CHUNK = /^\/[^/]+\/([^/]+)\/(\d{1,16}(?:-\d{1,16})?)$/
const JOINED = /^\/[^/]+\/([^/]+)\/\.file$/

/** Handles MKCOL by starting a chunked upload. Responds with 405 if the upload already exists. */
export async function beginUpload(request: DavRequest): Promise<void> {
  const { namespace, call } = request
  const { upload } = targetOf(request, UPLOAD)
  const file = { paths: possiblePaths(request), sizeBytes: totalBytesOf(request) ?? 0 }
  if (file.paths.length === 0)
    throw new DavError(403, `${call.principal.name} has no writable folder`)
  const isNew = await namespace.chunked.create(upload, file, call.options)
  if (!isNew) throw new DavError(405, 'this upload already exists')
  sendStatus(request, 201)
}

/**
 * Returns the paths where the uploaded file may end up. At this point the destination only
 * determines which quota applies, so an unusable destination is ignored. It is validated later, by
 * the MOVE.
 */
function possiblePaths(request: DavRequest): string[] {
  const { principal } = request.call
  const anywhere = writablePaths(principal).map((folder) => joinPath(folder, '.file'))
  try {
    const path = destinationOf(request)
    // If the destination were one of the caller's top-level folders, the upload would count against
    // the parent folder, which may have no quota.
    const isUsable = writeScopeOf(principal).has(path) && !principal.paths.includes(path)
    return isUsable ? [path] : anywhere
  } catch {
    return anywhere
  }
}

/** Handles PUT by storing the request body as one chunk of an upload. */
export async function putChunk(request: DavRequest): Promise<void> {
  const { namespace, call } = request
  const { upload, chunk } = targetOf(request, CHUNK)
  await withFileBody(request, (source) =>
    namespace.chunked.putChunk(upload, chunk!, source, call.options),
  )
  sendStatus(request, 201)
}

/**
 * Handles PROPFIND by listing the names and sizes of the chunks received so far, which lets a
 * client resume the upload.
 */
export async function listChunks(request: DavRequest): Promise<void> {
  const { namespace, http, call, path } = request
  const { upload } = targetOf(request, UPLOAD)
  const depth = depthOf(request, '1')
  await readDocument(request, 'propfind')
  await call.memory.reserveResponse(LISTING_BYTES, call.options)
  const chunks = await namespace.chunked.chunks(upload, call.options)
  const folder = urlPathOf({ path, kind: 'directory' }, UPLOADS)
  const describe = (name: string, ...properties: string[]) =>
    responseElement(folder + name, [{ status: '200 OK', properties }])
  const writer = new ResponseWriter(http.response, call.memory)
  const write = (text: string) => writer.write(Buffer.from(text), call.options)
  const [start, end] = documentOf('multistatus')
  beginMultistatus(request)
  await write(start + describe('', dav('resourcetype', dav('collection'))))
  for (const { name, sizeBytes } of depth === '0' ? [] : chunks) {
    await write(describe(name, dav('resourcetype'), dav('getcontentlength', `${sizeBytes}`)))
  }
  await write(end)
  http.response.end()
}

/** Handles DELETE by removing one chunk or the entire upload, depending on the path. */
export async function removeChunks(request: DavRequest): Promise<void> {
  const { upload, chunk } = targetOf(request, UPLOAD.test(request.path) ? UPLOAD : CHUNK)
  await request.namespace.chunked.remove(upload, chunk, request.call.options)
  sendStatus(request, 204)
}

/**
 * Handles the MOVE of `.file` by assembling the chunks, in numeric order, into the destination
 * file. If chunks are missing or the checksum doesn't match, the upload is discarded.
 */
export async function joinChunks(request: DavRequest): Promise<void> {
  const { namespace, http, call } = request
  const { chunked } = namespace
  const { upload } = targetOf(request, JOINED)
  const path = destinationOf(request)
  call.usePaths([path])
  const checksum = checksumOf(request)
  await writeFile({ ...request, path }, async (options) => {
    await call.memory.reserveResponse(LISTING_BYTES, call.options)
    const chunks = await chunked.chunks(upload, call.options)
    chunks.sort((a, b) => numberOf(a) - numberOf(b))
    try {
      checkComplete(chunks, totalBytesOf(request))
      if (checksum)
        checkDigest(await chunked.digest(upload, chunks, checksum.type, call.options), checksum)
    } catch (error) {
      // Discard the upload, because the app would otherwise keep retrying with the same bad chunks.
      if (error instanceof DavError) await chunked.remove(upload, undefined, call.options)
      throw error
    }
    const file = {
      ...options,
      path,
      ...(checksum?.type === 'SHA256' && { sha256: checksum.digest }),
      ...(checksum?.type === 'SHA1' && { sha1: checksum.digest }),
      ...(!mayOverwrite(request) && { version: 0 }),
    }
    const { cid } = await chunked.complete(upload, chunks, file, call.options)
    http.response.setHeader('etag', `"${formatCid(cid)}"`)
  })
}

/**
 * Throws a `DavError` 400 if a chunk is missing. The Android app doesn't send the total file size,
 * in which case a gap can only be detected from the chunk names.
 */
function checkComplete(chunks: readonly UploadedChunk[], totalBytes: number | undefined): void {
  const [first] = chunks
  if (first === undefined) throw new DavError(400, 'the upload has no chunks')
  let bytes = 0
  let areOffsets = true
  for (const chunk of chunks) {
    areOffsets &&= numberOf(chunk) === bytes
    bytes += chunk.sizeBytes
  }
  if (totalBytes === bytes) return
  if (totalBytes !== undefined)
    throw new DavError(400, `the uploaded chunks total ${bytes} bytes, expected ${totalBytes}`)
  const from = Math.min(1, numberOf(first))
  if (areOffsets || chunks.every((chunk, at) => numberOf(chunk) === from + at)) return
  throw new DavError(400, 'a chunk of the upload is missing')
}

function numberOf({ name }: UploadedChunk): number {
  return Number.parseInt(name, 10)
}

function totalBytesOf(request: DavRequest): number | undefined {
  return parseCount(headerOf(request, 'oc-total-length'), 'OC-Total-Length')
}

function targetOf({ path, call: { principal } }: DavRequest, form: RegExp) {
  const [, name, chunk] = form.exec(path) ?? []
  if (name === undefined)
    throw new DavError(
      400,
      `${path.slice(0, 200)} is not a valid upload or chunk path for this method`,
    )
  return { upload: { sender: identityOf(principal), name }, chunk }
}
