/** A stored page can't act as a page of the web app, by whichever route a browser gets it. */
import { expect, test } from 'vitest'
import { startPeer } from '../support/nodes.js'
import { S3Client, sendAsIs } from '../support/s3-client.js'

const PAGE = '<script>alert(1)</script>'

test('every response with stored bytes, names or errors is sandboxed', async () => {
  const { node, client } = await startPeer('a')
  const { url, token } = node.api
  const s3 = new S3Client(await client.s3.createKey({}))
  await client.namespace.mkdir({ path: '/site' })
  for (const name of ['a.html', 'a.svg', 'a.pdf'])
    await s3.send('PUT', `/site/${name}`, { body: PAGE })
  const Statement = [
    { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::site/*' },
  ]
  await s3.send('PUT', '/site?policy', {
    body: JSON.stringify({ Version: '2012-10-17', Statement }),
  })
  const link = await client.access.createToken({ paths: ['/site'], share: 'view' })
  const owner = { authorization: `Bearer ${token}` }
  const { headers } = await sendAsIs(`${url}/v1/files/site/a.html`, 'HEAD', owner)
  const cid = JSON.parse(headers.get('etag')!)
  const asType = (type: string) =>
    s3.presigned('GET', '/site/a.pdf', { 'response-content-type': type })
  const beyond = { range: 'bytes=999-' }

  const requests: [address: string, status: number, headers?: object, method?: string][] = [
    ['/v1/files/site/a.html', 200, owner],
    ['/v1/files/site/a.svg', 200, owner],
    ['/v1/files/site/a.html', 206, { ...owner, range: 'bytes=0-1,3-4' }],
    ['/v1/files/site?zip', 200, owner],
    ['/v1/files/site/missing', 404, owner],
    ['/v1/files/site/a.pdf', 412, { ...owner, 'if-match': '"other"' }],
    [`/v1/content/${cid}`, 200, owner],
    [`/v1/shared/${link.secret}/a.html`, 200],
    [`/v1/share/${link.secret}`, 200],
    ['/v1/thumbnails/site/a.svg', 204, owner],
    ['/dav/site/a.html', 200, owner],
    ['/dav/site/', 207, { ...owner, depth: '1' }, 'PROPFIND'],
    ['/site/a.html', 200],
    ['/site/a.svg', 200],
    [s3.presigned('GET', '/site'), 200],
    [asType('text/html'), 200],
    [asType('image/svg+xml'), 200],
    [asType('application/pdf, text/html'), 200],
    [asType('application/pdf'), 416, beyond],
  ]
  for (const [address, status, headers = {}, method = 'GET'] of requests) {
    const answer = await sendAsIs(new URL(address, url), method, { ...headers })
    const policy = answer.headers.get('content-security-policy')
    expect.soft(answer.status, address).toBe(status)
    expect.soft(policy, address).toMatch(/^sandbox; default-src 'none'/)
    expect.soft(answer.headers.get('x-content-type-options'), address).toBe('nosniff')
  }

  // The policy of the web app allows the scripts of its own origin.
  for (const destination of ['script', 'worker', 'serviceworker']) {
    const from = (site: string) =>
      sendAsIs(asType('text/javascript'), 'GET', {
        'sec-fetch-dest': destination,
        'sec-fetch-site': site,
      })
    expect((await from('cross-site')).text).toBe(PAGE)
    expect((await from('same-origin')).text).not.toContain(PAGE)
  }
})
