/**
 * Logins with an account at another server. `oidc-provider`, which is certified for OpenID Connect,
 * plays that server.
 */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import Provider from 'oidc-provider'
import { expect, onTestFinished, test, vi } from 'vitest'
import { OpenIdLogins } from '../../src/gateway/access/openid.js'
import { cleanUp } from '../support/temp.js'
import { startApi } from './fakes.js'

const MIRA = 'mira@example.org'
const USER = {
  name: MIRA,
  id: 1,
  role: 'writer',
  paths: ['/'],
  passwordIndex: 3,
  passkeys: [],
  createdAtMs: 0,
} as const

/** A browser that follows redirects, and keeps cookies by host and port. */
class Browser {
  readonly #cookies = new Map<string, Map<string, string>>()
  /** What the script of the node's page has stored. */
  #pageKey = ''

  async open(url: URL | string, form?: Record<string, string>): Promise<Response & { at: URL }> {
    const at = new URL(url)
    const cookies = this.#cookies.get(at.host) ?? new Map<string, string>()
    this.#cookies.set(at.host, cookies)
    const answer = await fetch(at, {
      redirect: 'manual',
      headers: {
        cookie: [...cookies].map(([name, value]) => `${name}=${value}`).join('; '),
        'dps-page-key': this.#pageKey,
      },
      ...(form && { method: 'POST', body: new URLSearchParams(form) }),
    })
    for (const cookie of answer.headers.getSetCookie()) {
      const [, name = '', value = ''] = /^([^=]+)=([^;]*)/.exec(cookie) ?? []
      cookies.set(name, value)
    }
    const [, stored] = /setItem\('page-key','(.+?)'/.exec(await answer.clone().text()) ?? []
    this.#pageKey = stored ?? this.#pageKey
    const next = answer.headers.get('location')
    if (next !== null) return this.open(new URL(next, at))
    return Object.assign(answer, { at })
  }
}

/** Starts the other server, and a node that trusts it. */
async function world({ isVerified = true, claim = 'email', users = [USER] } = {}) {
  const other = createServer().listen(0, '127.0.0.1')
  await new Promise((resolve) => other.once('listening', resolve))
  cleanUp(() => void other.close())
  const issuer = `http://127.0.0.1:${(other.address() as AddressInfo).port}`
  const openId = { issuer, clientId: 'drive', clientSecret: 'secret', claim }
  const { url } = await startApi(
    {
      people: {
        user: (name) => users.find((user) => user.name === name),
        token: () => undefined,
        onChange: () => () => {},
      },
    },
    { openId },
  )
  const provider = new Provider(issuer, {
    clients: [
      {
        client_id: 'drive',
        client_secret: 'secret',
        redirect_uris: [`${url}/v1/openid/callback`],
      },
    ],
    claims: { openid: ['sub'], email: ['email', 'email_verified'] },
    findAccount: (_, id) => ({
      accountId: id,
      claims: async () => ({ sub: id, email: id, email_verified: isVerified }),
    }),
  })
  other.on('request', provider.callback())
  const browser = new Browser()
  const logIn = async (name: string) => {
    const form = await browser.open(`${url}/v1/openid/login`)
    const consent = await browser.open(form.at, { prompt: 'login', login: name, password: 'x' })
    return browser.open(consent.at, { prompt: 'consent' })
  }
  return { url, issuer, browser, logIn }
}

test('a user logs in with an account on another server', async () => {
  const { url, issuer, browser, logIn } = await world()
  const about = await browser.open(`${url}/v1/openid`)
  expect(await about.json()).toEqual({ provider: new URL(issuer).host })
  expect((await browser.open(`${url}/v1/session`)).status).toBe(401)
  const back = await logIn('Mira@example.org')
  expect([back.status, await back.text()]).toEqual([200, expect.stringContaining('url=/')])
  expect((await browser.open(`${url}/v1/session`)).status).toBe(204)

  // The same answer again, and in another browser.
  for (const again of [browser, new Browser()]) {
    expect((await again.open(back.at)).status).toBe(401)
  }
})

test.each([
  ['somebody who is no user', {}, 'eve@example.org', 'is not a user of this drive'],
  ['an address that was not verified', { isVerified: false }, MIRA, 'has not verified'],
  ['a statement without the name', { claim: 'nickname' }, MIRA, 'did not send the'],
])('%s is rejected', async (_, options, name, reason) => {
  const { url, browser, logIn } = await world(options)
  const back = await logIn(name)
  expect([back.status, await back.text()]).toEqual([401, expect.stringContaining(reason)])
  expect((await browser.open(`${url}/v1/session`)).status).toBe(401)
})

test('a pending login expires after ten minutes or after one response', async () => {
  const { issuer } = await world()
  let nowMs = 0
  const settings = { issuer, clientId: 'drive', clientSecret: 'secret', claim: 'email' }
  const logins = new OpenIdLogins(settings, { now: () => nowMs })
  const back = new URL('http://localhost/back')
  const [first, second] = [await logins.begin(back.href), await logins.begin(back.href)]
  // Only the refusal of an answer that was looked at has a cause.
  const isLookedAt = (state: string) =>
    logins.finish(back, state).catch((error) => error.cause !== undefined)
  nowMs = 10 * 60_000 - 1
  expect([await isLookedAt(first.state), await isLookedAt(first.state)]).toEqual([true, false])
  nowMs++
  expect(await isLookedAt(second.state)).toBe(false)
})

test('only an email address needs to be verified', async () => {
  const { logIn } = await world({ isVerified: false, claim: 'sub' })
  expect((await logIn(MIRA)).status).toBe(200)
})

test('a server that was unreachable is retried, and one with TLS must use it everywhere', async () => {
  const issuer = 'https://id.example'
  const about = { issuer, authorization_endpoint: `${issuer}/login` }
  const asking = vi.spyOn(globalThis, 'fetch').mockImplementation(async () => Response.json(about))
  onTestFinished(() => asking.mockRestore())
  const settings = { issuer, clientId: 'drive', clientSecret: '', claim: 'email' }
  const logins = new OpenIdLogins(settings, Date)
  asking.mockRejectedValueOnce(new Error('away'))
  await expect(logins.begin(issuer)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  expect((await logins.begin(issuer)).url.origin).toBe(issuer)
  about.authorization_endpoint = 'http://id.example/login'
  await expect(new OpenIdLogins(settings, Date).begin(issuer)).rejects.toThrow()
})
