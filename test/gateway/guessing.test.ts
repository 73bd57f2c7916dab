// @module-tag full
/** Guesses at secrets that people choose, from the same address as the real client. */
import { expect, test } from 'vitest'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'

test('a client with a device cookie can log in while a stranger at the same address is rejected', async () => {
  const { node, client } = await startPeer('a')
  const { url } = node.api
  const password = 'the right password'
  await client.access.setUser({ name: 'ann', isNew: true, role: 'writer', password })
  const logIn = (password: string, cookie = '') => {
    const body = JSON.stringify({ user: 'ann', password })
    return fetch(`${url}/v1/session`, { method: 'POST', body, headers: { cookie } })
  }
  const dav = (cookie = '') => {
    const headers = { authorization: `Basic ${btoa(`ann:${password}`)}`, depth: '0', cookie }
    return fetch(`${url}/dav/`, { method: 'PROPFIND', headers })
  }
  const deviceIn = ({ headers }: Response) => headers.getSetCookie().at(-1)!.split(';')[0]!
  const [browser, drive] = [deviceIn(await logIn(password)), deviceIn(await dav())]
  const guess = (cookie = '') =>
    Promise.all(Array.from({ length: 12 }, () => logIn('wrong', cookie)))
  await guess()
  const refused = await logIn(password)
  expect([refused.status, refused.headers.get('retry-after')]).toEqual([429, '30'])
  expect((await dav()).status).toBe(429)
  expect((await logIn(password, browser.replace('=', '=forged'))).status).toBe(429)
  expect((await logIn(password, browser)).status).toBe(204)
  await guess(browser)
  expect((await logIn(password, browser)).status, 'a stolen cookie has a limit too').toBe(429)
  expect((await dav(drive)).status).toBe(207)
})

test.each([
  ['a short secret', 429],
  ['a secret of 24 characters', 200],
])('after guesses at the S3 key with %s, the correct key gets %i', async (secret, status) => {
  const { node } = await startPeer('a', { 's3.access_key': 'admin', 's3.secret_key': secret })
  const send = (secret: string) =>
    new S3Client({ endpoint: node.api.url, id: 'admin', secret }).send('GET', '/')
  for (let i = 0; i < 10; i++) expect((await send(`guess ${i}`)).code).toBe('SignatureDoesNotMatch')
  expect((await send(secret)).status).toBe(status)
})
