/** Decides which files the app can preview. */
import { type Entry, viewUrl } from '../api/drive'
import { scaledUrl } from '../api/pictures'
import { kindOfFile } from '../ui/icons'

export type PreviewKind = 'image' | 'video' | 'audio' | 'pdf' | 'markdown' | 'text'

/** Larger texts are not shown: the browser would need too long. */
const TEXT_BYTES_MAX = 2_000_000

const IMAGES = /\.(jpe?g|png|gif|webp|avif|hei[cf]|hif|svg|bmp|ico)$/i

export function previewOf({
  kind,
  name,
  sizeBytes,
}: Pick<Entry, 'kind' | 'name' | 'sizeBytes'>): PreviewKind | undefined {
  if (kind !== 'file') return undefined
  const file = kindOfFile(name)
  if (IMAGES.test(name)) return 'image'
  if (file === 'video' || file === 'audio' || file === 'pdf') return file
  if (sizeBytes > TEXT_BYTES_MAX) return undefined
  if (/\.(md|markdown)$/i.test(name)) return 'markdown'
  const isText = file === 'code' || /\.(txt|log|csv|tsv|env|gitignore|rtf)$/i.test(name)
  return isText || !/\.[^.]+$/.test(name) ? 'text' : undefined
}

export function isPhotoOrVideo(entry: Entry): boolean {
  const kind = previewOf(entry)
  return kind === 'image' || kind === 'video'
}

/** The node makes thumbnails of these. */
const PHOTOS = /\.(jpe?g|png|webp|gif|hei[cf]|hif)$/i
const PHOTO_BYTES_MAX = 40_000_000
/** Other pictures are shown as they are, if they are not larger. */
const PICTURE_BYTES_MAX = 1_000_000

/** @returns the address of a small picture of the file */
export function thumbnailOf(entry: Entry): string | undefined {
  const { name, sizeBytes } = entry
  if (previewOf(entry) === 'video') return scaledUrl(entry, 'thumbnail')
  if (previewOf(entry) !== 'image') return undefined
  if (PHOTOS.test(name) && sizeBytes <= PHOTO_BYTES_MAX) return scaledUrl(entry, 'thumbnail')
  return sizeBytes <= PICTURE_BYTES_MAX ? viewUrl(entry) : undefined
}
