// @module-tag full
/** Files that are partly cold: they refer to cold contents, which stay in the vault. */
import { rmSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { MetadataClient } from '../../src/metadata/index.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { S3Client, valuesOf } from '../support/s3-client.js'
import { eventually } from '../support/temp.js'
import { Home } from './home.js'
import { Traffic } from './traffic.js'

const VIDEO = randomBytes(8 * MIB, 1)
const PATCH = randomBytes(MIB, 2)
const CHANGED = Buffer.concat([PATCH, VIDEO.subarray(MIB)])

const coldAfter = (home: Home, time: string) =>
  home.ok(`policy set cold --replicas 1 --cold-after ${time} --vault v`)
const hashOf = async (home: Home, path: string) => sha256((await home.run(`cat ${path}`)).bytes)

/** /files/video was cold, and has got another first MiB. That stays on the disk. */
async function partlyCold(): Promise<{ home: Home; traffic: Traffic }> {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await coldAfter(home, '1d')
  await home.ok('gc')
  const traffic = new Traffic()
  const { edit } = home.peer.client
  const { handle } = await edit.openWrite({ path: '/files/video' })
  await edit.writeFile({ handle, ranges: [{ offset: 0, data: PATCH }] })
  await edit.closeFile({ handle })
  return { home, traffic }
}

test('changing a cold file transfers only the new bytes, until it is backed up and cold again', async () => {
  const { home, traffic } = await partlyCold()
  const storedBytes = home.storedBytes()
  expect(await home.ok('stat /files/video')).toContain('partly stored only in the vault v')
  expect(await home.ok('repair ls')).not.toContain('/files')
  await home.ok('vault run')
  await home.ok('history verify')
  expect(traffic.readBytes).toBeLessThan(MIB)

  await coldAfter(home, '1s')
  await home.coldFiles(2)
  expect(await home.json('vault status v')).toMatchObject({ coldBytes: 2 * VIDEO.length })
  expect(traffic.readBytes).toBeLessThan(3 * MIB)
  expect(home.storedBytes() - storedBytes).toBeLessThan(3 * MIB)
  await home.ok('gc')
  expect(await hashOf(home, '/files/video')).toBe(sha256(CHANGED))
})

test.each([
  ['before', false, ['addSegments']],
  ['after', true, []],
])(
  'a change commits on the first attempt if its source becomes fully cold %s its segments are held',
  async (_, isIndex, expected) => {
    const { home } = await partlyCold()
    const { execute } = MetadataClient.prototype
    const refused: string[] = []
    let isCooled = false
    const commands = vi
      .spyOn(MetadataClient.prototype, 'execute')
      .mockImplementation(async function (this: MetadataClient, command, options) {
        const isDue = command.type === 'addSegments' && command.segments.at(-1)!.isIndex === isIndex
        if (isDue && !isCooled) {
          isCooled = true
          await coldAfter(home, '1s')
          await home.coldFiles(2)
        }
        return execute.call(this, command, options).catch((error) => {
          refused.push(command.type)
          throw error
        })
      })
    onTestFinished(() => commands.mockRestore())
    const handles = home.peer.client.edit
    const { handle } = await handles.openWrite({ path: '/files/video' })
    await handles.writeFile({ handle, ranges: [{ offset: VIDEO.length, data: PATCH.subarray(1) }] })
    await handles.closeFile({ handle })
    const indexes = commands.mock.calls.filter(
      ([command]) => command.type === 'addSegments' && command.segments.at(-1)!.isIndex,
    )
    expect([isCooled, refused, indexes.length]).toEqual([true, expected, 1])
    expect(await hashOf(home, '/files/video')).toBe(
      sha256(Buffer.concat([CHANGED, PATCH.subarray(1)])),
    )
  },
)

test('a rebuild leaves a partly cold file in the vault, and another policy brings all of it back', async () => {
  const { home, traffic } = await partlyCold()
  await home.ok('vault run')
  traffic.reset()
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  expect(await next.json('stat /files/video')).toMatchObject({ vault: 'v', holders: [] })
  expect(traffic.readBytes).toBeLessThan(2 * MIB)
  expect(await hashOf(next, '/files/video')).toBe(sha256(CHANGED))

  await home.ok('policy apply /files default')
  await eventually('the recall', async () => !(await home.json('stat /files/video')).vault)
  await home.ok('gc --all')
  traffic.reset()
  expect(await hashOf(home, '/files/video')).toBe(sha256(CHANGED))
  expect(traffic.readBytes).toBe(0)
})

test('a file with a lost cold segment is reported, and putting it again repairs it', async () => {
  const { home } = await partlyCold()
  rmSync(home.objects('packs')[0]!)
  await home.run('vault run')
  expect(await home.json('repair ls')).toMatchObject({ path: '/files/video', state: 'lost' })
  await home.put({ video: CHANGED })
  await home.ok('gc --all')
  expect(await home.ok('repair ls')).not.toContain('/files')
  expect(await hashOf(home, '/files/video')).toBe(sha256(CHANGED))
})

test('the overwritten bytes of a purged version are removed from the vault, even if the next version shared it', async () => {
  const home = await Home.with({ video: VIDEO })
  await home.cool(1)
  await coldAfter(home, '1d')
  const { cid } = await home.json('stat /files/video')
  const { edit } = home.peer.client
  const { handle } = await edit.openWrite({ path: '/files/video' })
  await edit.writeFile({ handle, ranges: [{ offset: 0, data: Buffer.alloc(3 * MIB) }] })
  await edit.closeFile({ handle })
  await home.ok(`purge --force ${cid}`)
  await eventually('the rewrite', async () => !(await home.json('stat /files/video')).vault)
  await home.ok('vault run')
  await eventually('the prune', () => home.storedBytes() < VIDEO.length - MIB)
  expect(await hashOf(home, '/files/video')).toBe(sha256(Buffer.from(VIDEO).fill(0, 0, 3 * MIB)))
})

test('a multipart upload is completed without fetching its cold parts', async () => {
  const home = await Home.with({ note: 'text' })
  await home.cool(1)
  const s3 = new S3Client(await home.peer.client.s3.createKey({}))
  const [id] = valuesOf(await s3.send('POST', '/files/big?uploads'), 'UploadId')
  const parts = [VIDEO, randomBytes(5 * MIB, 3), PATCH]
  let list = ''
  for (const [at, body] of parts.entries()) {
    const path = `/files/big?partNumber=${at + 1}&uploadId=${id}`
    const etag = (await s3.send('PUT', path, { body })).headers.get('etag')
    list += `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`
  }
  await eventually(
    'cold parts',
    async () => Number((await home.json('vault status v')).coldBytes) > 14 * MIB,
  )
  await coldAfter(home, '1d')
  await home.ok('gc --all')
  const traffic = new Traffic()
  const body = `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`
  expect((await s3.send('POST', `/files/big?uploadId=${id}`, { body })).text).toContain('<ETag>')
  expect(traffic.readBytes).toBeLessThan(MIB)
  expect(await hashOf(home, '/files/big')).toBe(sha256(Buffer.concat(parts)))
})
