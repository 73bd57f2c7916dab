/**
 * Every record that a command accepts can be sealed. Otherwise one large record would stop the
 * history.
 */

import { expect, test } from 'vitest'
import { KEY_BYTES_MAX } from '../../src/metadata/namespace/bucket-names.js'
import { ENTRIES } from '../../src/metadata/namespace/codec.js'
import { entryKey } from '../../src/metadata/namespace/keys.js'
import {
  AUTHOR_BYTES_MAX,
  DETAILS_BYTES_MAX,
  POLICY_BYTES_MAX,
  TARGET_BYTES_MAX,
  USER_ATTRIBUTES_BYTES_MAX,
  USER_ATTRIBUTES_MAX,
} from '../../src/metadata/namespace/limits.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { checkRow } from '../../src/signed-history/tree/build.js'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'

test('the largest entry fits in a row', () => {
  const most = Number.MAX_SAFE_INTEGER
  const latest = 2n ** 63n - 1n
  const id = 2 ** 32 - 1
  const names = Array.from({ length: USER_ATTRIBUTES_MAX }, (_, at) => `user.${at.toString(36)}`)
  const user = new Map(
    names.map((name) => [
      name,
      new Uint8Array(USER_ATTRIBUTES_BYTES_MAX / names.length - name.length),
    ]),
  )
  const value = ENTRIES.encode({
    kind: 'file',
    id: most,
    version: most,
    ctimeNs: latest,
    expiresAtMs: most,
    attributes: { mode: 0o7777, uid: id, gid: id, mtimeNs: latest, user },
    fileId: new Uint8Array(36),
    sha256: new Uint8Array(32),
    sizeBytes: most,
    policy: 'p'.repeat(POLICY_BYTES_MAX),
    origin: { by: 'a'.repeat(AUTHOR_BYTES_MAX), index: most, timeMs: most },
    details: new Uint8Array(DETAILS_BYTES_MAX),
  })
  expect(() => checkRow([bytesOfKey(entryKey(1, 'k'.repeat(KEY_BYTES_MAX))), value])).not.toThrow()
})

test('long keys, tags, symlinks and lists of folders are sealed', { tags: 'slow' }, async () => {
  const { client } = await startPeer('rows')
  const s3 = new S3Client(await client.s3.createKey({ path: '/' }))
  const key = 'k'.repeat(KEY_BYTES_MAX)
  await s3.send('PUT', '/bucket')
  await s3.send('PUT', `/bucket/${key}`, { body: 'text' })
  const tags = Array.from(
    { length: 10 },
    (_, at) => `<Tag><Key>${'語'.repeat(127)}${at}</Key><Value>${'語'.repeat(256)}</Value></Tag>`,
  )
  const body = `<Tagging><TagSet>${tags.join('')}</TagSet></Tagging>`
  expect((await s3.send('PUT', `/bucket/${key}?tagging`, { body })).status).toBe(200)
  await client.namespace.symlink({ path: '/link', target: 't'.repeat(TARGET_BYTES_MAX) })
  const value = new Uint8Array(USER_ATTRIBUTES_BYTES_MAX - 20)
  const paths = (count: number) =>
    Array.from({ length: count }, (_, at) => `/${at}${'/folder'.repeat(580)}`)
  await client.edit.setUserAttribute({ path: `s3://bucket/${key}`, name: 'user.a', value })
  await client.access.setUser({ name: 'mira', isNew: true, paths: paths(4) })
  await expect(client.access.setUser({ name: 'mira', paths: paths(5) })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
  })

  const { height } = (await client.history.seal({})).block!
  const { entry } = await client.namespace.statPath({ path: `s3://bucket/${key}`, at: height })
  expect(entry).toMatchObject({ sizeBytes: 4 })
})
