/** Resolves the addresses of a note's pictures. */
import { contentUrl, type Entry, namesOf } from '../api/drive'
import { signed } from '../api/page-key'
import { scaledUrl } from '../api/pictures'
import { IMAGES, isHeic } from './kinds'

/** The properties of a note that determine where its pictures are. */
export type NotePlace = Pick<Entry, 'path' | 'at' | 'guestUrl'>

const EMBEDDED = /^data:image\/(png|jpeg|gif|webp|avif);base64,/i

/**
 * Returns the URLs to try for a picture in a note. There are none unless it is embedded or is a
 * picture in the drive, because a request to another site would reveal who is reading the note. The
 * node checks the reader's permissions, as it does for any file.
 */
export function pictureUrls(href: string, note: NotePlace): string[] {
  if (EMBEDDED.test(href)) return [href]
  const file = resolve(href, note)
  if (file === undefined) return []
  const original = signed(file.guestUrl ?? contentUrl(file))
  return isHeic(file.path) ? [scaledUrl({ ...file, cid: '' }, 'preview'), original] : [original]
}

/** Builds the address from decoded names, so that a note can't reach another route of the node. */
function resolve(href: string, note: NotePlace): NotePlace | undefined {
  if (/^([a-z][a-z\d+.-]*:|[/\\]{2})/i.test(href)) return undefined
  const wanted = decoded(href.replace(/[?#].*/s, ''))
  if (!IMAGES.test(wanted)) return undefined
  const isAbsolute = wanted.startsWith('/')
  const names = isAbsolute ? [] : namesOf(note.path).slice(0, -1)
  for (const name of namesOf(wanted)) {
    if (name === '..' && names.pop() === undefined) return undefined
    if (name !== '..' && name !== '.') names.push(name)
  }
  const path = `/${names.join('/')}`
  if (note.guestUrl === undefined) return { path, ...(note.at && { at: note.at }) }
  // Guests don't know paths in the drive, and a link to a single file shares nothing else.
  const [root] = /^\/v1\/shared\/[^/]+\//.exec(note.guestUrl) ?? []
  if (root === undefined || isAbsolute) return undefined
  return { path, guestUrl: root + names.map(encodeURIComponent).join('/') }
}

function decoded(href: string): string {
  try {
    return decodeURIComponent(href)
  } catch {
    // The name contains a literal percent sign.
    return href
  }
}
