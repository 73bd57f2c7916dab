// @module-tag slow
/** What a vault has, and what people are told that it lacks. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { KEY_BYTES_MAX } from '../../src/metadata/namespace/bucket-names.js'
import {
  PAST_VERSIONS,
  type PastVersion,
  pastVersionKey,
} from '../../src/metadata/namespace/index.js'
import * as limits from '../../src/metadata/namespace/limits.js'
import { SEALED, sealedValueOf } from '../../src/metadata/replica/sealed-rows.js'
import { bytesOfKey, PREFIX } from '../../src/metadata/state-machine/index.js'
import { checkRow } from '../../src/signed-history/tree/build.js'
import { COVERAGE, NOT_IN_A_VAULT } from '../../src/vault/format/coverage.js'
import { fileId } from '../metadata/namespace-support.js'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { Home } from './home.js'

test('each record type is backed up or listed as not covered, and the docs include that list', () => {
  const sources = readdirSync('src', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => readFileSync(`src/${name}`, 'utf8'))
  const single = [...sources.join().matchAll(/PREFIX\.meta,\s*'?([\w-]+)/g)].map(
    ([, name]) => `m/${name}`,
  )
  const { meta: _, ...kinds } = PREFIX
  expect(new Set(Object.keys(COVERAGE))).toEqual(new Set([...Object.keys(kinds), ...single]))
  const sealed = Object.entries(COVERAGE).filter(([, fates]) => fates.includes('sealed'))
  expect(sealed.map(([kind]) => PREFIX[kind as keyof typeof PREFIX]).sort()).toEqual(SEALED)

  const [, section] = /## What a vault lacks\n([^#]*)/.exec(
    readFileSync('docs/how-to/backup.md', 'utf8'),
  )!
  expect(section!.replaceAll('`', '').match(/(?<=^- ).*/gm)).toEqual(Object.values(NOT_IN_A_VAULT))
})

const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'

async function s3Of({ peer }: Home) {
  const client = new S3Client(await peer.client.s3.createKey({ path: '/' }))
  /** @returns the address of the new version */
  const put = async (path: string, body: string, headers = {}) => {
    const answer = await client.send('PUT', path, { body, headers })
    expect(answer.status).toBe(200)
    return `${path}?versionId=${answer.headers.get('x-amz-version-id') ?? 'null'}`
  }
  const versions = async (bucket: string) =>
    (await client.send('GET', `/${bucket}?versions`)).text.replaceAll(/<Owner>.*?<\/Owner>/g, '')
  return { send: client.send.bind(client), put, versions }
}

test('versions, delete markers, locks and legal holds survive a prune and a rebuild, which reports what is missing', async () => {
  const home = new Home(await startPeer('home'))
  const s3 = await s3Of(home)
  await s3.put('/ledger', '', { 'x-amz-bucket-object-lock-enabled': 'true' })
  for (const bucket of ['/late', '/plain']) await s3.put(bucket, '')
  for (const body of ['in the trash', 'current']) await s3.put('/plain/key', body)
  const early = await s3.put('/late/key', 'early')
  await s3.put('/late?versioning', VERSIONING)
  await s3.put('/late/key', 'later')
  await home.ok('rm -r s3://late')
  const locked = await s3.put('/ledger/a', 'locked', {
    'x-amz-object-lock-mode': 'COMPLIANCE',
    'x-amz-object-lock-retain-until-date': '2100-01-01T00:00:00Z',
  })
  await s3.put('/ledger/a', 'newest')
  await home.add()

  await home.ok('restore s3://late')
  const held = await s3.put('/ledger/b', 'held', { 'x-amz-object-lock-legal-hold': 'ON' })
  for (const key of ['b', 'b', 'never']) await s3.send('DELETE', `/ledger/${key}`)
  await home.keepOnlyNewest()
  for (const command of ['vault run', 'vault prune --all', 'vault check']) await home.ok(command)

  const next = new Home(await startPeer('next'), home)
  const { code, stderr } = await next.run(`vault rebuild ${home.place.location}`)
  expect(code, stderr).toBe(0)
  for (const text of [...Object.values(NOT_IN_A_VAULT), 'device join'])
    expect(stderr).toContain(text)
  await next.ok('vault rm v')
  const rebuilt = await s3Of(next)
  for (const bucket of ['ledger', 'late', 'plain'])
    expect(await rebuilt.versions(bucket)).toBe(await s3.versions(bucket))
  expect((await rebuilt.versions('ledger')).match(/<DeleteMarker>/g)).toHaveLength(3)
  for (const [text, version] of Object.entries({ early, locked, held }))
    expect((await rebuilt.send('GET', version)).text).toBe(text)
  const deletions = [early, locked, held].map((version) => rebuilt.send('DELETE', version))
  expect((await Promise.all(deletions)).map(({ status }) => status)).toEqual([204, 403, 403])
})

test("a version deleted after a seal keeps its data for that seal's backup", async () => {
  const home = new Home(await startPeer('home'))
  const s3 = await s3Of(home)
  await s3.put('/bucket', '')
  await s3.put('/bucket?versioning', VERSIONING)
  const first = await s3.put('/bucket/key', 'first')
  const { cid } = await home.json('stat s3://bucket/key')
  await s3.put('/bucket/key', 'second')
  await home.ok('history seal')
  await s3.send('DELETE', first)
  await home.ok('gc')
  expect(await home.ok(`cat ${cid}`)).toBe('first')
})

test('the largest version of an object fits into a sealed row, with its newest delete marker', () => {
  const name = 'n'.repeat(KEY_BYTES_MAX)
  const by = 'b'.repeat(limits.AUTHOR_BYTES_MAX)
  const names = Array.from(
    { length: limits.USER_ATTRIBUTES_MAX },
    (_, at) => `user.${(at + 36).toString(36)}`,
  )
  const user = new Map(
    names.map((each) => [
      each,
      new Uint8Array(limits.USER_ATTRIBUTES_BYTES_MAX / names.length - each.length),
    ]),
  )
  const large = Number.MAX_SAFE_INTEGER
  const laterMarkers = Array.from({ length: limits.LATER_MARKERS_MAX }, (_, index) => ({
    index,
    timeMs: large,
  }))
  const past: PastVersion = {
    entry: {
      kind: 'file',
      id: large,
      fileId: fileId('a'),
      sizeBytes: large,
      policy: 'p'.repeat(limits.POLICY_BYTES_MAX),
      origin: { by, actor: by + by, index: large, timeMs: large },
      details: new Uint8Array(limits.DETAILS_BYTES_MAX),
      attributes: { mode: 0o7777, uid: 2 ** 31, gid: 2 ** 31, mtimeNs: 1n, user },
      ctimeNs: 1n,
      sha256: new Uint8Array(32),
      expiresAtMs: large,
      version: large,
    },
    directoryId: large,
    name,
    path: `s3://bucket/${name}`,
    isReplaced: false,
    isUndone: false,
    change: large,
    untilIndex: large,
    currentUntilIndex: large,
    endedAtMs: large,
    endedBy: by,
    endedActor: by + by,
    laterMarkers,
  }
  const key = pastVersionKey(1)
  const row = sealedValueOf({ get: () => PAST_VERSIONS.encode(past) }, key)!
  checkRow([bytesOfKey(key), row])
  expect(PAST_VERSIONS.decode(row).laterMarkers).toEqual(laterMarkers.slice(-1))
})
