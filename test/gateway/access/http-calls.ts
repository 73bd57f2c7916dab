/** Requests that need no server. */
import type { HttpCall } from '../../../src/gateway/http/http.js'

export const ORIGIN = 'http://localhost:4180'

/** @returns the call, and the headers that its answer gets */
export function callWith(headers: Record<string, string> = {}, method = 'GET', isSecure = false) {
  const sent: Record<string, string> = {}
  const set = (name: string, value: string) => {
    sent[name] = value
  }
  const http = {
    request: { method, headers: { host: 'localhost:4180', ...headers }, socket: {} },
    response: { setHeader: set, appendHeader: set },
    sender: { address: '192.0.2.1', origin: ORIGIN, isSecure },
  } as unknown as HttpCall
  return { http, sent }
}

/** The next request of a browser that has got this answer. */
export function callAfter({ sent }: ReturnType<typeof callWith>): HttpCall {
  const cookie = sent['set-cookie']?.split(';')[0] ?? ''
  return callWith({ cookie, 'dps-page-key': sent['dps-page-key'] ?? '' }).http
}

/** The code of the error, or `allowed`. */
export function outcomeOf(attempt: () => unknown): string {
  try {
    attempt()
    return 'allowed'
  } catch (error) {
    return (error as { code: string }).code
  }
}
