/**
 * Parses the `If` header (RFC 4918, 10.4), which contains preconditions and the lock tokens that
 * the client submits.
 */
import { DavError } from './errors.js'

export interface Condition {
  isNot: boolean
  /** A lock token. Exactly one of `token` and `etag` is set. */
  token?: string
  etag?: string
}

/** One list of conditions. The header is satisfied if all conditions of at least one list hold. */
export interface ConditionList {
  /** The URL that the conditions apply to, or undefined for the request's own URL. */
  resource?: string
  conditions: Condition[]
}

const LISTS_MAX = 100
const PIECE = /\s*(?:<([^<>]*)>|\[((?:W\/)?"[^"]*")\]|(\()|(\))|(Not)\b)/iy

/**
 * Parses an `If` header into its condition lists. A missing header yields no lists.
 * @throws DavError if the header is malformed
 */
export function parseIf(header: string | undefined): ConditionList[] {
  if (header === undefined) return []
  const invalid = () => new DavError(400, 'the If header is malformed')
  const lists: ConditionList[] = []
  let resource: string | undefined
  let open: Condition[] | undefined
  let isNot = false
  const text = header.trimEnd()
  PIECE.lastIndex = 0
  while (PIECE.lastIndex < text.length) {
    const [piece, link, etag, begin, end, not] = PIECE.exec(text) ?? []
    if (piece === undefined || lists.length > LISTS_MAX) throw invalid()
    if (open === undefined) {
      if (link !== undefined) resource = link
      else if (begin === undefined) throw invalid()
      else open = []
      continue
    }
    if (not !== undefined) isNot = true
    else if (end !== undefined && open.length > 0 && !isNot) {
      lists.push({ ...(resource !== undefined && { resource }), conditions: open })
      open = undefined
    } else if (link !== undefined || etag !== undefined) {
      open.push({ isNot, ...(link === undefined ? { etag: etag! } : { token: link }) })
      isNot = false
    } else throw invalid()
  }
  if (open !== undefined || lists.length === 0) throw invalid()
  return lists
}
