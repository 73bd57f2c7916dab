/** Decides which files the app can preview. */
import { isMediaName, roleOf } from '../../../src/base/photo-items'
import { type Entry, viewUrl } from '../api/drive'
import { scaledUrl } from '../api/pictures'
import { variantsIn } from '../state/photo-copies'
import { kindOfFile } from '../ui/icons'

export type PreviewKind = 'image' | 'video' | 'audio' | 'pdf' | 'text'

/**
 * Maximum size of a text file to preview or edit. Larger files would take the browser too long to render.
 */
export const TEXT_BYTES_MAX = 2_000_000

export const IMAGES = /\.(jpe?g|png|gif|webp|avif|hei[cf]|hif|svg|bmp|ico)$/i

/**
 * Returns the kind of preview to use for an entry, based on its name and size, or undefined if it
 * can't be previewed.
 */
export function previewOf({
  kind,
  name,
  sizeBytes,
}: Pick<Entry, 'kind' | 'name' | 'sizeBytes'>): PreviewKind | undefined {
  if (kind !== 'file') return undefined
  const file = kindOfFile(name)
  if (IMAGES.test(name)) return 'image'
  if (file === 'video' || file === 'audio' || file === 'pdf') return file
  return sizeBytes <= TEXT_BYTES_MAX && textKindOf(name) ? 'text' : undefined
}

/** Returns how to show the text of a file with this name or path, or undefined if it isn't text. */
export function textKindOf(name: string): 'markdown' | 'table' | 'text' | undefined {
  if (/\.(md|markdown)$/i.test(name)) return 'markdown'
  if (/\.(csv|tsv)$/i.test(name)) return 'table'
  const isText = kindOfFile(name) === 'code' || /\.(txt|log|env|gitignore|rtf)$/i.test(name)
  return isText || !/\.[^./]+$/.test(name) ? 'text' : undefined
}

/**
 * Returns whether a file name has a HEIC extension. Safari is the only major browser that displays
 * HEIC natively.
 */
export function isHeic(name: string): boolean {
  return /\.(hei[cf]|hif)$/i.test(name)
}

/** Returns whether an entry is an image or a video, judging by its extension. */
export function isPhotoOrVideo(entry: Entry): boolean {
  const kind = previewOf(entry)
  return kind === 'image' || kind === 'video'
}

/** Returns whether an entry belongs in a photo library, even if it can't be previewed. */
export function isMedia(entry: Entry): boolean {
  return entry.kind === 'file' && (isMediaName(entry.name) || isPhotoOrVideo(entry))
}

/** Returns the file that represents a photo: its edited copy if it has one, or else the photo. */
export function pictureOf(entry: Entry): Entry {
  if (entry.companions === undefined && entry.copies === undefined) return entry
  const files = variantsIn(entry)
  const kind = previewOf(entry) ?? 'image'
  const edited = files.filter((file) => roleOf(file.name) === 'Edited' && previewOf(file) === kind)
  // An effect is Google's suggestion, whereas an edit is the owner's choice.
  return edited.find(({ name }) => !name.includes('-EFFECTS')) ?? edited[0] ?? files[0]!
}

/** Image formats for which the node generates thumbnails. */
const PHOTOS = /\.(jpe?g|png|webp|gif|hei[cf]|hif)$/i
const PHOTO_BYTES_MAX = 40_000_000
/** Maximum size of an image that is used as its own thumbnail when the node can't generate one. */
const PICTURE_BYTES_MAX = 1_000_000

/** Returns the URL of a thumbnail for an image or video, or undefined if there is none. */
export function thumbnailOf(entry: Entry): string | undefined {
  const { name, sizeBytes } = entry
  if (previewOf(entry) === 'video') return scaledUrl(entry, 'thumbnail')
  if (previewOf(entry) !== 'image') return undefined
  if (PHOTOS.test(name) && sizeBytes <= PHOTO_BYTES_MAX) return scaledUrl(entry, 'thumbnail')
  return sizeBytes <= PICTURE_BYTES_MAX ? viewUrl(entry) : undefined
}
