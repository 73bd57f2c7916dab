/** Browser sessions for tests that have no browser. */
import { PAGE_KEY_HEADER } from '../../src/api-protocol/index.js'

export type Session = Record<'cookie' | typeof PAGE_KEY_HEADER, string>

/** Returns the headers that a page sends after this login. They are empty if it was refused. */
export function sessionOf({ headers }: { headers: Pick<Headers, 'get'> }): Session {
  return {
    cookie: headers.get('set-cookie')?.split(';')[0] ?? '',
    [PAGE_KEY_HEADER]: headers.get(PAGE_KEY_HEADER) ?? '',
  }
}
