/** What a guest with a link can do. */
import type { Entry } from './drive'
import { request } from './rpc'
import { sendBody, type UploadOptions } from './upload'

export interface SharedEntry {
  name: string
  kind: 'file' | 'directory'
  sizeBytes?: number
}

export interface Share {
  name: string
  /** The user who has shared it. Empty: the owner of the drive. */
  by: string
  /** Milliseconds since the epoch. 0: never. */
  expiresAtMs: number
  /** True if guests add files and see none. */
  canAdd: boolean
  /** True if a single file is shared. */
  isFile?: boolean
  entries: SharedEntry[]
  /** What guests may still add. A field is absent if the link has no such limit. */
  room?: { bytes?: number; files?: number }
  /** True if the guest must enter the password first. Then everything else is missing. */
  needsPassword?: boolean
}

/** The secret of the link in the address of this page. */
export function linkInAddress(): string | undefined {
  return /^#share=([\w-]+)$/.exec(location.hash)?.[1]
}

export async function readShare(link: string, folder: string): Promise<Share> {
  const response = await request(`/v1/share/${link}?path=${encodeURIComponent(folder)}`, {})
  return (await response.json()) as Share
}

export function sharedUrl(link: string, path: string, query: string): string {
  const names = path.split('/').filter((name) => name !== '')
  return `/v1/shared/${link}${names.map((name) => `/${encodeURIComponent(name)}`).join('')}${query}`
}

/** The entries as the components of the drive need them. Their paths begin at the shared folder. */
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

export async function addSharedFile(
  link: string,
  file: File,
  sending: Pick<UploadOptions, 'signal' | 'onProgress'>,
): Promise<void> {
  await sendBody('PUT', sharedUrl(link, file.name, ''), file, {}, sending)
}

/** @throws ApiError `unauthenticated` when the password is wrong */
export async function openShare(link: string, password: string): Promise<void> {
  await request(`/v1/share/${link}`, { method: 'POST', body: JSON.stringify({ password }) })
}

/** The beginning of a text. */
export async function readBeginning(url: string, signal: AbortSignal): Promise<string> {
  return await (await request(url, { headers: { range: 'bytes=0-1023' }, signal })).text()
}
