/** Passwords, the limits on guessing them, and the cookies that stand for them. */
import { scryptSync } from 'node:crypto'
import { expect, test } from 'vitest'
import { deviceOf, rememberDevice } from '../../../src/gateway/access/device-cookie.js'
import { LinkPasswords } from '../../../src/gateway/access/link-passwords.js'
import { LoginLimits } from '../../../src/gateway/access/login-limits.js'
import { hashPassword, verifyPassword } from '../../../src/gateway/access/passwords.js'
import type { AccessToken, PasswordHash } from '../../../src/metadata/index.js'
import { callAfter, callWith, outcomeOf } from './http-calls.js'

/** With a low cost, which takes no time. */
function hashOf(password: string): PasswordHash {
  const salt = Buffer.alloc(16)
  return { salt, log2N: 4, r: 8, p: 1, hash: scryptSync(password, salt, 32, { N: 16 }) }
}

function world() {
  const time = { ms: 1_000_000 }
  const limits = new LoginLimits({ monotonicMs: () => time.ms })
  /** Fails until it is refused. Returns how often it could. */
  const guesses = (who: (at: number) => Parameters<LoginLimits['attempt']>) => {
    let count = 0
    while (count < 200 && outcomeOf(() => limits.attempt(...who(count))) === 'allowed') count++
    return count
  }
  return { time, limits, guesses }
}

test('a network gets 100 guesses plus one per second, so guessing at a few names does not lock out others', () => {
  const { time, limits, guesses } = world()
  for (const name of ['admin', 'root', 'mira']) expect(guesses(() => [name, '192.0.2.1'])).toBe(10)
  limits.attempt('noor', '192.0.2.1').succeeded()
  const atManyNames = () => guesses((at) => [`user ${at}`, '192.0.2.1'])
  expect(atManyNames()).toBe(70)
  time.ms += 3_000
  expect(atManyNames()).toBe(3)
})

test('a user gets ten guesses, plus one every 30 seconds', () => {
  const { time, guesses } = world()
  const fromAnywhere = () => guesses((at) => ['mira', `192.0.2.${at}`])
  expect(fromAnywhere()).toBe(10)
  for (const [ms, count] of [
    [29_999, 0],
    [1, 1],
    [90_000, 3],
    [86_400_000, 10],
  ] as const) {
    time.ms += ms
    expect(fromAnywhere()).toBe(count)
  }
})

test('correct passwords neither consume nor restore guesses', () => {
  const { limits, guesses } = world()
  for (let at = 0; at < 4; at++) limits.attempt('mira', '192.0.2.1')
  for (let at = 0; at < 20; at++) limits.attempt('mira', `198.51.100.${at}`).succeeded()
  expect(guesses(() => ['mira', '192.0.2.2'])).toBe(6)
})

test('a known address or device has ten guesses of its own', () => {
  const { limits, guesses } = world()
  const first = limits.attempt('mira', '192.0.2.1')
  first.succeeded()
  const known = [limits.admit('mira', '192.0.2.1'), limits.admit('mira', '192.0.2.2', 'phone')]
  expect([first, ...known].map(({ isKnown }) => isKnown)).toEqual([false, true, true])
  expect(guesses(() => ['mira', '192.0.2.2'])).toBe(10)
  expect(guesses(() => ['mira', '192.0.2.1'])).toBe(10)
  expect(guesses(() => ['mira', '192.0.2.2', 'phone'])).toBe(10)
})

test('a known client is not delayed by guesses from unknown clients', async () => {
  const order: string[] = []
  const check = (name: string, isKnown: boolean) =>
    verifyPassword('guess', hashOf('password'), { isKnown }).then(() => order.push(name))
  const slow = { ...hashOf('password'), log2N: 10 }
  const strangers = Array.from({ length: 30 }, () =>
    verifyPassword('guess', slow, { isKnown: false }),
  )
  await Promise.all([...strangers, check('stranger', false), check('known', true)])
  expect(order).toEqual(['known', 'stranger'])
})

test('passwords are Unicode-normalized before comparison', async () => {
  expect(await verifyPassword('Zoe\u0308', hashOf('Zoë'))).toBe(true)
  expect(await verifyPassword('Zoe', hashOf('Zoë'))).toBe(false)
})

test('a device cookie is valid until the password changes', () => {
  const login = callWith()
  rememberDevice(login.http, hashOf('old'), '/')
  expect(login.sent['set-cookie']).toContain('Max-Age=34560000;')
  const request = callAfter(login).request
  const id = deviceOf(request, hashOf('old'))
  expect(id).toBeDefined()
  for (const password of [hashOf('new'), undefined])
    expect(deviceOf(request, password)).toBeUndefined()
  const cookie = request.headers.cookie!
  for (const forged of [cookie.replace('=', '=x'), `dps-device=${id}`, '']) {
    expect(deviceOf(callWith({ cookie: forged }).http.request, hashOf('old'))).toBeUndefined()
  }
  // A new id would bring new guesses.
  const again = callWith({ cookie })
  for (const password of [hashOf('old'), undefined]) rememberDevice(again.http, password, '/')
  expect(again.sent).toEqual({})
})

test("a link's password unlocks that link until the password changes", async () => {
  const links = new LinkPasswords(world().limits)
  const link = { id: 'a', password: hashOf('right') } as AccessToken
  const guest = callWith()
  expect(links.isUnlocked(guest.http, { id: 'free' } as AccessToken)).toBe(true)
  const open = (password: string) => links.open(guest.http, { link, password })
  await expect(open('wrong')).rejects.toMatchObject({ code: 'UNAUTHENTICATED' })
  expect(links.isUnlocked(callAfter(guest), link)).toBe(false)
  for (let at = 0; at < 11; at++) await open('right')
  const call = callAfter(guest)
  expect(links.isUnlocked(call, link)).toBe(true)
  const restarted = new LinkPasswords(world().limits)
  expect(restarted.isUnlocked(call, link)).toBe(true)
  expect(links.isUnlocked(call, { ...link, password: hashOf('new') })).toBe(false)
  const [cookie, key] = [call.request.headers.cookie!, guest.sent['dps-page-key']!]
  const renamed = callWith({ cookie: cookie.replace('link-a', 'link-b'), 'dps-page-key': key })
  expect(links.isUnlocked(renamed.http, { ...link, id: 'b' })).toBe(false)
  expect(links.isUnlocked(callWith({ cookie }).http, link)).toBe(false)
  expect(links.isUnlocked(callWith({ 'dps-page-key': key }).http, link)).toBe(false)
  for (let at = 0; at < 10; at++) await open('wrong').catch(() => {})
  await expect(open('right')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
})

test('a password must be 8 to 256 characters long', async () => {
  for (const length of [7, 257]) {
    expect(outcomeOf(() => hashPassword('x'.repeat(length)))).toBe('INVALID_ARGUMENT')
  }
  for (const length of [8, 256]) await hashPassword('x'.repeat(length))
})

test('an address that a relay reports earns no allowance of its own', () => {
  const { limits, guesses } = world()
  limits.attempt('mira', 'relayed 192.0.2.1').succeeded()
  expect(guesses(() => ['mira', '192.0.2.2'])).toBe(10)
  expect(guesses(() => ['mira', 'relayed 192.0.2.1'])).toBe(0)
})
