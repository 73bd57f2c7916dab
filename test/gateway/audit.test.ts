/** The audit log: what it contains, and how large it can get. */
import { rmSync } from 'node:fs'
import { appendFile, readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DpsError, type ErrorCode } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { newToken } from '../../src/gateway/access/principals.js'
import { AuditLog } from '../../src/gateway/audit/audit-log.js'
import { BoundedLog } from '../../src/gateway/audit/bounded-log.js'
import { silentLog } from '../../src/observability/index.js'
import { tempDir } from '../support/temp.js'
import { auth, startApi } from './fakes.js'

const CALL = {
  who: 'mira',
  from: '192.168.1.5',
  method: 'Http/remove',
  paths: ['/a/b'],
  subject: '',
  requestId: 'r',
}

function auditLog(dir = tempDir()) {
  const clock = { nowMs: 1_000_000, now: () => clock.nowMs }
  return { clock, dir, log: new AuditLog({ clock, log: silentLog }, dir) }
}

test('the oldest lines are deleted when the files are full', async () => {
  const dir = tempDir()
  const errors: unknown[] = []
  const onError = (error: unknown) => errors.push(error)
  const log = new BoundedLog({ dir, bytesMax: 8000, onError })
  for (let i = 0; i < 100; i++) {
    log.append(String(i).padStart(199, '.'))
    await log.settled()
  }
  const names = await readdir(dir)
  const sizes = await Promise.all(names.map(async (name) => (await stat(join(dir, name))).size))
  expect(sizes.reduce((sum, size) => sum + size)).toBe(8000)
  // A crash has left half a line. The next one doesn't continue it.
  await appendFile(join(dir, names.sort().at(-1)!), 'half a li')
  const next = new BoundedLog({ dir, bytesMax: 8000, onError })
  next.append('after the crash')
  const lines: string[] = []
  for await (const some of next.newestFirst()) lines.push(...some.filter((line) => line !== ''))
  expect(lines.slice(0, 3)).toEqual(['after the crash', 'half a li', '99'.padStart(199, '.')])
  expect(errors).toEqual([])
})

test('a line that arrives while the previous write is finishing is also written', async () => {
  const dir = join(tempDir(), 'log')
  // In the way of the folder.
  await writeFile(dir, '')
  const onError = () => {
    rmSync(dir)
    queueMicrotask(() => log.append('next'))
  }
  const log = new BoundedLog({ dir, bytesMax: 8000, onError })
  log.append('lost')
  await log.settled()
  const lines: string[] = []
  for await (const some of log.newestFirst()) lines.push(...some)
  expect(lines).toEqual(['', 'next'])
})

test('repeated rejections are counted, and never evict changes', async () => {
  const { clock, dir, log } = auditLog()
  log.change({ ...CALL, code: 'OK' })
  for (let i = 0; i < 1000; i++) log.refuse({ ...CALL, code: 'PERMISSION_DENIED' })
  expect(await log.list()).toHaveLength(2)
  clock.nowMs += 60_000
  const entries = await log.list()
  expect(entries.map(({ code, count }) => [code, count])).toEqual([
    ['PERMISSION_DENIED', 999],
    ['PERMISSION_DENIED', undefined],
    ['OK', undefined],
  ])
  for (let i = 0; i < 5000; i++) log.refuse({ ...CALL, from: `${i}`, code: 'UNAUTHENTICATED' })
  await log.stop()
  const again = auditLog(dir).log
  const refused = await again.list({ isRefused: true })
  expect(refused[0]).toMatchObject({ who: 'others', from: '', count: 3999 })
  expect(await again.list({ path: '/a', who: 'mira', limit: 1 })).toHaveLength(1)
})

test('long text from rejected attempts is not stored', async () => {
  const { clock, log } = auditLog()
  const long = 'x'.repeat(100_000)
  for (let i = 0; i < 3; i++) {
    log.refuse({ ...CALL, subject: long + i, paths: [long + i], code: 'PERMISSION_DENIED' })
  }
  clock.nowMs += 60_000
  const entries = await log.list()
  expect(entries.map(({ count }) => count)).toEqual([2, undefined])
  for (const { subject, paths } of entries) {
    for (const text of [subject, ...paths]) expect(text).toBe(`${'x'.repeat(1024)}…`)
  }
})

