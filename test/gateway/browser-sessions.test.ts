import { request as httpRequest } from 'node:http'
import { describe, expect, test } from 'vitest'
import { browserSessions, memoryTable, startApi } from './fakes.js'

const DAY_MS = 86_400_000
const ID = '/dps.api.v1.NodeService/Id'
/** The node would read or write at a path in the message. */
const LOCAL = [
  'ContentService/PublishPaths',
  'ContentService/PublishFilteredPaths',
  'DiskService/AddDisk',
  'HistoryService/Rebuild',
]

interface Answer {
  status: number
  cookie: string
  text: string
}

/** Sends what a browser would send, including the headers that `fetch` sets itself. */
function ask(
  url: string,
  method: string,
  path: string,
  headers: Record<string, string> = {},
  body = '',
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const asked = httpRequest(`${url}${path}`, { method, headers, agent: false }, (response) => {
      let text = ''
      response.on('data', (piece) => {
        text += piece
      })
      response.on('end', () => {
        const cookie = response.headers['set-cookie']?.[0] ?? ''
        resolve({ status: response.statusCode!, cookie, text })
      })
    })
    asked.on('error', reject)
    asked.end(body)
  })
}

const nodeId = {
  id: async () => ({
    peerId: 'p',
    name: 'n',
    addrs: [],
    version: '1',
    protocols: [],
    instanceId: 'i',
    nodeVersion: 'v20',
  }),
}

async function loggedIn(now = () => Date.now()) {
  const { server, url, client } = await startApi({
    node: nodeId,
    sessions: browserSessions({ now }),
  })
  const code = new URL(server.createLogin()).hash.replace('#login=', '')
  const answer = await ask(url, 'POST', '/v1/session', { origin: url }, JSON.stringify({ code }))
  return { server, url, client, code, answer, cookie: answer.cookie.split(';')[0]! }
}

const json = { 'content-type': 'application/json' }

describe('a browser session', () => {
  test('starts with a one-time code, and its cookie is hidden from scripts', async () => {
    const { url, code, answer, cookie } = await loggedIn()
    expect(answer.status).toBe(204)
    expect(answer.cookie).toContain('HttpOnly; SameSite=Strict')
    const headers = { ...json, cookie, origin: url }
    expect((await ask(url, 'POST', ID, headers, '{}')).status).toBe(200)
    expect((await ask(url, 'GET', '/v1/session', { cookie })).status).toBe(204)
    const again = await ask(url, 'POST', '/v1/session', {}, JSON.stringify({ code }))
    expect(again.status).toBe(401)
    expect(JSON.parse(again.text).error.hint).toContain('dps-node web')
  })

  test('ends when the browser logs out', async () => {
    const { url, cookie } = await loggedIn()
    const out = await ask(url, 'DELETE', '/v1/session', { cookie, origin: url })
    expect(out.status).toBe(204)
    expect(out.cookie).toContain('Max-Age=0')
    expect((await ask(url, 'GET', '/v1/session', { cookie })).status).toBe(401)
  })

  test.each([
    ['a page on another port', { 'sec-fetch-site': 'same-site' }],
    ['another site', { 'sec-fetch-site': 'cross-site' }],
  ])('is not opened by %s', async (_, headers) => {
    const { url, cookie } = await loggedIn()
    for (const method of ['GET', 'POST', 'DELETE']) {
      expect((await ask(url, method, '/v1/session', { cookie, ...headers })).status).not.toBe(204)
    }
  })

  test('allows no changes from a request that doesn’t state its origin', async () => {
    const { url, cookie } = await loggedIn()
    expect((await ask(url, 'POST', ID, { ...json, cookie }, '{}')).status).toBe(401)
    const own = { ...json, cookie, 'sec-fetch-site': 'same-origin' }
    expect((await ask(url, 'POST', ID, own, '{}')).status).toBe(200)
  })

  test.each(LOCAL)('can’t reference files on the node’s machine: %s', async (method) => {
    const { url, cookie } = await loggedIn()
    const type = method === LOCAL[0] ? 'application/connect+json' : 'application/json'
    const headers = { 'content-type': type, cookie, origin: url }
    const { text } = await ask(url, 'POST', `/dps.api.v1.${method}`, headers, '{}')
    expect(text).toContain('permission_denied')
  })

  test('expires after 30 idle days, or after 90 days at most', async () => {
    let now = Date.now()
    const { url, cookie } = await loggedIn(() => now)
    const status = async () => (await ask(url, 'GET', '/v1/session', { cookie })).status
    for (let day = 0; day < 87; day += 29) {
      now += 29 * DAY_MS
      expect(await status()).toBe(204)
    }
    now += 4 * DAY_MS
    expect(await status()).toBe(401)
  })
})

test('browser sessions: an idle session expires', async () => {
  let now = 0
  const sessions = browserSessions({ now: () => now })
  const secret = (await sessions.open(sessions.createLogin().code, { from: '' }))!
  now += 31 * DAY_MS
  expect(sessions.use(secret)).toBeUndefined()
})

test('browser sessions: a code expires after an hour', async () => {
  let now = 0
  const sessions = browserSessions({ now: () => now })
  const { code } = sessions.createLogin()
  now += 3_600_000
  expect(await sessions.open(code, { from: '' })).toBeUndefined()
})

test('browser sessions: there are at most 64, and the least used one is evicted', async () => {
  let now = 0
  const sessions = browserSessions({ now: () => now++ })
  const secrets: string[] = []
  for (let i = 0; i < 64; i++)
    secrets.push((await sessions.open(sessions.createLogin().code, { from: '' }))!)
  expect(sessions.use(secrets[0]!)).toMatchObject({ user: undefined })
  await sessions.open(sessions.createLogin().code, { from: '' })
  expect(secrets.map((secret) => sessions.use(secret)).indexOf(undefined)).toBe(1)
})

test('browser sessions: they survive a restart, and no secret is stored', async () => {
  const table = memoryTable()
  const before = browserSessions(undefined, table)
  const secret = (await before.open(before.createLogin().code, { from: '' }))!
  await before.stop()
  expect(Buffer.from((await table.get('sessions'))!).toString()).not.toContain(secret)
  const after = browserSessions(undefined, table)
  expect(after.use(secret)).toBeUndefined()
  await after.start()
  expect(after.use(secret)).toMatchObject({ user: undefined })
})

test('WebLogin reports the URL, and then that a browser has used it', async () => {
  const { client, url } = await startApi()
  const events = client.access.webLogin({})[Symbol.asyncIterator]()
  const login = (await events.next()).value!
  expect(login.url.startsWith(`${url}/#login=`)).toBe(true)
  expect(new Date(login.expires).getTime()).toBeGreaterThan(Date.now())
  const next = events.next()
  const code = new URL(login.url).hash.replace('#login=', '')
  await ask(url, 'POST', '/v1/session', { origin: url }, JSON.stringify({ code }))
  expect((await next).value).toMatchObject({ isUsed: true })
})
