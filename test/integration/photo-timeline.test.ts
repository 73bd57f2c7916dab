// @module-tag slow
/** The timeline of a folder and its subfolders, for users and for the guests of a link. */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { jpegTakenAt, photo, takeoutJson } from '../support/photos.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { S3Client, valuesOf } from '../support/s3-client.js'
import { tempDir } from '../support/temp.js'

interface Page {
  items: {
    path: string
    time: string
    cid?: string
    companions?: { path: string }[]
    copies?: { path: string }[]
    moreCopies?: number
  }[]
  next?: string
  count: number
  years: number[]
  isPartial: boolean
}

const ask = (node: TestNode, target: string, token = node.token, init: RequestInit = {}) =>
  fetch(`${node.api}/v1/${target}`, {
    ...init,
    headers: token === '' ? {} : { authorization: `Bearer ${token}` },
  })

async function read(node: TestNode, target: string, token = node.token): Promise<Page> {
  const response = await ask(node, target, token)
  expect(response.status).toBe(200)
  const page = (await response.json()) as Page
  return page.isPartial ? await read(node, target, token) : page
}

const pathsOf = ({ items }: Page) => items.map(({ path }) => path)

const put = (node: TestNode, path: string, body: Buffer) =>
  ask(node, `files${path}`, node.token, { method: 'PUT', body })

async function family(): Promise<TestNode> {
  const node = await spawnNode()
  for (const folder of ['/photos/kid/trip', '/photos/parent'])
    await node.ok(['mkdir', '-p', folder])
  for (const [path, bytes] of Object.entries({
    '/photos/top.jpg': jpegTakenAt('2003'),
    '/photos/notes.txt': Buffer.from('not a photo'),
    '/photos/parent/secret.jpg': jpegTakenAt('2004'),
    '/photos/kid/twin.jpg': Buffer.concat([jpegTakenAt('2003'), Buffer.from('twin')]),
    '/photos/kid/Scan 2001-05-06.jpg': Buffer.concat([
      photo('dates/undated.jpg'),
      Buffer.from('scan'),
    ]),
    '/photos/kid/trip/a.jpg': photo('dates/undated.jpg'),
    '/photos/kid/trip/a.jpg.json': takeoutJson('2005-07-04T10:00:00Z'),
  }))
    expect((await put(node, path, bytes)).ok).toBe(true)
  return node
}

const OF_KID = ['trip/a.jpg', 'twin.jpg', 'Scan 2001-05-06.jpg']

test('a timeline covers subfolders, is paginated, and follows changes', async () => {
  const node = await family()
  const all = await read(node, 'timeline?folder=/photos')
  expect(all).toMatchObject({ count: 5, years: [2005, 2004, 2003, 2001] })
  expect(all.items).toMatchObject([
    { time: '2005-07-04T10:00:00Z', companions: [{ path: 'kid/trip/a.jpg.json' }] },
    { path: 'parent/secret.jpg' },
    { path: 'kid/twin.jpg' },
    { path: 'top.jpg' },
    { time: '2001-05-06T00:00:00' },
  ])
  const paged = []
  for (let after: string | undefined = ''; after !== undefined; ) {
    const page = await read(node, `timeline?folder=/photos&limit=1${after}`)
    paged.push(...pathsOf(page))
    after = page.next && `&after=${encodeURIComponent(page.next)}`
  }
  expect(paged).toEqual(pathsOf(all))
  expect(pathsOf(await read(node, 'timeline?folder=/photos&year=2003'))).toEqual(paged.slice(2))

  await node.ok(['mv', '/photos/kid/trip', '/photos/kid/lake'])
  await node.ok(['rm', '/photos/parent/secret.jpg'])
  await node.ok(['mv', '/photos/top.jpg', '/photos/renamed.jpg'])
  await read(node, 'timeline?folder=/photos')
  await put(node, '/photos/kid/lake/new.jpg', jpegTakenAt('2006'))
  expect(pathsOf(await read(node, 'timeline?folder=/photos'))).toEqual([
    ...['kid/lake/new.jpg', 'kid/lake/a.jpg', 'kid/twin.jpg', 'renamed.jpg'],
    'kid/Scan 2001-05-06.jpg',
  ])
})

test('a limited token and an admin do not see each other’s cached timeline', async () => {
  const node = await family()
  const created = await node.ok(['token', 'create', '--path', '/photos/kid', '--json'])
  const { token } = JSON.parse(created.stdout)
  for (let round = 0; round < 2; round++) {
    expect(pathsOf(await read(node, 'timeline?folder=/photos/kid', token))).toEqual(OF_KID)
    const above = await read(node, 'timeline?folder=/', token)
    expect(pathsOf(above)).toEqual(OF_KID.map((path) => `photos/kid/${path}`))
    expect(above).toMatchObject({ count: 3, years: [2005, 2003, 2001] })
    expect((await read(node, 'timeline?folder=/')).count).toBe(5)
  }
  for (const folder of ['/photos/parent', '/photos/kid/../parent'])
    expect((await ask(node, `timeline?folder=${folder}`, token)).ok, folder).toBe(false)
})

