/** The access key and the buckets that come from the settings of a node. */
import { expect, test } from 'vitest'
import { parseSetting } from '../../../src/config/config.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { S3Client } from '../../support/s3-client.js'
import { eventually } from '../../support/temp.js'

const SECRET = 'first: secret/+'
const SETTINGS = { 's3.access_key': 'admin', 's3.secret_key': SECRET, 's3.buckets': ['uploads'] }

const s3Of = ({ node }: LocalPeer, secret = SECRET) =>
  new S3Client({ endpoint: node.api.url, id: 'admin', secret })

test('the key and buckets work immediately, and a restart applies changed settings', async () => {
  const first = await startPeer('a', SETTINGS)
  expect((await s3Of(first).send('PUT', '/uploads/a', { body: 'kept' })).status).toBe(200)
  const { keys } = await first.client.s3.listKeys({})
  expect(keys).toMatchObject([{ id: 'admin', path: '/', created: '' }])
  await expect(first.client.s3.removeKey({ id: 'admin' })).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
  })
  await first.node.stop()

  const changed = { 's3.secret_key': 'second secret', 's3.buckets': ['uploads', 'logs'] }
  const second = await startPeer('a', { ...SETTINGS, ...changed }, first.dataDir)
  expect((await s3Of(second).send('GET', '/uploads/a')).code).toBe('SignatureDoesNotMatch')
  expect((await s3Of(second, 'second secret').send('GET', '/uploads/a')).text).toBe('kept')
  expect((await s3Of(second, 'second secret').send('HEAD', '/logs')).status).toBe(200)
})

test('a node that is about to join stores nothing beforehand, and then creates its buckets in the cluster', {
  tags: 'slow',
}, async () => {
  const first = await startPeer('a', SETTINGS)
  const { token } = await first.client.cluster.invite({ uses: 2 })
  const joining = { ...SETTINGS, 'cluster.join': token, 's3.buckets': ['uploads', 'logs'] }
  const second = await startPeer('b', joining)
  await eventually('the bucket exists', async () => {
    return (await s3Of(first).send('HEAD', '/logs')).status === 200
  })
  await Promise.all([second.node.stop(), first.node.stop()])

  const alone = await startPeer('c', joining)
  expect((await s3Of(alone).send('PUT', '/other')).status).toBe(503)
})

test.each([
  [{ 's3.access_key': 'admin' }, 's3.secret_key'],
  [{ 's3.buckets': ['a..b'] }, 'a..b'],
])('a node does not start with %j', async (settings, named) => {
  await expect(startPeer('a', settings)).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining(named),
  })
})

test('the error for a short secret does not reveal it', () => {
  expect(() => parseSetting('s3.secret_key', 'tiny')).toThrow(/^(?!.*tiny).*s3\.secret_key/)
})