test('entries can be filtered by user, path and time', async () => {
  const { clock, log } = auditLog()
  log.change({ ...CALL, code: 'OK' })
  log.change({ ...CALL, who: 'mira (token abc)', paths: ['/ab', '/c'], code: 'OK' })
  log.change({ ...CALL, who: 'miranda', paths: ['/'], code: 'OK' })
  const startMs = clock.nowMs
  clock.nowMs += 1000
  log.change({ ...CALL, who: 'noor', code: 'NOT_FOUND' })
  const namesOf = async (filter: Parameters<AuditLog['list']>[0]) =>
    (await log.list(filter)).map(({ who }) => who)
  expect(await namesOf({ who: 'mira' })).toEqual(['mira (token abc)', 'mira'])
  expect(await namesOf({ path: '/a' })).toEqual(['noor', 'mira'])
  expect(await namesOf({ path: '/c' })).toEqual(['mira (token abc)'])
  expect(await namesOf({ sinceMs: startMs + 1 })).toEqual(['noor'])
  const [first] = await log.list({ limit: 1 })
  expect(await namesOf({ beforeUs: first!.timeUs, limit: 1 })).toEqual(['miranda'])
})

test('changes and rejected attempts are logged for every protocol, but reads are not', async () => {
  const { log } = auditLog()
  const namespace = { remove: async () => undefined as never, stat: async () => undefined as never }
  const people = {
    user: () => undefined,
    token: () => undefined,
    onChange: () => () => {},
    change: async () => ({}) as never,
    users: async () => [],
    auditRecords: async () => [],
  }
  const { url, client } = await startApi({ audit: log, namespace, people })
  await client.namespace.statPath({ path: '/a' }).catch(() => {})
  await client.access.listUsers({})
  await client.namespace.removePath({ path: '/a' }).catch(() => {})
  await client.access.setUser({
    name: 'mira',
    isNew: true,
    role: 'reader',
    password: 'a secret one',
  })
  await fetch(`${url}/v1/files/b`, { method: 'DELETE', headers: auth() })
  const wrong = { authorization: 'Bearer wrong' }
  await fetch(`${url}/v1/files/b`, { headers: wrong })
  const stranger = new ApiClient({ url, token: 'wrong' })
  await stranger.node.id({}).catch(() => {})
  stranger.close()
  const body = JSON.stringify({ user: 'my password', password: 'typed into the wrong field' })
  await fetch(`${url}/v1/session`, { method: 'POST', body })
  // A browser that only asks whether it has a session is no attempt.
  expect((await fetch(`${url}/v1/session`)).status).toBe(401)
  const entries = (await client.access.listAudit({})).entries.reverse()
  const shown = entries.map(({ who, from, method, paths, subject, code }) =>
    [who, from, method, ...paths, subject, code].join(' '),
  )
  expect(shown).toEqual([
    'owner 127.0.0.1 NamespaceService/RemovePath /a  OK',
    'owner 127.0.0.1 AccessService/SetUser mira OK',
    'owner 127.0.0.1 Http/remove /b  OK',
    'stranger 127.0.0.1 Http/get  UNAUTHENTICATED',
    'stranger 127.0.0.1 connect  UNAUTHENTICATED',
    'unknown user 127.0.0.1 Http/login  UNAUTHENTICATED',
  ])
})

test('a full quota or a conflict is not logged, unless something may have changed', async () => {
  const { log } = auditLog()
  const fail = async (path: string): Promise<never> => {
    throw new DpsError(path.slice(1) as ErrorCode, 'no')
  }
  const { client } = await startApi({ audit: log, namespace: { remove: fail, copy: fail } })
  for (const code of ['RESOURCE_EXHAUSTED', 'ABORTED', 'PERMISSION_DENIED', 'UNAVAILABLE']) {
    await client.namespace.removePath({ path: `/${code}` }).catch(() => {})
  }
  await client.namespace.copy({ from: '/ALREADY_EXISTS', to: '/b' }).catch(() => {})
  const codes = (await log.list()).map(({ code }) => code)
  expect(codes).toEqual(['ALREADY_EXISTS', 'UNAVAILABLE', 'PERMISSION_DENIED'])
})

test('the log records which files guests have added', async () => {
  const { log } = auditLog()
  const { id, secretHash, text } = newToken()
  const rights = { role: 'writer' as const, paths: ['/in'], share: 'drop' as const, parent: '' }
  const times = { createdAtMs: 0, expiresAtMs: 0 }
  const link = { id, secretHash, user: '', userId: 0, label: '', ...rights, ...times }
  const people = { user: () => undefined, token: () => link, onChange: () => () => {} }
  const namespace = {
    stat: () => Promise.reject(new DpsError('NOT_FOUND', 'nothing is there')),
    putFile: async () => ({}) as never,
  }
  const { url } = await startApi({ audit: log, namespace, people })
  const add = async (name: string) =>
    (await fetch(`${url}/v1/shared/${text}/${name}`, { method: 'PUT', body: 'x' })).status
  expect([await add('a%2Fb'), await add('photo.jpg')]).toEqual([400, 204])
  const [added] = await log.list()
  expect(added).toMatchObject({ who: `link ${id}`, paths: ['/in/photo.jpg'], code: 'OK' })
})
