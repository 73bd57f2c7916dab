// @module-tag slow
/** A whole node whose clock is wrong for a while. */
import { afterEach, expect, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../src/base/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually } from '../support/temp.js'

const trueNow = Date.now.bind(Date)

function setClock(aheadMs: number): void {
  vi.spyOn(Date, 'now').mockImplementation(() => trueNow() + aheadMs)
}

afterEach(() => void vi.restoreAllMocks())

function request(
  { node }: LocalPeer,
  path: string,
  init: RequestInit = {},
  token = node.api.token,
) {
  return fetch(node.api.url + path, { ...init, headers: { authorization: `Bearer ${token}` } })
}

async function put(peer: LocalPeer, path: string, body: string): Promise<void> {
  const answer = await request(peer, `/v1/files${path}`, { method: 'PUT', body })
  expect(await answer.text()).toContain('summary')
}

async function statusOf(peer: LocalPeer, path: string, token?: string): Promise<number> {
  const answer = await request(peer, `/v1/files${path}`, {}, token)
  await answer.arrayBuffer()
  return answer.status
}

async function all<T>(stream: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = []
  for await (const item of stream) items.push(item)
  return items
}

async function problemsOf({ client }: LocalPeer): Promise<string> {
  const { health } = await client.node.status({})
  return health!.problems.map(({ message }) => message).join('\n')
}

/** Whether all versions of the path were replaced in the last minutes, by the true time. */
async function hasRightDates({ client }: LocalPeer, path: string): Promise<boolean> {
  const { versions } = await client.versions.listVersions({ path })
  const past = versions.filter(({ endedAtMs }) => endedAtMs > 0)
  const isRight = (ms: number) => Math.abs(ms - trueNow()) < 10 * MINUTE_MS
  return past.length > 0 && past.every(({ endedAtMs }) => isRight(endedAtMs))
}

test('a clock that was ahead removes nothing, and leaves no dates in the future', async () => {
  const peer = await startPeer('a')
  const { client } = peer
  await put(peer, '/expiring', 'x')
  await client.namespace.setExpiry({ path: '/expiring', ttlMs: DAY_MS })
  const before = await client.access.createToken({ ttlMs: DAY_MS })

  setClock(400 * DAY_MS)
  await put(peer, '/during', 'one')
  await put(peer, '/during', 'two')
  await client.history.seal({})
  const during = await client.access.createToken({ label: 'during', ttlMs: HOUR_MS })
  expect(await problemsOf(peer)).toContain('the clock jumped ahead by 400 days')
  const page = await request(peer, '/admin/summary')
  expect(await page.text()).toMatch(/On \S+, the clock jumped ahead/)
  expect(await statusOf(peer, '/during', before.secret)).toBe(401)
  // What begins after the jump ends on time. The janitor has passed the older expiry on its way.
  await put(peer, '/brief', 'x')
  await client.namespace.setExpiry({ path: '/brief', ttlMs: 1 })
  await eventually('the new expiry works', async () => (await statusOf(peer, '/brief')) === 404)
  expect(await statusOf(peer, '/expiring')).toBe(200)

  setClock(0)
  await eventually('the dates are corrected', () => hasRightDates(peer, '/during'))
  expect(await problemsOf(peer)).not.toContain('clock')
  expect(await statusOf(peer, '/during', before.secret)).toBe(200)
  expect(await statusOf(peer, '/during', during.secret)).toBe(200)
  const { tokens } = await client.access.listTokens({})
  const { expiresAtMs } = tokens.find(({ label }) => label === 'during')!
  expect(expiresAtMs).toBeLessThanOrEqual(trueNow() + HOUR_MS)
  const { entry } = await client.namespace.statPath({ path: '/during' })
  expect(Number(entry!.mtimeNs) / 1e6).toBeLessThanOrEqual(trueNow())

  const sinceMs = trueNow() + 1
  await eventually('a later moment', () => trueNow() > sinceMs)
  await put(peer, '/after', 'x')
  const undone = await all(client.versions.undo({ sinceMs }))
  expect(undone.flatMap(({ entries }) => entries.map(({ path }) => path))).toEqual(['/after'])
  await client.history.seal({})
  const events = await all(client.history.verifyHistory({}))
  expect(events.at(-1)!.event).toMatchObject({ case: 'summary', value: { blocks: 2, damaged: 0 } })
  const { entries } = await client.access.listAudit({})
  expect(entries.filter(({ timeUs }) => timeUs / 1000 > trueNow() + MINUTE_MS)).toEqual([])
})

test('a clock that is ahead neither expires nor extends an object lock', async () => {
  const { client } = await startPeer('a')
  const s3 = new S3Client(await client.s3.createKey({}))
  await s3.send('PUT', '/locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
  const rule = '<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>'
  const body = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>${rule}</Rule></ObjectLockConfiguration>`
  await s3.send('PUT', '/locked?object-lock', { body })
  const { headers } = await s3.send('PUT', '/locked/before', { body: 'x' })
  const version = `/locked/before?versionId=${headers.get('x-amz-version-id')}`

  setClock(400 * DAY_MS)
  expect((await s3.send('DELETE', version)).code).toBe('AccessDenied')
  await expect(client.history.purge({ path: 's3://locked/before' })).rejects.toThrow('object lock')
  expect((await s3.send('PUT', '/locked/during', { body: 'x' })).status).toBe(200)

  setClock(0)
  const dateOf = async (name: string) =>
    Date.parse((await s3.send('HEAD', '/locked/during')).headers.get(name)!)
  await eventually('it is corrected', async () => (await dateOf('last-modified')) <= trueNow())
  const leftMs = (await dateOf('x-amz-object-lock-retain-until-date')) - trueNow()
  expect(Math.round(leftMs / HOUR_MS)).toBe(24)
})

test('a clock that falls back to 1970 revives no token, and undo still counts from now', async () => {
  const peer = await startPeer('a')
  const { client } = peer
  await put(peer, '/old', 'one')
  const { secret } = await client.access.createToken({ ttlMs: 1 })
  await eventually('the token expires', async () => (await statusOf(peer, '/old', secret)) === 401)

  setClock(DAY_MS - trueNow())
  expect(await problemsOf(peer)).toContain('the clock is not set: it shows 1970-01-02')
  expect(await statusOf(peer, '/old', secret)).toBe(401)
  expect(await all(client.versions.undo({ agoMs: 0 }))).toEqual([])
  await put(peer, '/old', 'two')
  expect(await hasRightDates(peer, '/old')).toBe(true)
  const { entry } = await client.namespace.statPath({ path: '/old' })
  expect(Number(entry!.mtimeNs) / 1e6).toBeGreaterThan(trueNow() - 10 * MINUTE_MS)
})

test('the dates of a first start in 1970 are corrected when the clock is set', async () => {
  setClock(DAY_MS - trueNow())
  const peer = await startPeer('a')
  await put(peer, '/doc', 'one')
  await put(peer, '/doc', 'two')
  await peer.client.namespace.setExpiry({ path: '/doc', ttlMs: DAY_MS })
  const { secret } = await peer.client.access.createToken({ ttlMs: DAY_MS })

  setClock(0)
  await eventually('the dates are corrected', () => hasRightDates(peer, '/doc'))
  expect(await statusOf(peer, '/doc', secret)).toBe(200)
  const { entry } = await peer.client.namespace.statPath({ path: '/doc' })
  expect(entry!.expiresAtMs - trueNow()).toBeGreaterThan(DAY_MS - 10 * MINUTE_MS)
  expect(await problemsOf(peer)).not.toContain('clock')
})
