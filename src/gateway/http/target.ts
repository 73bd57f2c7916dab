/** Parses the target of an HTTP request. */
import { SIGNATURE_PARAMETER } from '../../api-protocol/index.js'
import type { HttpCall } from './http.js'
import { splitOnce } from './split-once.js'

const SIGNATURE = new RegExp(`(?:^|&)${SIGNATURE_PARAMETER}=([0-9a-f]{64})$`)

/**
 * Splits a request's URL into its parts. A page's signature is a credential, so it is taken out of
 * the query, and routes never see it.
 */
export function parseTarget(url = ''): Pick<HttpCall, 'path' | 'query' | 'signature'> {
  const [path, search = ''] = splitOnce(url, '?')
  const signed = SIGNATURE.exec(search)
  const query = new URLSearchParams(search.slice(0, signed?.index))
  return { path, query, signature: signed?.[1] }
}
