// @module-tag slow
/** An export of the whole drive includes its S3 buckets. */
import { readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { expect, test } from 'vitest'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { tempDir } from '../support/temp.js'
import { type CliOptions, cli } from './support.js'

/** The path of each key in its bucket's folder. */
const PATHS = {
  a: 'a',
  'a.txt': 'a.txt',
  'a/b': 'a%2Fb',
  'c/d/e': 'c/d/e',
  'c/d/e/f': 'c%2Fd%2Fe%2Ff',
  'c/g': 'c/g',
  'h//i': 'h%2F%2Fi',
  'j/': 'j%2F',
}

const objectsIn = (folder: string) =>
  Object.fromEntries(Object.entries(PATHS).map(([key, path]) => [folder + path, key]))

function filesIn(folder: string): Record<string, string> {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
  return Object.fromEntries(
    files.map((path) => [relative(folder, path), readFileSync(path, 'utf8')]),
  )
}

test('get and zip files save buckets, even beside a folder that has their name', async () => {
  const { client, dataDir, node } = await startPeer('export')
  const cwd = tempDir()
  const run = (argv: string, options?: CliOptions) =>
    cli(['--data-dir', dataDir, ...argv.split(' ')], { cwd, ...options })
  const s3 = new S3Client(await client.s3.createKey({}))
  for (const bucket of ['/photos', '/empty']) await s3.send('PUT', bucket)
  for (const key of Object.keys(PATHS)) await s3.send('PUT', `/photos/${key}`, { body: key })

  expect(await run('get / -o all')).toMatchObject({ code: 0 })
  expect(filesIn(join(cwd, 'all'))).toEqual(objectsIn('s3-buckets/photos/'))
  expect(readdirSync(join(cwd, 'all/s3-buckets'))).toEqual(['empty', 'photos'])
  expect(await run('get / -o all --force')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('8 files unchanged'),
  })
  expect(await run('get s3://photos')).toMatchObject({ code: 0 })
  expect(filesIn(join(cwd, 'photos'))).toEqual(objectsIn(''))

  await client.namespace.mkdir({ path: '/s3-buckets/photos', parents: true })
  await run('put - /s3-buckets/photos/a', { stdin: [Buffer.from('a file')] })
  const both = { 's3-buckets/photos/a': 'a file', ...objectsIn('s3-buckets-2/photos/') }
  expect(await run('get / -o both')).toMatchObject({ code: 0 })
  expect(filesIn(join(cwd, 'both'))).toEqual(both)

  const zipAt = async (path: string) => {
    const headers = { authorization: `Bearer ${node.api.token}` }
    return await (await fetch(`${node.api.url}${path}?zip=true`, { headers })).text()
  }
  const zip = await zipAt('/v1/files/')
  expect(Object.keys(both).filter((path) => !zip.includes(path))).toEqual([])
  // A link is for the folders of the drive, and not for its buckets.
  const link = await client.access.createToken({ share: 'view', paths: ['/'] })
  const forGuests = await zipAt(`/v1/shared/${link.secret}/`)
  expect([forGuests.includes('a file'), forGuests.includes('s3-buckets-2')]).toEqual([true, false])

  const { secret } = await client.access.createToken({ paths: ['/photos'] })
  const env = { DPS_NODE: node.api.url, DPS_TOKEN: secret }
  expect(await run('get / -o own', { env })).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('skipped s3-buckets/photos: with access to only part'),
  })
})
