// @module-tag full
/** The ignore patterns with which new pairs start. */

import { readdirSync } from 'node:fs'
import { beforeAll, expect, test } from 'vitest'
import { NAS_PATTERNS } from '../../src/base/index.js'
import { releaseFolder } from '../../src/sync/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { Drive, expectNoQuestion } from './computer.js'

const USERS = {
  'album/1.jpg': 'photo',
  'recycle/@home': 'text',
  '#notes': 'text',
  _draft: 'text',
  '.Trash-talk': 'text',
  '@tmp/draft': 'text',
}
const SYSTEMS = {
  'album/@eaDir/1.jpg/SYNOPHOTO_THUMB_M.jpg': 'thumbnail',
  'album/._1.jpg': 'attributes',
  '#recycle/old': 'removed',
  '@Recycle/old': 'removed',
  '.zfs/snapshot/daily/old': 'snapshot',
  'lost+found/#12': 'orphan',
  '.Trash-1000/files/old': 'removed',
  '$RECYCLE.BIN/S-1-5-21/old': 'removed',
  '$Recycle.Bin/S-1-5-18/old': 'removed',
  'System Volume Information/IndexerVolumeGuid': 'id',
}

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('nas-files')
})

async function start(ignore: readonly string[]) {
  const drive = new Drive(peer)
  const nas = await drive.computer('nas', { ignore })
  nas.write({ ...USERS, ...SYSTEMS })
  await expectNoQuestion(nas)
  return { drive, nas }
}

test('system files are not uploaded until their pattern is removed', async () => {
  const { drive, nas } = await start(NAS_PATTERNS)
  expect(await drive.tree()).toEqual(USERS)
  await nas.set({ ignore: NAS_PATTERNS.filter((pattern) => pattern !== '._*') })
  await expectNoQuestion(nas)
  expect(await drive.tree()).toEqual({ ...USERS, 'album/._1.jpg': 'attributes' })
})

test('a pair without the patterns syncs everything', async () => {
  const { drive } = await start([])
  expect(await drive.tree()).toEqual({ ...USERS, ...SYSTEMS })
})

test("thumbnails do not block a folder's removal, but follow it into the trash", async () => {
  const { drive, nas } = await start(NAS_PATTERNS)
  await peer.client.namespace.removePath({ path: `${drive.path}/album`, recursive: true })
  expect(await nas.sync()).toMatchObject({ problems: [], pending: 0 })
  expect(readdirSync(nas.pair.local)).not.toContain('album')
  expect(nas.trash()).toContain('album/@eaDir/1.jpg/SYNOPHOTO_THUMB_M.jpg: thumbnail')
})

test('the patterns leave nothing behind when the pair is removed', async () => {
  const { nas } = await start(NAS_PATTERNS)
  await releaseFolder(nas.pair)
  expect(readdirSync(nas.pair.local)).not.toContain('.dps-sync')
})

test("thumbnails uploaded by another computer do not block a folder's removal", async () => {
  const { drive, nas } = await start(NAS_PATTERNS)
  await drive.put({ 'album/._1.jpg': 'attributes', 'album/@eaDir/1.jpg/thumb.jpg': 'thumbnail' })
  await nas.sync()
  nas.remove('album')
  await expectNoQuestion(nas)
  expect(readdirSync(nas.pair.local)).not.toContain('album')
  await expect(drive.stat('album')).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test.each(['#recycle', '#snapshot', '._folder'])(
  '%s in the drive is never removed',
  async (name) => {
    const { drive, nas } = await start(NAS_PATTERNS)
    await drive.put({ [`album/${name}/old`]: 'old' })
    await nas.sync()
    nas.remove('album')
    await expectNoQuestion(nas)
    expect((await drive.tree())[`album/${name}/old`]).toBe('old')
  },
)

test("the unfinished copy from a move is reported, and does not block a folder's removal", async () => {
  const { drive, nas } = await start(NAS_PATTERNS)
  nas.write({ 'album/.dps-move-1a2b3c4d/part': 'part' })
  expect((await nas.sync()).problems).toMatchObject([{ path: 'album/.dps-move-1a2b3c4d' }])
  expect(await drive.tree()).toEqual(USERS)
  await peer.client.namespace.removePath({ path: `${drive.path}/album`, recursive: true })
  expect(await nas.sync()).toMatchObject({ problems: [], pending: 0 })
  expect(readdirSync(nas.pair.local)).not.toContain('album')
})
