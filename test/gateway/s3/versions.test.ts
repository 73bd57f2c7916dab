// @module-tag slow
/**
 * Versions of objects in buckets of S3, their locks, and forms with which browsers store objects.
 */
import { beforeAll, expect, test } from 'vitest'
import { checkPolicy } from '../../../src/gateway/s3/post-policy.js'
import { hmac, signingKeyOf } from '../../../src/gateway/s3/signature.js'
import { startPeer } from '../../support/nodes.js'
import { type S3Answer, S3Client, valuesOf } from '../../support/s3-client.js'

let peer: Awaited<ReturnType<typeof startPeer>>
let s3: S3Client

async function clientFor(request: { path?: string }): Promise<S3Client> {
  const { endpoint, id, secret } = await peer.client.s3.createKey(request)
  return new S3Client({ endpoint, id, secret })
}

beforeAll(async () => {
  peer = await startPeer('s3')
  s3 = await clientFor({})
})

const encoded = (key: string) => key.split('/').map(encodeURIComponent).join('/')

async function bucketWith(name: string, keys: readonly string[]): Promise<void> {
  expect((await s3.send('PUT', `/${name}`)).status).toBe(200)
  for (const key of keys) {
    expect((await s3.send('PUT', `/${name}/${encoded(key)}`, { body: key })).status).toBe(200)
  }
}

test('the marker of a version listing is compared with the prefix in byte order', async () => {
  // In UTF-16, the emoji sorts before the fullwidth letter. In UTF-8, it sorts after it.
  const [letter, emoji] = ['\uff21', '\u{1f600}']
  await bucketWith('ordered', [`${letter}1`, `${emoji}1`])
  const keys = async (prefix: string, marker: string) => {
    const query = new URLSearchParams({ prefix, 'key-marker': marker })
    return valuesOf(await s3.send('GET', `/ordered?versions&${query}`), 'Key')
  }
  expect(await keys(letter, emoji)).toEqual([])
  expect(await keys(emoji, letter)).toEqual([`${emoji}1`])
})

test('a versioned bucket never loses a version', async () => {
  await bucketWith('versions', ['a'])
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  expect((await s3.send('PUT', '/versions?versioning', { body })).status).toBe(200)
  const put = async (key: string, body: string) =>
    (await s3.send('PUT', `/versions/${encoded(key)}`, { body })).headers.get('x-amz-version-id')!
  const [one, two] = [await put('a', 'one'), await put('a', 'two')]
  const removed = await s3.send('DELETE', '/versions/a')
  const marker = removed.headers.get('x-amz-version-id')!
  expect(removed.headers.get('x-amz-delete-marker')).toBe('true')
  await peer.client.versions.emptyTrash({ all: true })

  const get = async (query = '') => {
    const { code, text } = await s3.send('GET', `/versions/a${query}`)
    return code || text
  }
  expect(await get()).toBe('NoSuchKey')
  for (const method of ['GET', 'HEAD']) {
    const { headers } = await s3.send(method, '/versions/a')
    expect(headers.get('x-amz-delete-marker')).toBe('true')
  }
  expect(await get(`?versionId=${one}`)).toBe('one')
  expect(await get('?versionId=null')).toBe('a')
  expect(await get(`?versionId=${marker}`)).toBe('MethodNotAllowed')

  // In the order of their bytes, which is not that of the stored past versions.
  for (const key of ['a!', 'a/b', 'a.b']) for (const text of '12') await put(key, text)
  const listed = await s3.send('GET', '/versions?versions')
  const all = ['a', 'a', 'a', 'a!', 'a!', 'a.b', 'a.b', 'a/b', 'a/b']
  expect(valuesOf(listed, 'Key')).toEqual([...all, 'a'])
  expect(valuesOf(listed, 'VersionId').slice(0, 3)).toEqual([two, one, 'null'])
  const found: string[] = []
  for (let next: string | undefined = ''; next !== undefined; ) {
    const page: S3Answer = await s3.send('GET', `/versions?versions&max-keys=2${next}`)
    found.push(...valuesOf(page, 'Key'))
    const [key, id] = ['NextKeyMarker', 'NextVersionIdMarker'].map((name) => valuesOf(page, name))
    next = key![0] && `&key-marker=${encodeURIComponent(key![0])}&version-id-marker=${id![0]}`
  }
  expect(found).toHaveLength(all.length + 1)

  const source = { 'x-amz-copy-source': `versions/a?versionId=${one}` }
  expect((await s3.send('PUT', '/versions/back', { headers: source })).status).toBe(200)
  expect((await s3.send('GET', '/versions/back')).text).toBe('one')

  await s3.send('DELETE', `/versions/a?versionId=${marker}`)
  expect(await get()).toBe('two')
  await s3.send('DELETE', `/versions/a?versionId=${two}`)
  expect([await get(), await get(`?versionId=${two}`)]).toEqual(['one', 'NoSuchVersion'])

  expect((await s3.send('DELETE', '/versions')).code).toBe('BucketNotEmpty')
  const left = await s3.send('GET', '/versions?versions')
  const ids = valuesOf(left, 'VersionId')
  const objects = valuesOf(left, 'Key').map(
    (key, at) => `<Object><Key>${key}</Key><VersionId>${ids[at]}</VersionId></Object>`,
  )
  const deleted = await s3.send('POST', '/versions?delete', {
    body: `<Delete>${objects.join('')}</Delete>`,
  })
  expect(valuesOf(deleted, 'Code')).toEqual([])
  expect((await s3.send('DELETE', '/versions')).status).toBe(204)
})

