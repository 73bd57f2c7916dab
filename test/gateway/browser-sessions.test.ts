import { createHmac } from 'node:crypto'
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
  pageKey: string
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
        resolve({
          status: response.statusCode!,
          cookie,
          pageKey: `${response.headers['dps-page-key']}`,
          text,
        })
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
  const session = { cookie: answer.cookie.split(';')[0]!, 'dps-page-key': answer.pageKey }
  return { server, url, client, code, answer, session }
}

const json = { 'content-type': 'application/json' }

describe('a browser session', () => {
  test('starts with a one-time code, and its cookie is hidden from scripts', async () => {
    const { url, code, answer, session } = await loggedIn()
    expect(answer.status).toBe(204)
    expect(answer.cookie).toContain('HttpOnly; SameSite=Strict')
    const headers = { ...json, ...session, origin: url }
    expect((await ask(url, 'POST', ID, headers, '{}')).status).toBe(200)
    expect((await ask(url, 'GET', '/v1/session', { ...session })).status).toBe(204)
    const again = await ask(url, 'POST', '/v1/session', {}, JSON.stringify({ code }))
    expect(again.status).toBe(401)
    expect(JSON.parse(again.text).error.hint).toContain('dps-node web')
  })

  test('is opened by neither its cookie nor its page key alone, whatever else is sent', async () => {
    const { server, url, session } = await loggedIn()
    const { cookie, 'dps-page-key': key } = session
    const code = new URL(server.createLogin()).hash.replace('#login=', '')
    const other = await ask(url, 'POST', '/v1/session', {}, JSON.stringify({ code }))
    for (const part of [
      { cookie },
      { cookie, 'dps-page-key': '' },
      { cookie, 'dps-page-key': cookie.split('=')[1]! },
      { cookie, 'dps-page-key': other.pageKey },
      { 'dps-page-key': key },
    ] as Record<string, string>[]) {
      const headers = { ...json, ...part, origin: url, 'sec-fetch-site': 'same-origin' }
      expect((await ask(url, 'POST', ID, headers, '{}')).status).toBe(401)
      for (const line of [
        'GET /v1/session',
        'DELETE /v1/session',
        'GET /v1/files/a',
        'GET /dav/a',
      ]) {
        const [method, path] = line.split(' ')
        expect((await ask(url, method!, path!, headers)).status, line).toBe(401)
      }
    }
  })

  test('accepts a signed URL only with the cookie, and only to read that URL', async () => {
    const { url, session } = await loggedIn()
    const own = { cookie: session.cookie, origin: url }
    const hmac = createHmac('sha256', session['dps-page-key'])
    const signature = `page-signature=${hmac.update('["/v1/session"]').digest('hex')}`
    const status = async (method: string, target: string, headers: Record<string, string> = own) =>
      (await ask(url, method, target + signature, headers)).status
    expect(await status('GET', '/v1/session?', {})).toBe(401)
    expect(await status('DELETE', '/v1/session?')).toBe(401)
    expect(await status('GET', '/v1/session?zip&')).toBe(401)
    expect(await status('GET', '/v1/files/a?')).toBe(401)
    expect(await status('GET', '/v1/session?')).toBe(204)
  })

  test('ends when the browser logs out', async () => {
    const { url, session } = await loggedIn()
    const out = await ask(url, 'DELETE', '/v1/session', { ...session, origin: url })
    expect(out.status).toBe(204)
    expect(out.cookie).toContain('Max-Age=0')
    expect((await ask(url, 'GET', '/v1/session', { ...session })).status).toBe(401)
  })

  test.each([
    ['a page on another port', { 'sec-fetch-site': 'same-site' }],
    ['another site', { 'sec-fetch-site': 'cross-site' }],
  ])('is not opened by %s', async (_, headers) => {
    const { url, session } = await loggedIn()
    for (const method of ['GET', 'POST', 'DELETE']) {
      expect((await ask(url, method, '/v1/session', { ...session, ...headers })).status).not.toBe(
        204,
      )
    }
  })

  test('allows no changes from a request that doesn’t state its origin', async () => {
    const { url, session } = await loggedIn()
    expect((await ask(url, 'POST', ID, { ...json, ...session }, '{}')).status).toBe(401)
    const own = { ...json, ...session, 'sec-fetch-site': 'same-origin' }
    expect((await ask(url, 'POST', ID, own, '{}')).status).toBe(200)
  })

  test.each(LOCAL)('can’t reference files on the node’s machine: %s', async (method) => {
    const { url, session } = await loggedIn()
    const type = method === LOCAL[0] ? 'application/connect+json' : 'application/json'
    const headers = { 'content-type': type, ...session, origin: url }
    const { text } = await ask(url, 'POST', `/dps.api.v1.${method}`, headers, '{}')
    expect(text).toContain('permission_denied')
  })

  test('expires after 30 idle days, or after 90 days at most', async () => {
    let now = Date.now()
    const { url, session } = await loggedIn(() => now)
    const status = async () => (await ask(url, 'GET', '/v1/session', { ...session })).status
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
