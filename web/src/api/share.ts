/** API calls for guests who have opened a shared link. */
import { type Entry, readBytes } from './drive'
import { signed } from './page-key'
import { request } from './rpc'
import { sendBody, type UploadOptions } from './upload'

export interface SharedEntry {
  name: string
  kind: 'file' | 'directory'
  sizeBytes?: number
}

export interface Share {
  name: string
  /** The user who shared the link, or an empty string for the drive's owner. */
  by: string
  /** Expiry time in milliseconds since the epoch, or 0 if the link never expires. */
  expiresAtMs: number
  /** True for an upload-only link, whose guests can add files but can't see any. */
  canAdd: boolean
  /** True if the link shares a single file rather than a folder. */
  isFile?: boolean
  entries: SharedEntry[]
  /** How much guests can still upload. A field is absent if the link has no such limit. */
  room?: { bytes?: number; files?: number }
  /** True if the guest must enter the password first. In that case all other fields are absent. */
  needsPassword?: boolean
}

/**
 * Returns the guest link's secret from the page's URL, or undefined if the page is not a guest
 * link.
 */
export function linkInAddress(): string | undefined {
  return /^#share=([\w-]+)$/.exec(location.hash)?.[1]
}

/** Fetches a guest link's settings and the entries of one of its folders. */
export async function readShare(link: string, folder: string): Promise<Share> {
  const response = await request(`/v1/share/${link}?path=${encodeURIComponent(folder)}`, {})
  return (await response.json()) as Share
}

/** Returns the URL of a file or folder within a guest link, with `query` appended. */
export function sharedUrl(link: string, path: string, query: string): string {
  const names = path.split('/').filter((name) => name !== '')
  return `/v1/shared/${link}${names.map((name) => `/${encodeURIComponent(name)}`).join('')}${query}`
}

/**
 * Converts a link's entries to the `Entry` type that the drive's components use. Their paths are
 * relative to the shared folder.
 */
export function guestEntries(link: string, folder: string, { entries, isFile }: Share): Entry[] {
  const untold = { sizeIsPartial: false, changedAt: 0, version: 0, cid: '', entries: 0 }
  return entries.map(({ name, kind, sizeBytes = 0 }) => {
    const path = folder === '' ? name : `${folder}/${name}`
    return {
      ...untold,
      path,
      name,
      kind,
      sizeBytes,
      guestUrl: sharedUrl(link, isFile ? '' : path, ''),
    }
  })
}

/** Returns the URL that downloads files from one folder of a link, as a zip if there are several. */
export function guestDownloadUrl(link: string, files: readonly Entry[]): string {
  const { path, name, guestUrl } = files[0]!
  if (files.length === 1) return signed(`${guestUrl}?download`)
  const only = new URLSearchParams(files.map((file) => ['only', file.name]))
  return signed(sharedUrl(link, path.slice(0, -name.length), `?zip&${only}`))
}

/** Uploads a file through an upload-only guest link. */
export async function addSharedFile(
  link: string,
  name: string,
  file: File,
  sending: Pick<UploadOptions, 'signal' | 'onProgress'>,
): Promise<void> {
  await sendBody('PUT', sharedUrl(link, name, ''), file, {}, sending)
}

/**
 * Unlocks a password-protected guest link.
 *
 * @throws ApiError `unauthenticated` if the password is wrong
 */
export async function openShare(link: string, password: string): Promise<void> {
  await request(`/v1/share/${link}`, { method: 'POST', body: JSON.stringify({ password }) })
}

/** Fetches the first 1 KiB of a text file. Returns an empty string for a binary file. */
export async function readBeginning(url: string, signal: AbortSignal): Promise<string> {
  const bytes = await readBytes(url, { headers: { range: 'bytes=0-1023' }, signal })
  const { decodeText } = await import('../text/decode')
  return (await decodeText(bytes, { isPartial: true }))?.text ?? ''
}