test('a guest sees the timeline of the link, unless it is for uploads or still locked', async () => {
  const node = await family()
  await read(node, 'timeline?folder=/')
  const share = async (...flags: string[]) =>
    /#share=([\w-]+)/.exec((await node.ok(['share', '/photos/kid', ...flags])).stdout)![1]
  const link = await share()
  const page = await read(node, `shared/${link}?timeline`, '')
  expect(pathsOf(page)).toEqual(OF_KID)
  expect(JSON.stringify(page)).not.toMatch(/cid|kid/)
  expect(pathsOf(await read(node, `shared/${link}/trip?timeline`, ''))).toEqual(['a.jpg'])
  for (const target of [
    `shared/${link}/..%2Fparent?timeline`,
    `shared/${link}?zip&only=../parent`,
    `shared/${await share('--upload')}?timeline`,
    `shared/${await share('--new-password')}?timeline`,
  ])
    expect((await ask(node, target, '')).ok, target).toBe(false)
  expect((await ask(node, 'timeline?folder=/photos/kid', link)).ok).toBe(false)
})

test('limited users and guests learn nothing about identical photos elsewhere', async () => {
  const node = await family()
  const created = await node.ok(['token', 'create', '--path', '/photos/kid', '--json'])
  const { token } = JSON.parse(created.stdout)
  const link = /#share=([\w-]+)/.exec((await node.ok(['share', '/photos/kid'])).stdout)![1]
  await put(node, '/photos/kid/trip/again.jpg', photo('dates/undated.jpg'))
  await node.ok(['cp', '/photos/kid/twin.jpg', '/photos/kid/trip/twin.jpg'])
  const seen = async () => [
    { ...(await read(node, 'timeline?folder=/', token)), version: 0 },
    await read(node, `shared/${link}?timeline`, ''),
  ]
  const before = await seen()
  expect(before[1]).toMatchObject({
    count: 3,
    items: [{ copies: [{ path: 'trip/again.jpg' }] }, { copies: [{ path: 'twin.jpg' }] }, {}],
  })
  expect(JSON.stringify(before[1])).not.toMatch(/cid|kid|sha/)
  for (let copy = 0; copy < 52; copy++)
    await put(node, `/photos/parent/${copy} 1999-01-01.jpg`, photo('dates/undated.jpg'))
  const all = await read(node, 'timeline?folder=/')
  expect(all).toMatchObject({ count: 5, years: [2005, 2004, 2003, 2001] })
  expect([all.items[0]!.copies!.length, all.items[0]!.moreCopies]).toEqual([50, 3])
  expect(await seen()).toEqual(before)
})

test('identical bytes are one photo, however they were chunked or uploaded', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', '/photos'])
  const [bytes, other] = [0, 1].map(() => Buffer.concat([photo('small.jpg'), randomBytes(6e6)]))
  await put(node, '/photos/http.jpg', bytes!)
  await put(node, '/photos/same size.jpg', other!)
  const local = join(tempDir(), 'a.jpg')
  writeFileSync(local, bytes!)
  await node.ok(['put', '--chunker', 'fastcdc', local, '/photos/fastcdc.jpg'])
  const key = JSON.parse((await node.ok(['s3', 'key', 'create', '--json'])).stdout)
  const s3 = new S3Client({ endpoint: node.api, id: key.accessKeyId, secret: key.secretAccessKey })
  const [id] = valuesOf(await s3.send('POST', '/photos/multipart.jpg?uploads'), 'UploadId')
  const target = `/photos/multipart.jpg?uploadId=${id}`
  let parts = ''
  for (const [at, body] of [bytes!.subarray(0, 5_300_000), bytes!.subarray(5_300_000)].entries()) {
    const { headers } = await s3.send('PUT', `${target}&partNumber=${at + 1}`, { body })
    parts += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`
  }
  const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`
  await s3.send('POST', target, { body })
  const created = await node.ok(['token', 'create', '--path', '/photos', '--json'])
  const page = await read(node, 'timeline?folder=/photos', JSON.parse(created.stdout).token)
  expect(page).toMatchObject({
    count: 2,
    items: [
      { path: 'http.jpg', copies: [{ path: 'fastcdc.jpg' }, { path: 'multipart.jpg' }] },
      { path: 'same size.jpg' },
    ],
  })
  expect(new Set(JSON.stringify(page).match(/"cid":"\w+"/g)).size).toBe(4)
})