test('concurrently stored and removed versions have unique ids and keep their order', async () => {
  await bucketWith('at-once', [])
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  await s3.send('PUT', '/at-once?versioning', { body })
  const ids = async () => valuesOf(await s3.send('GET', '/at-once?versions'), 'VersionId')
  const remove = async (some: readonly string[]) => {
    const answers = await Promise.all(
      some.map((id) => s3.send('DELETE', `/at-once/a?versionId=${id}`)),
    )
    expect(answers.map(({ status }) => status)).toEqual(some.map(() => 204))
  }
  const textOf = new Map<string, string>()
  const put = async (body: string) => {
    const { headers } = await s3.send('PUT', '/at-once/a', { body })
    textOf.set(headers.get('x-amz-version-id')!, body)
  }
  await Promise.all(Array.from({ length: 24 }, (_, n) => put(`text ${n}`)))
  const all = await ids()
  expect([textOf.size, all.length]).toEqual([24, 24])

  const kept = all.filter((_, at) => at % 8 === 7)
  await remove(all.filter((id) => !kept.includes(id)))
  expect(await ids()).toEqual(kept)
  expect((await s3.send('GET', '/at-once/a')).text).toBe(textOf.get(kept[0]!))

  // The marker stays while the versions before it are removed.
  const marker = (await s3.send('DELETE', '/at-once/a')).headers.get('x-amz-version-id')!
  await remove(kept.slice(0, 2))
  expect(await ids()).toEqual([kept[2], marker])
  await remove([marker, kept[2]!])
  expect(await ids()).toEqual([])
  expect((await s3.send('DELETE', '/at-once')).status).toBe(204)
})

