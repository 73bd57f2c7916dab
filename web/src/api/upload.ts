/**
 * Uploads a single file to the node. Large files use resumable uploads (https://tus.io), so an
 * interrupted upload continues where it stopped. After a page reload, it resumes when the same file
 * is uploaded again.
 */
import { fileIdOf } from '../file-id/file-id'
import { type Entry, fileUrl, mtimeNsOf, readBytes, statPath } from './drive'
import { type Sending, uploadOrCopyExisting } from './known'
import { pageKeyHeader } from './page-key'
import { ApiError, codeOf, errorOf, meansBusy, request } from './rpc'

export interface UploadOptions {
  signal: AbortSignal
  /**
   * Expected version of the entry to replace, or 0 if no entry may exist. The upload fails on a
   * mismatch.
   */
  version: number
  /**
   * The uploading user, or an empty string for the owner. The upload fails if a different user has
   * since logged in.
   */
  user: string
  onProgress(sentBytes: number): void
}

/**
 * Minimum file size for a resumable upload. Smaller files restart from the beginning if
 * interrupted.
 */
const RESUMABLE_BYTES = 4_000_000
/**
 * Size of one request of a resumable upload, because tunnels and proxies reject large requests,
 * often from 100 MB on. With a multiple of 4 MiB, the file gets the same CID as from `put`.
 */
const PART_BYTES = 32 * 1024 * 1024
/** A file can't have many more parts than this, so those of a huge file are larger. */
const PARTS_MAX = 10_000
const TUS = { 'tus-resumable': '1.0.0' }
const TUS_BODY = { ...TUS, 'content-type': 'application/offset+octet-stream' }

/**
 * Uploads a file to `path`, using a resumable upload if the file is large.
 *
 * @returns true if the drive already had the same content, so the upload was skipped
 * @throws ApiError
 */
export async function uploadFile(
  file: File,
  path: string,
  options: UploadOptions,
): Promise<boolean> {
  if (file.size >= RESUMABLE_BYTES) return uploadResumable(file, path, options)
  const query = new URLSearchParams({
    mtimeNs: `${mtimeNsOf(file)}`,
    version: `${options.version}`,
  })
  await sendBody('PUT', `${fileUrl(path)}?${query}`, file, senderOf(options), options)
  return false
}

/** Returns the header that makes a request fail if a different user has since logged in. */
export function senderOf({ user }: Pick<UploadOptions, 'user'>) {
  return { 'dps-expected-user': user || '-' }
}

/**
 * Returns the current entry at a path, or undefined if there is none. Never reads stale data.
 *
 * @throws ApiError
 */
export async function currentEntry(path: string, signal: AbortSignal): Promise<Entry | undefined> {
  try {
    return (await statPath(path, { signal, isCurrent: true })).entry
  } catch (error) {
    if (error instanceof ApiError && error.code === 'not_found') return undefined
    throw error
  }
}

/**
 * Checks whether an entry has the same content as a local file. May return a false negative for a
 * large file whose upload was interrupted, because such a file gets a different CID.
 */
export async function hasSameContent(
  entry: Entry,
  file: File,
  signal: AbortSignal,
): Promise<boolean> {
  if (entry.kind !== 'file' || entry.sizeBytes !== file.size) return false
  if (file.size >= RESUMABLE_BYTES) return entry.cid === (await fileIdOf(file, signal))
  // Compare small files byte by byte, because `fileIdOf` starts a worker thread for each file.
  const stored = await readBytes(fileUrl(entry.path), { signal })
  const local = new Uint8Array(await file.arrayBuffer())
  return stored.length === local.length && stored.every((byte, at) => byte === local[at])
}

/**
 * Deletes the partial data of unfinished uploads to these paths. If that fails, the data expires
 * later.
 */
export function abandonUploads(paths: ReadonlySet<string>, user: string): void {
  for (const [key, address] of addresses.read()) {
    const [sender, path] = key.split('\n')
    if (sender !== user || !paths.has(path!)) continue
    addresses.delete(key)
    void cancel(address)
  }
}

async function cancel(address: string): Promise<void> {
  await request(address, { method: 'DELETE', headers: TUS }).catch(() => {})
}

async function uploadResumable(file: File, path: string, options: UploadOptions): Promise<boolean> {
  const { signal, version, user, onProgress } = options
  // Check for a conflicting entry now, because the node would report it only after the last byte.
  // The entry may even be this file, if an earlier response was lost.
  if (((await currentEntry(path, signal))?.version ?? 0) !== version) {
    throw ApiError.nameTaken()
  }
  const key = [user, path, file.size, file.lastModified, version].join('\n')
  const known = addresses.get(key)
  const state = known === undefined ? undefined : await stateOf(known, signal)
  let address: string
  let send: (sending: Sending) => Promise<XMLHttpRequest>
  // Send the file with the request that creates the upload, which is much cheaper for the node. Don't
  // try that twice, because a browser that is still sending may not surface the node's rejection.
  if (known === undefined && file.size <= PART_BYTES) {
    const id = randomId()
    const headers = { ...TUS_BODY, ...creationHeaders(file, path, options, { dpsUploadId: id }) }
    address = `/v1/uploads/${id}`
    send = (sending) =>
      sendBody('POST', '/v1/uploads', file, headers, sending).catch((error) => {
        if (error instanceof ApiError && error.isBusy) addresses.delete(key)
        throw error
      })
  } else {
    address = state?.address ?? (await begin(file, path, options))
    send = (sending) => sendParts(file, address, state?.offset ?? 0, { ...options, ...sending })
  }
  addresses.set(key, address)
  onProgress(state?.offset ?? 0)
  const isKnown = await uploadOrCopyExisting(file, path, options, async (sending) => {
    const last = await send(sending)
    if (!last.getResponseHeader('content-location'))
      throw new ApiError('aborted', 'The upload is incomplete.')
  })
  if (isKnown) await cancel(address)
  addresses.delete(key)
  return isKnown
}

