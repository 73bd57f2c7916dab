/**
 * The page key is the second half of a browser's login. Browsers send a cookie to every port of a
 * host, so any other web server there receives it. The key is kept in `localStorage` instead, which
 * only the node's own origin can read, and a cookie counts only together with its key.
 *
 * The web app imports this file, so it must not depend on Node.js.
 */

/** Header with the page key, in the response to a login and in every later request of the page. */
export const PAGE_KEY_HEADER = 'dps-page-key'

/** Name of the `localStorage` item that holds the page key of the session. */
export const PAGE_KEY_ITEM = 'page-key'

/**
 * Query parameter that replaces the header where a page can't send one, as for images and
 * downloads. It must come last. Its value is the HMAC-SHA-256 of {@link signedTextOf} with the page
 * key, in hexadecimal, so it allows reading only this URL, and only together with the cookie.
 */
export const SIGNATURE_PARAMETER = 'page-signature'

/**
 * Returns the text that a URL's signature covers. It doesn't depend on which characters are
 * percent-encoded, because proxies may change that.
 *
 * @param path the path as it appears in the URL
 * @param query the parameters without the signature
 */
export function signedTextOf(path: string, query: URLSearchParams): string {
  const bytes = path.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)))
  return JSON.stringify([bytes, ...query])
}
