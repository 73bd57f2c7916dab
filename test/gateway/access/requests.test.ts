/** Which requests get in, and who has sent them. */
import { expect, test } from 'vitest'
import {
  AccessControl,
  type AccessControlInit,
} from '../../../src/gateway/access/access-control.js'
import { BROWSER, NOBODY, OWNER, STRANGER } from '../../../src/gateway/access/principal.js'
import { setSessionCookie } from '../../../src/gateway/access/session-cookie.js'
import { callWith, ORIGIN, outcomeOf } from './http-calls.js'

const SESSION = { id: 'a', user: undefined, isOpen: () => true }

function accessWith(init: Partial<AccessControlInit> = {}) {
  return new AccessControl({
    token: 'secret',
    host: '127.0.0.1',
    sessions: {
      use: (secret) => (secret.startsWith('open') ? SESSION : undefined),
      pageKeyOf: () => 'key',
    },
    principals: { ofToken: () => undefined, ofSession: () => BROWSER },
    ...init,
  })
}

test("the node's token must not be empty", () => {
  expect(outcomeOf(() => accessWith({ token: '' }))).toBe('INVALID_ARGUMENT')
})

test.each<[init: Partial<AccessControlInit>, own: string[], foreign: string[]]>([
  [{}, ['LocalHost:1', '[::1]:80'], ['evil.example', '192.0.2.1', 'localhost:1x', 'a:localhost']],
  [{ host: '0.0.0.0' }, ['192.0.2.1:80', '[2001:db8::1]'], ['evil.example', 'x192.0.2.1x']],
  [{ allowedHosts: ['NAS', 'fd00::1', '[fd00::2]'] }, ['nas', '[fd00::1]', '[fd00::2]'], ['nas2']],
  [{ publicUrl: 'https://drive.example' }, ['drive.example'], ['example']],
])("with %j, only this machine's names are accepted as hosts", (init, own, foreign) => {
  const access = accessWith(init)
  const isAllowed = (host: string) =>
    outcomeOf(() => access.checkHostAndOrigin(callWith({ host }).http)) === 'allowed'
  expect([...own, ...foreign].filter(isAllowed)).toEqual(own)
})

test('with TLS, the host check is left to the browser', () => {
  const { request } = callWith({ host: 'any.example' }).http
  Object.assign(request.socket, { encrypted: true })
  expect(outcomeOf(() => accessWith().checkHost(request))).toBe('allowed')
})

test('only same-origin and allowlisted pages may send requests', () => {
  const access = accessWith({ allowedOrigins: ['http://listed'] })
  const outcomes = [ORIGIN, 'http://listed', 'http://localhost:1', 'null'].map((origin) =>
    outcomeOf(() => access.checkHostAndOrigin(callWith({ origin }).http)),
  )
  expect(outcomes).toEqual(['allowed', 'allowed', 'PERMISSION_DENIED', 'PERMISSION_DENIED'])
})

test('a page may read its responses, and a preflight tells it what it may send', () => {
  const sentTo = (headers: Record<string, string>, method: string) => {
    const { http, sent } = callWith(headers, method)
    accessWith().allowOrigin(http.request, http.response)
    return Object.keys(sent).map((name) => name.replace('access-control-', ''))
  }
  const always = ['allow-origin', 'vary', 'expose-headers']
  expect(sentTo({}, 'OPTIONS')).toEqual([])
  expect(sentTo({ origin: ORIGIN }, 'GET')).toEqual(always)
  const more = ['allow-methods', 'allow-headers', 'max-age']
  expect(sentTo({ origin: ORIGIN }, 'OPTIONS')).toEqual([...always, ...more])
})

const cookie = 'other=1; dps-session-4180=open'

test.each<[method: string, headers: Record<string, string>, sender: string]>([
  ['POST', { authorization: 'bearer  secret ' }, OWNER.name],
  ['POST', { authorization: 'Bearer other', cookie }, STRANGER.name],
  ['POST', { authorization: 'Bearer secret more' }, STRANGER.name],
  ['POST', { authorization: 'No Bearer secret' }, STRANGER.name],
  ['GET', {}, NOBODY.name],
  ['GET', { cookie }, BROWSER.name],
  ['GET', { cookie: 'dps-session-4180=ended' }, NOBODY.name],
  ['GET', { cookie, host: 'localhost:4181' }, NOBODY.name],
  ['GET', { cookie, host: '[::1]:4180' }, BROWSER.name],
  ['GET', { cookie, 'sec-fetch-site': 'none' }, BROWSER.name],
  ['GET', { cookie, 'sec-fetch-site': 'same-site' }, NOBODY.name],
  ['POST', { cookie }, NOBODY.name],
  ['POST', { cookie, 'sec-fetch-site': 'same-origin' }, BROWSER.name],
  ['POST', { cookie, origin: ORIGIN }, BROWSER.name],
  ['POST', { cookie, origin: 'http://localhost:1' }, NOBODY.name],
])('%s with %j comes from: %s', (method, headers, sender) => {
  expect(
    accessWith().principalOf(callWith({ ...headers, 'dps-page-key': 'key' }, method).http).name,
  ).toBe(sender)
})

test('scripts and other sites cannot get the session cookie', () => {
  const cookieFor = (secret: string | undefined, isSecure: boolean) => {
    const { http, sent } = callWith({}, 'POST', isSecure)
    setSessionCookie(http, secret)
    return sent['set-cookie']
  }
  expect([cookieFor('s', true), cookieFor(undefined, false)]).toEqual([
    'dps-session-4180=s; Max-Age=7776000; Path=/; HttpOnly; Secure; SameSite=Strict',
    'dps-session-4180=; Max-Age=0; Path=/; HttpOnly; SameSite=Strict',
  ])
})
