/** The AWS SDK for JavaScript. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createRequire } from 'node:module'
import { Readable } from 'node:stream'
import { GetObjectCommand, PutObjectCommand, paginateListObjectsV2, S3 } from '@aws-sdk/client-s3'
import { Upload } from '@aws-sdk/lib-storage'
import { createPresignedPost } from '@aws-sdk/s3-presigned-post'
import { getSignedUrl } from '@aws-sdk/s3-request-presigner'

const { version } = createRequire(import.meta.url)('@aws-sdk/client-s3/package.json')
console.log(`@aws-sdk/client-s3 ${version}`)

const MIB = 1024 * 1024
const ODD = 'a/größe & <ü>+%'
const Bucket = process.argv[2]
const client = new S3()
const at = (Key, more) => ({ Bucket, Key, ...more })
const read = async (...args) => {
  const { Body } = await client.getObject(at(...args))
  return Buffer.from(await Body.transformToByteArray())
}
const text = async (...args) => `${await read(...args)}`
const statusOf = (reading) => reading.catch((error) => error.$metadata.httpStatusCode)

await client.createBucket({ Bucket })

const large = randomBytes(11 * MIB)
await new Upload({ client, params: at('large', { Body: Readable.from([large]) }) }).done()
assert.match((await client.headObject(at('large'))).ETag, /-3"$/)
assert(large.equals(await read('large')))
await client.deleteObject(at('large'))

const { ETag } = await client.putObject(at(ODD, { Body: 'some text', Metadata: { by: 'me' } }))
await client.putObject(at('empty', { Body: '' }))
// Each piece of a stream becomes a chunk, however small it is.
const pieces = Readable.from([Buffer.from('two '), Buffer.from('pieces')])
await client.putObject(at('streamed', { Body: pieces, ContentLength: 10 }))

const upload = await getSignedUrl(client, new PutObjectCommand(at('presigned')))
assert.equal((await fetch(upload, { method: 'PUT', body: 'by address' })).status, 200)
const download = await getSignedUrl(client, new GetObjectCommand(at('presigned')))
assert.equal(await (await fetch(download)).text(), 'by address')
const { url, fields } = await createPresignedPost(client, at('form'))
const form = new FormData()
for (const [name, value] of Object.entries(fields)) form.set(name, value)
form.set('file', new Blob(['by form']))
assert.equal((await fetch(url, { method: 'POST', body: form })).status, 204)

const all = {
  [ODD]: 'some text',
  empty: '',
  form: 'by form',
  presigned: 'by address',
  streamed: 'two pieces',
}
for (const [key, content] of Object.entries(all)) assert.equal(await text(key), content)
assert.deepEqual((await client.headObject(at(ODD))).Metadata, { by: 'me' })
assert.equal(await text(ODD, { Range: 'bytes=5-7', IfMatch: ETag }), 'tex')
assert.equal(await statusOf(read(ODD, { IfNoneMatch: ETag })), 304)
assert.equal(await statusOf(client.putObject(at(ODD, { Body: 'no', IfNoneMatch: '*' }))), 412)

const keys = []
for await (const { Contents } of paginateListObjectsV2({ client, pageSize: 3 }, { Bucket })) {
  keys.push(...Contents.map(({ Key }) => Key))
}
assert.deepEqual(keys, Object.keys(all))
await client.deleteObjects({ Bucket, Delete: { Objects: keys.map((Key) => ({ Key })) } })
assert.equal(await statusOf(read(ODD)), 404)
await client.deleteBucket({ Bucket })
