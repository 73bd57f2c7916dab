/** Derives a display name for a browser, so that users can recognize it in a list of sessions. */

/**
 * Maps user agent substrings to browser names. The first match wins, because a user agent also
 * mentions the browsers it is derived from.
 */
const BROWSERS = [
  ['Edg', 'Edge'],
  ['OPR/', 'Opera'],
  ['SamsungBrowser/', 'Samsung Internet'],
  ['Firefox/', 'Firefox'],
  ['FxiOS/', 'Firefox'],
  ['Chrome/', 'Chrome'],
  ['CriOS/', 'Chrome'],
  ['Safari/', 'Safari'],
] as const

const SYSTEMS = [
  ['iPhone', 'iPhone'],
  ['iPad', 'iPad'],
  ['Android', 'Android'],
  ['CrOS', 'ChromeOS'],
  ['Windows', 'Windows'],
  ['Macintosh', 'macOS'],
  ['Linux', 'Linux'],
] as const

/**
 * Returns a display name such as `Firefox on Linux`. No text is copied from the header, because the
 * sender controls it.
 */
export function browserNameOf(userAgent = ''): string {
  const [, browser = 'Unknown browser'] = BROWSERS.find(([mark]) => userAgent.includes(mark)) ?? []
  const [, system] = SYSTEMS.find(([mark]) => userAgent.includes(mark)) ?? []
  return system === undefined ? browser : `${browser} on ${system}`
}
