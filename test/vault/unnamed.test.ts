// @module-tag full
/** `vault restore --unnamed` saves the cold files that no snapshot lists. */
import { rmSync, statSync } from 'node:fs'
import { expect, test } from 'vitest'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { S3Client, valuesOf } from '../support/s3-client.js'
import { tempDir } from '../support/temp.js'
import { flipByte, Home } from './home.js'

const [NAMED, VIDEO] = [randomBytes(MIB, 1), randomBytes(3 * MIB, 2)]

/**
 * Returns a stopped cluster whose last snapshot has /files/named, and the CIDs of two cold files
 * that came later.
 */
async function lostCluster() {
  const home = await Home.with({ named: NAMED })
  await home.cool(1)
  await home.ok('vault run')
  await home.put({ video: VIDEO, note: 'text' })
  await home.coldFiles(3)
  const cidOf = async (name: string) => String((await home.json(`stat /files/${name}`)).cid)
  const cids = { video: await cidOf('video'), note: await cidOf('note') }
  await home.peer.node.stop()
  return { home, ...cids }
}

test('saves only files that no snapshot lists, under their CIDs, and is idempotent', async () => {
  const { home, video, note } = await lostCluster()
  const to = tempDir()
  const tree = { [video]: sha256(VIDEO), [note]: 'text' }
  const first = await home.restore('--unnamed', to)
  expect([first.code, first.tree]).toEqual([0, tree])
  rmSync(`${to}/${note}`)
  const second = await home.restore('--unnamed', to)
  expect([second.code, second.tree]).toEqual([0, tree])
  expect(second.stdout).toContain('1 of them already there')
  for (const flags of ['/files', '--at 1d'])
    expect((await home.restore(`--unnamed ${flags}`)).stderr).toMatch(
      /can't be combined with paths|--at/,
    )
})

test('saves what is intact, and reports corrupt files and catalogs', async () => {
  const { home, video, note } = await lostCluster()
  const pack = home.objects('packs')[0]!
  flipByte(pack, Math.floor(statSync(pack).size / 2))
  const { code, stdout, tree } = await home.restore('--unnamed')
  expect([code, tree[note]]).toEqual([3, 'text'])
  expect(Object.keys(tree).sort()).toEqual([`${video}.dps-incomplete`, note].sort())
  expect(stdout).toMatch(new RegExp(`${video}: .* are missing`))

  for (const damage of [
    () => home.objects('catalogs').map((catalog) => flipByte(catalog, -100)),
    () => home.objects('catalogs').map((catalog) => rmSync(catalog)),
    () => rmSync(`${home.place.location}/latest/catalogs`),
  ]) {
    damage()
    expect(await home.restore('--unnamed')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("a list of cold files can't be read"),
    })
  }
})

test('marks possible file fragments, and skips those whose data is in a snapshot', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  const s3 = new S3Client(await home.peer.client.s3.createKey({}))
  const part = randomBytes(5 * MIB, 3)
  const begun = await s3.send('POST', '/files/unfinished?uploads')
  const [uploadId] = valuesOf(begun, 'UploadId')
  const upload = `/files/unfinished?uploadId=${uploadId}`
  const { headers } = await s3.send('PUT', `${upload}&partNumber=1`, { body: part })
  await home.coldFiles(2)
  await home.ok('vault run')

  const { edit } = home.peer.client
  const patch = randomBytes(MIB, 4)
  const { handle } = await edit.openWrite({ path: '/files/video' })
  await edit.writeFile({ handle, ranges: [{ offset: 0, data: patch }] })
  await edit.closeFile({ handle })
  await home.coldFiles(3)
  const changed = Buffer.concat([patch, VIDEO.subarray(MIB)])
  const { cid } = await home.json('stat /files/video')
  const before = await home.restore('--unnamed')
  expect(Object.values(before.tree).sort()).toEqual([sha256(changed), sha256(part)].sort())
  expect(before.tree[`${cid}.part`]).toBe(sha256(changed))
  expect(before.stderr).toContain('2 files ending in .part may be incomplete')

  await home.ok('vault run')
  expect(Object.values((await home.restore('--unnamed')).tree)).toEqual([sha256(part)])

  // The catalog still holds the first part, but its bytes are now in a file that a snapshot lists.
  const last = await s3.send('PUT', `${upload}&partNumber=2`, { body: Buffer.from('the end') })
  const list = [headers, last.headers].map(
    (each, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${each.get('etag')}</ETag></Part>`,
  )
  const completed = await s3.send('POST', upload, {
    body: Buffer.from(`<CompleteMultipartUpload>${list.join('')}</CompleteMultipartUpload>`),
  })
  expect(completed.text).toContain('<ETag>')
  await home.ok('vault run')
  const after = await home.restore('--unnamed')
  expect([after.code, after.tree]).toEqual([0, {}])
})
