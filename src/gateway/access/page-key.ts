/** Checks that a request comes from a page that holds the page key of its cookie. */
import { createHmac, timingSafeEqual } from 'node:crypto'
import { PAGE_KEY_HEADER, signedTextOf } from '../../api-protocol/index.js'
import type { HttpCall } from '../http/http.js'

/** Returns whether the request has `key` in its header, or reads a URL that is signed with it. */
export function provesPageKey({ request, path, query, signature }: HttpCall, key: string): boolean {
  if (key === '') return false
  if (isSame(`${request.headers[PAGE_KEY_HEADER] ?? ''}`, key)) return true
  if (signature === undefined || !['GET', 'HEAD'].includes(request.method ?? '')) return false
  const expected = createHmac('sha256', key).update(signedTextOf(path, query)).digest('hex')
  return isSame(signature, expected)
}

function isSame(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)]
  return a.length === b.length && timingSafeEqual(a, b)
}