test('versioning can be suspended, and a single delete marker can be removed', async () => {
  await bucketWith('markers', [])
  const keep = async (status: string) => {
    const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`
    expect((await s3.send('PUT', '/markers?versioning', { body })).status).toBe(200)
    expect(valuesOf(await s3.send('GET', '/markers?versioning'), 'Status')).toEqual([status])
  }
  const change = async (method: string, query = '') =>
    (await s3.send(method, `/markers/a${query}`)).headers.get('x-amz-version-id')
  const ids = async () => valuesOf(await s3.send('GET', '/markers?versions'), 'VersionId')
  await keep('Enabled')
  const one = await change('PUT')
  const marker = await change('DELETE')
  const two = await change('PUT')
  expect((await ids()).sort()).toEqual([one, marker, two].sort())
  await change('DELETE', `?versionId=${marker}`)
  expect(await ids()).toEqual([two, one])

  // The marker stays when the version before it is removed.
  const second = await change('DELETE')
  await change('DELETE', `?versionId=${two}`)
  expect((await ids()).sort()).toEqual([one, second].sort())
  expect((await s3.send('GET', '/markers/a')).code).toBe('NoSuchKey')
  await change('DELETE', `?versionId=${second}`)
  expect(await ids()).toEqual([one])

  await keep('Suspended')
  expect([await change('PUT'), await change('PUT')]).toEqual([null, null])
  expect(await ids()).toEqual(['null', one])
  expect([await change('DELETE'), await change('DELETE')]).toEqual(['null', 'null'])
  expect((await ids()).sort()).toEqual([one, 'null'].sort())
  await change('DELETE', '?versionId=null')
  expect(await ids()).toEqual([one])
  await keep('Enabled')
  expect((await ids())[1]).toBeUndefined()
})

test('each deletion adds a delete marker, and the object reappears when the last one is removed', async () => {
  await s3.send('PUT', '/stacked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
  const change = async (method: string, body = '') =>
    (await s3.send(method, '/stacked/a', { body })).headers.get('x-amz-version-id')!
  const drop = (id: string) => s3.send('DELETE', `/stacked/a?versionId=${id}`)
  // A listing has the versions first, and then the markers.
  const ids = async () => valuesOf(await s3.send('GET', '/stacked?versions'), 'VersionId')
  const one = await change('PUT', 'one')
  const [a, b] = [await change('DELETE'), await change('DELETE')]
  const two = await change('PUT', 'two')
  const [c, d, e] = [await change('DELETE'), await change('DELETE'), await change('DELETE')]
  expect(await ids()).toEqual([two, one, e, d, c, b, a])
  expect((await s3.send('HEAD', '/stacked/a')).headers.get('x-amz-version-id')).toBe(e)
  await drop(two)
  expect(await ids()).toEqual([one, e, d, c, b, a])
  await drop(a)
  await drop(d)
  expect([await ids(), (await s3.send('GET', '/stacked/a')).code]).toEqual([
    [one, e, c, b],
    'NoSuchKey',
  ])
  await Promise.all([b, c, e].map(drop))
  expect([await ids(), (await s3.send('GET', '/stacked/a')).text]).toEqual([[one], 'one'])
})

test('a key without versions gets a delete marker too, which is not in the trash', async () => {
  await s3.send('PUT', '/unborn', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
  const change = async (method: string, query = '') =>
    (await s3.send(method, `/unborn/a${query}`)).headers.get('x-amz-version-id')!
  const ids = async () => valuesOf(await s3.send('GET', '/unborn?versions'), 'VersionId')
  const [a, b] = [await change('DELETE'), await change('DELETE')]
  await peer.client.versions.emptyTrash({ all: true, force: true, path: 's3://unborn' })
  expect(await ids()).toEqual([b, a])
  expect((await s3.send('HEAD', '/unborn/a')).headers.get('x-amz-delete-marker')).toBe('true')
  await expect(peer.client.versions.restore({ path: 's3://unborn/a' })).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
  const one = await change('PUT')
  const c = await change('DELETE')
  expect(await ids()).toEqual([one, c, b, a])
  await change('DELETE', `?versionId=${one}`)
  expect(await ids()).toEqual([c, b, a])
  expect((await s3.send('DELETE', '/unborn')).code).toBe('BucketNotEmpty')
  for (const id of [b, c, a]) await change('DELETE', `?versionId=${id}`)
  expect((await s3.send('DELETE', '/unborn')).status).toBe(204)
})

test('a locked version can be deleted only as its lock allows', async () => {
  const headers = { 'x-amz-bucket-object-lock-enabled': 'true' }
  expect((await s3.send('PUT', '/locked', { headers })).status).toBe(200)
  const suspend = '<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>'
  expect((await s3.send('PUT', '/locked?versioning', { body: suspend })).status).toBe(409)
  const rule =
    '<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>'
  const body = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`
  expect((await s3.send('PUT', '/locked?object-lock', { body })).status).toBe(200)
  expect(valuesOf(await s3.send('GET', '/locked?object-lock'), 'Days')).toEqual(['1'])

  const put = async (key: string, headers: Record<string, string> = {}) => {
    const answer = await s3.send('PUT', `/locked/${key}`, { body: key, headers })
    expect(answer.status).toBe(200)
    return `/locked/${key}?versionId=${answer.headers.get('x-amz-version-id')}`
  }
  const codeOf = async (target: string, client = s3, headers: Record<string, string> = {}) =>
    (await client.send('DELETE', target, { headers })).code
  const bypass = { 'x-amz-bypass-governance-retention': 'true' }
  const governed = await put('governed')
  expect((await s3.send('HEAD', governed)).headers.get('x-amz-object-lock-mode')).toBe('GOVERNANCE')
  expect(await codeOf(governed)).toBe('AccessDenied')
  const inside = await clientFor({ path: '/locked' })
  expect(await codeOf(governed, inside, bypass)).toBe('AccessDenied')
  expect(await codeOf(governed, s3, bypass)).toBe('')
  expect((await s3.send('GET', governed)).code).toBe('NoSuchVersion')

  const until = new Date(Date.now() + 86_400_000).toISOString()
  const lock = {
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': until,
  }
  const compliant = await put('compliant', lock)
  expect(await codeOf(compliant, s3, bypass)).toBe('AccessDenied')
  const shorter = `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>${until}</RetainUntilDate></Retention>`
  const retention = compliant.replace('?', '?retention&')
  expect((await s3.send('PUT', retention, { body: shorter, headers: bypass })).status).toBe(403)
  expect(valuesOf(await s3.send('GET', retention), 'Mode')).toEqual(['COMPLIANCE'])
  await s3.send('DELETE', '/locked/compliant')
  expect((await s3.send('GET', compliant)).text).toBe('compliant')

  const held = await put('held')
  const hold = (status: string) => {
    const body = `<LegalHold><Status>${status}</Status></LegalHold>`
    return s3.send('PUT', held.replace('?', '?legal-hold&'), { body })
  }
  expect((await hold('ON')).status).toBe(200)
  expect(await codeOf(held, s3, bypass)).toBe('AccessDenied')
  expect((await hold('OFF')).status).toBe(200)
  const ended = await s3.send('GET', held.replace('?', '?legal-hold&'))
  expect(valuesOf(ended, 'Status')).toEqual(['OFF'])
  expect(await codeOf(held, s3, bypass)).toBe('')
})

test('a bucket supports lifecycle rules, and rejects those that it would ignore', async () => {
  await bucketWith('rules', [])
  const put = (rule: string) =>
    s3.send('PUT', '/rules?lifecycle', {
      body: `<LifecycleConfiguration><Rule><Status>Enabled</Status>${rule}</Rule></LifecycleConfiguration>`,
    })
  const tagged = '<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>'
  const days = '<Expiration><Days>30</Days></Expiration>'
  expect((await put(tagged + days)).code).toBe('NotImplemented')
  const misread = '<Expiration><Date>1970-08-23T14:35:01Z</Date></Expiration>'
  expect((await put(misread)).code).toBe('InvalidArgument')
  expect((await put('<Filter><Prefix>tmp/</Prefix></Filter>')).code).toBe('MalformedXML')
  expect((await s3.send('GET', '/rules?lifecycle')).code).toBe('NoSuchLifecycleConfiguration')
  expect((await put(`<Filter><Prefix>tmp/</Prefix></Filter>${days}`)).status).toBe(200)
  const got = await s3.send('GET', '/rules?lifecycle')
  expect([valuesOf(got, 'Prefix'), valuesOf(got, 'Days')]).toEqual([['tmp/'], ['30']])
  expect((await s3.send('DELETE', '/rules?lifecycle')).status).toBe(204)
  expect((await s3.send('GET', '/rules?lifecycle')).code).toBe('NoSuchLifecycleConfiguration')
})

test('a browser can store only what a signed form allows', async () => {
  await bucketWith('forms', [])
  const access = await peer.client.s3.createKey({ path: '/forms/in' })
  const day = new Date().toISOString().slice(0, 10).replaceAll('-', '')
  const scope = `${day}/us-east-1/s3/aws4_request`
  const signed = (conditions: unknown[], minutes = 10) => {
    const expiration = new Date(Date.now() + minutes * 60_000).toISOString()
    const fixed = {
      'x-amz-algorithm': 'AWS4-HMAC-SHA256',
      'x-amz-credential': `${access.id}/${scope}`,
      'x-amz-date': `${day}T000000Z`,
    }
    const all = [
      { bucket: 'forms' },
      ...Object.entries(fixed).map((pair) => Object.fromEntries([pair])),
    ]
    const text = JSON.stringify({ expiration, conditions: [...all, ...conditions] })
    const policy = Buffer.from(text).toString('base64')
    const signature = hmac(signingKeyOf(access.secret, scope), policy).toString('hex')
    return { ...fixed, policy, 'x-amz-signature': signature }
  }
  const post = async (fields: Record<string, string>, bytes = 'a\r\n--b') => {
    const form = new FormData()
    for (const [name, value] of Object.entries(fields)) form.set(name, value)
    form.set('file', new Blob([bytes]), 'cat.txt')
    const answer = await fetch(`${access.endpoint}/forms`, { method: 'POST', body: form })
    return /<Code>(\w+)/.exec(await answer.text())?.[1] ?? answer.status
  }
  const key = `in/\${filename}`
  const rules = [
    ['starts-with', '$key', ''],
    ['content-length-range', 1, 10],
  ]
  const type = { 'Content-Type': 'text/plain' }
  expect(await post({ ...signed([...rules, type]), key, ...type })).toBe(204)
  const stored = await s3.send('GET', '/forms/in/cat.txt')
  expect(await post({ ...signed([['starts-with', '$key', 'in/cat']]), key })).toBe(204)
  const local = { expiration: '2999-01-01T00:00:00', conditions: [] }
  expect(() => checkPolicy(btoa(JSON.stringify(local)), new Map(), 0)).toThrow('expiration')
  expect([stored.text, stored.headers.get('content-type')]).toEqual(['a\r\n--b', 'text/plain'])

  expect(await post({ ...signed(rules), key, ...type })).toBe('AccessDenied')
  expect(await post({ ...signed(rules), key }, '12345678901')).toBe('EntityTooLarge')
  expect(await post({ ...signed(rules), key: 'out' })).toBe('AccessDenied')
  expect(await post({ ...signed([{ key: 'in/a' }]), key })).toBe('AccessDenied')
  expect(await post({ ...signed(rules, -1), key })).toBe('AccessDenied')
  const other = signed([...rules, { acl: 'private' }]).policy
  expect(await post({ ...signed(rules), policy: other, key })).toBe('SignatureDoesNotMatch')
  expect(await post({ key })).toBe('AccessDenied')
  expect(valuesOf(await s3.send('GET', '/forms'), 'Key')).toEqual(['in/cat.txt'])
})

test('a lifecycle rule and a default retention are returned unchanged', async () => {
  await s3.send('PUT', '/echo', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
  const size = 'x-amz-transition-default-minimum-object-size'
  const rules = [
    '',
    '<Prefix>a/</Prefix>',
    '<Filter></Filter>',
    '<Filter><Prefix></Prefix></Filter>',
    '<Filter><And><Prefix>a/</Prefix></And></Filter>',
  ].map(
    (scope, id) =>
      `<Rule><ID>${id}</ID>${scope}<Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule>`,
  )
  await s3.send('PUT', '/echo?lifecycle', {
    body: `<LifecycleConfiguration>${rules.join('')}</LifecycleConfiguration>`,
    headers: { [size]: 'varies_by_storage_class' },
  })
  const { text, headers } = await s3.send('GET', '/echo?lifecycle')
  expect(text).toContain(rules.join(''))
  expect(headers.get(size)).toBe('varies_by_storage_class')
  const lock =
    '<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Years>2</Years></DefaultRetention></Rule>'
  const body = `<ObjectLockConfiguration>${lock}</ObjectLockConfiguration>`
  await s3.send('PUT', '/echo?object-lock', { body })
  expect((await s3.send('GET', '/echo?object-lock')).text).toContain(lock)
})

test('each operation on an object finds its version and reports it', async () => {
  await s3.send('PUT', '/named', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
  const idOf = async (method: string, query = '', headers = {}, name = 'x-amz-version-id') =>
    (await s3.send(method, `/named/a${query}`, { headers })).headers.get(name)
  const id = await idOf('PUT')
  expect([await idOf('GET', '?tagging'), await idOf('DELETE', '?tagging')]).toEqual([id, id])
  const copy = { 'x-amz-copy-source': 'named/a', 'x-amz-storage-class': 'STANDARD_IA' }
  expect(await idOf('PUT', '', copy, 'x-amz-copy-source-version-id')).toBe(id)
  const onItself = { 'x-amz-copy-source': `named/a?versionId=${await idOf('HEAD')}` }
  expect(await idOf('PUT', '', onItself)).not.toBeNull()
  await s3.send('DELETE', '/named/a')
  expect(await idOf('GET', `?acl&versionId=${id}`)).toBe(id)
  expect((await s3.send('GET', '/named/a?acl&versionId=1')).code).toBe('NoSuchVersion')

  const headers = { 'if-match': '"0"' }
  expect((await s3.send('DELETE', `/named/a?versionId=${id}`, { headers })).status).toBe(412)
  const deleteIf = async (size: number) => {
    const body = `<Delete><Object><Key>a</Key><VersionId>${id}</VersionId><Size>${size}</Size></Object></Delete>`
    return valuesOf(await s3.send('POST', '/named?delete', { body }), 'Code')
  }
  expect([await deleteIf(1), await deleteIf(0)]).toEqual([['PreconditionFailed'], []])
})

test('each object in a folder has the null version', async () => {
  await peer.client.namespace.mkdir({ path: '/folder' })
  for (const key of ['a/b', 'c']) await s3.send('PUT', `/folder/${key}`, { body: key })
  expect(valuesOf(await s3.send('GET', '/folder?versions'), 'Key')).toEqual(['a/b', 'c'])
  const top = await s3.send('GET', '/folder?versions&delimiter=%2F')
  expect([valuesOf(top, 'Prefix'), valuesOf(top, 'VersionId')]).toEqual([['', 'a/'], ['null']])
  expect((await s3.send('GET', '/folder/a/b?versionId=null')).text).toBe('a/b')
  expect((await s3.send('GET', '/folder/a?versionId=null')).code).toBe('NoSuchVersion')
})

test.for([
  ['eu-west-1', 'eu-west-1'],
  ['eu-west-2', 'us-east-1'],
  ['', 'us-east-1'],
  // As Apache Libcloud signs for MinIO.
  ['nowhere', ''],
] as const)('a bucket can be created in the region %j, signed for %j', async ([named, region]) => {
  const body = `<CreateBucketConfiguration><LocationConstraint>${named}</LocationConstraint></CreateBucketConfiguration>`
  expect((await s3.send('PUT', `/abroad${named}`, { body, region })).status).toBe(200)
})

test('keys that would escape a folder are rejected', async () => {
  await bucketWith('dots', ['a..b', '..a'])
  for (const key of ['../a', 'a/../../b', 'a/..']) {
    const { code } = await s3.send('PUT', '/dots/copy', {
      headers: { 'x-amz-copy-source': `dots/${key}` },
    })
    expect(code, key).toBe('InvalidArgument')
  }
})

test("concurrent changes to a bucket's settings all take effect", async () => {
  await bucketWith('together', [])
  const settings = Object.entries({
    cors: '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>',
    lifecycle:
      '<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>',
    tagging: '<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>',
  })
  // As Terraform sends them.
  const sendAll = (method: string) =>
    Promise.all(
      settings.map(async ([name, body]) => {
        const options = method === 'PUT' ? { body } : {}
        return (await s3.send(method, `/together?${name}`, options)).status
      }),
    )
  await sendAll('PUT')
  expect(await sendAll('GET')).toEqual([200, 200, 200])
  await sendAll('DELETE')
  expect(await sendAll('GET')).toEqual([404, 404, 404])
})
