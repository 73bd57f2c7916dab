/** Names the files that a guest uploads. */

/** The drive allows 255 bytes, and may have to add a number such as ` (2)`. */
const NAME_BYTES_MAX = 245

/**
 * Returns a name such as `Trip - Day 1 - a.jpg`, because guests can't create folders. The outermost
 * folders are left out if the name would be too long.
 */
export function guestName(path: string): string {
  const names = path.split('/')
  const joined = () => names.join(' - ')
  while (names.length > 1 && new TextEncoder().encode(joined()).length > NAME_BYTES_MAX)
    names.shift()
  return joined()
}