/** Sends the rest of a file from `offset` on, one part at a time. Returns the last request. */
async function sendParts(
  file: File,
  address: string,
  offset: number,
  options: UploadOptions,
): Promise<XMLHttpRequest> {
  const partBytes = PART_BYTES * Math.ceil(file.size / (PART_BYTES * PARTS_MAX))
  for (let at = offset; ; ) {
    const end = at - (at % partBytes) + partBytes
    const headers = { ...TUS_BODY, ...senderOf(options), 'upload-offset': `${at}` }
    const sent = await sendBody('PATCH', address, file.slice(at, end), headers, {
      signal: options.signal,
      onProgress: (sentBytes) => options.onProgress(at + sentBytes),
    })
    if (end >= file.size) return sent
    at = end
  }
}

/** Creates a resumable upload on the node and returns its URL. */
async function begin(file: File, path: string, options: UploadOptions): Promise<string> {
  const headers = { ...TUS, ...creationHeaders(file, path, options) }
  const response = await request('/v1/uploads', { method: 'POST', headers, signal: options.signal })
  return response.headers.get('location')!
}

function creationHeaders(file: File, path: string, options: UploadOptions, more = {}) {
  const metadata = { path, mtimeNs: `${mtimeNsOf(file)}`, version: `${options.version}`, ...more }
  return {
    ...senderOf(options),
    'upload-length': `${file.size}`,
    'upload-metadata': Object.entries(metadata)
      .map(([name, value]) => `${name} ${base64(value)}`)
      .join(','),
  }
}

/** Stands in for `crypto.randomUUID`, which is unavailable without TLS. */
function randomId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16))
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')
}

function base64(text: string): string {
  return btoa(String.fromCharCode(...new TextEncoder().encode(text)))
}

/**
 * Returns the URL and current offset of a resumable upload. Returns undefined if the upload can't
 * be resumed, because it has expired or because its file was stored and later deleted.
 */
async function stateOf(address: string, signal: AbortSignal) {
  try {
    const response = await request(address, { method: 'HEAD', headers: TUS, signal })
    if (response.headers.has('content-location')) return undefined
    return { address, offset: Number(response.headers.get('upload-offset')) }
  } catch (error) {
    const code = error instanceof ApiError ? error.code : ''
    if (code === 'not_found' || code === 'permission_denied') return undefined
    throw error
  }
}

/**
 * URLs of resumable uploads in progress. They are kept in local storage so that they survive a page
 * reload.
 */
const addresses = {
  key: 'uploads',
  max: 500,
  read(): [string, string][] {
    try {
      return JSON.parse(localStorage.getItem(this.key) ?? '[]')
    } catch {
      return []
    }
  },
  get(file: string): string | undefined {
    return this.read().find(([key]) => key === file)?.[1]
  },
  set(file: string, address: string): void {
    const others = this.read().filter(([key]) => key !== file)
    localStorage.setItem(this.key, JSON.stringify([...others, [file, address]].slice(-this.max)))
  },
  delete(file: string): void {
    const others = this.read().filter(([key]) => key !== file)
    localStorage.setItem(this.key, JSON.stringify(others))
  },
}

/**
 * Sends a request body and reports its progress. Uses XMLHttpRequest because `fetch` doesn't report
 * upload progress.
 *
 * @returns the finished request, for its response headers
 * @throws ApiError
 */
export function sendBody(
  method: string,
  url: string,
  body: Blob,
  headers: Record<string, string>,
  { signal, onProgress }: Sending,
): Promise<XMLHttpRequest> {
  return new Promise((resolve, reject) => {
    if (signal.aborted) return reject(signal.reason)
    const sending = new XMLHttpRequest()
    sending.open(method, url)
    for (const [name, value] of Object.entries({ ...headers, ...pageKeyHeader(url) }))
      sending.setRequestHeader(name, value)
    sending.upload.onprogress = ({ loaded }) => onProgress(loaded)
    sending.onerror = () => reject(ApiError.connectionLost())
    sending.onload = () => {
      const error = failureOf(sending)
      const isBusy = meansBusy(sending.status, sending.getResponseHeader('retry-after'))
      if (error === undefined) resolve(sending)
      else reject(Object.assign(error, { isBusy }))
    }
    const abort = () => {
      sending.abort()
      reject(signal.reason)
    }
    signal.addEventListener('abort', abort, { once: true })
    sending.onloadend = () => signal.removeEventListener('abort', abort)
    sending.send(body)
  })
}

/**
 * Returns the error in an upload's response, or undefined on success. Some responses have one JSON
 * line per step, in which case an error is on the last line.
 */
function failureOf({ status, responseText }: XMLHttpRequest): ApiError | undefined {
  const last = responseText.trimEnd().split('\n').at(-1) ?? ''
  let answer: { error?: unknown } = {}
  try {
    answer = JSON.parse(last)
  } catch {
    // The body is empty or not JSON, so rely on the status code.
  }
  if (status >= 200 && status < 300 && answer.error === undefined) return undefined
  return errorOf(answer, codeOf(status))
}
