// @module-tag full
/** The ignore patterns with which new pairs start. */
import { readdirSync } from 'node:fs'
import { beforeAll, expect, test } from 'vitest'
import { NAS_PATTERNS, releaseFolder } from '../../src/sync/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { Drive, expectNoQuestion } from './computer.js'

const USERS = { 'album/1.jpg': 'photo', 'recycle/@home': 'text', '#notes': 'text', _draft: 'text' }
const SYSTEMS = {
  'album/@eaDir/1.jpg/SYNOPHOTO_THUMB_M.jpg': 'thumbnail',
  'album/._1.jpg': 'attributes',
  '#recycle/old': 'removed',
  '@Recycle/old': 'removed',
  '.zfs/snapshot/daily/old': 'snapshot',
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

test('thumbnails do not keep a removed folder, but follow it into the trash', async () => {
  const { drive, nas } = await start(NAS_PATTERNS)
  await peer.client.namespace.removePath({ path: `${drive.path}/album`, recursive: true })
  expect(await nas.sync()).toMatchObject({ problems: [], pending: 0 })
  expect(readdirSync(nas.pair.local)).not.toContain('album')
  expect(nas.trash()).toContain('album/@eaDir/1.jpg/SYNOPHOTO_THUMB_M.jpg: thumbnail')
})

test('the patterns leave nothing behind when the pair ends', async () => {
  const { nas } = await start(NAS_PATTERNS)
  await releaseFolder(nas.pair)
  expect(readdirSync(nas.pair.local)).not.toContain('.dps-sync')
})
