/**
 * Stores the page keys that the node hands out with its cookies, and proves them in requests. There
 * is one for the session, and one for each link whose password was entered.
 */
import { hmac } from '@noble/hashes/hmac.js'
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js'
import {
  PAGE_KEY_HEADER,
  PAGE_KEY_ITEM,
  SIGNATURE_PARAMETER,
  signedTextOf,
} from '../../../src/api-protocol/page-key'

/** Keys that the browser has refused to store, which then last until the page is closed. */
const unstored = new Map<string, string>()

/** Returns the name of the key for a URL. For a link, it contains the id but not the secret. */
function itemOf(url: string): string {
  const [, link] = /^\/v1\/shared?\/dps_([^_/]+)_/.exec(url) ?? []
  return link === undefined ? PAGE_KEY_ITEM : `${PAGE_KEY_ITEM} ${link}`
}

/** Reads the key each time, because another tab may have logged in since. */
function keyOf(url: string): string | undefined {
  const item = itemOf(url)
  try {
    return unstored.get(item) ?? localStorage.getItem(item) ?? undefined
  } catch {
    return undefined
  }
}

/** Stores the key in the response to a request for `url`, if it has one. */
export function keepPageKey(url: string, { headers }: Response): void {
  const [item, key] = [itemOf(url), headers.get(PAGE_KEY_HEADER)]
  if (key === null) return
  try {
    localStorage.setItem(item, key)
    unstored.delete(item)
  } catch {
    unstored.set(item, key)
  }
}

/** Returns the header that a request for `url` needs besides its cookie. */
export function pageKeyHeader(url: string): Record<string, string> {
  const key = keyOf(url)
  return key === undefined ? {} : { [PAGE_KEY_HEADER]: key }
}

/**
 * Signs a URL that the browser loads by itself, such as that of an image or a download. The result
 * works only in this browser, and only until it logs out.
 *
 * @param url an absolute path with an optional query, but without a fragment
 */
export function signed(url: string): string {
  const key = keyOf(url)
  if (key === undefined) return url
  const { pathname, search, searchParams } = new URL(url, location.href)
  const text = signedTextOf(pathname, searchParams)
  const signature = bytesToHex(hmac(sha256, utf8ToBytes(key), utf8ToBytes(text)))
  return `${pathname}${search === '' ? '?' : `${search}&`}${SIGNATURE_PARAMETER}=${signature}`
}
