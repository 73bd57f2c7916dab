// @module-tag slow
/** Settling a conflict in the drive, and how the computers follow. */
import { beforeAll, expect, test } from 'vitest'
import { parseConflictName } from '../../src/base/index.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { type Drive, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('settling')
})

const FIRST = 'plan (conflict, b, 2026-12-26)'
const SECOND = 'plan (conflicted copy 2026-12-26 143012)'

/** The request that keeps the first of these entries, with their versions of this moment. */
async function keeping(drive: Drive, ...names: string[]) {
  const [kept, ...others] = await Promise.all(names.map((name) => drive.stat(name)))
  return { path: `${drive.path}/plan`, kept: kept!, others }
}

test.each([
  ['the original', { plan: 'a', [FIRST]: 'b' }, ['plan', FIRST], { plan: 'a' }],
  ['a copy', { plan: 'a', [FIRST]: 'b' }, [FIRST, 'plan'], { plan: 'b' }],
  [
    'one of two copies',
    { plan: 'a', [FIRST]: 'b', [SECOND]: 'c' },
    [SECOND, 'plan', FIRST],
    { plan: 'c' },
  ],
  ['a copy without an original', { [FIRST]: 'b' }, [FIRST], { plan: 'b' }],
  ['a file in place of a folder', { 'plan/x': 'a', [FIRST]: 'b' }, [FIRST, 'plan'], { plan: 'b' }],
  [
    'a folder in place of a file',
    { plan: 'a', [`${FIRST}/x`]: 'b' },
    [FIRST, 'plan'],
    { 'plan/x': 'b' },
  ],
  [
    'a folder in place of a folder',
    { 'plan/x': 'a', [`${FIRST}/y`]: 'b' },
    [FIRST, 'plan'],
    { 'plan/y': 'b' },
  ],
])(
  'the computers follow when %s is kept, and when that is undone',
  async (_, tree, names, kept) => {
    const { drive, a, b } = await syncedPair(peer, tree)
    const { change } = await peer.client.namespace.settleConflict(await keeping(drive, ...names))
    await drive.expectEverywhere([a, b], kept)
    const undone = await collect(peer.client.versions.undo({ change }))
    expect(undone.flatMap(({ entries }) => entries).filter(({ error }) => error)).toEqual([])
    await drive.expectEverywhere([a, b], tree)
  },
)

test('the feed lists every removed copy, and the replaced original becomes an earlier version', async () => {
  const { drive } = await syncedPair(peer, { plan: 'a', [FIRST]: 'b', [SECOND]: 'c' })
  const { namespace, sync } = peer.client
  const request = await keeping(drive, FIRST, 'plan', SECOND)
  const { position: since } = await sync.checkFolder({ path: drive.path })
  await namespace.settleConflict(request)
  for await (const { changes } of namespace.followChanges({ since })) {
    if (changes.length === 0) continue
    expect(changes).toMatchObject([
      { kind: 'removed', path: `${drive.path}/${SECOND}` },
      { kind: 'moved', path: request.path },
    ])
    break
  }
  expect(await drive.pastVersions('plan')).toMatchObject([{ cid: request.others[0]!.cid }])
})

test('nothing changes if a version differs from the one seen, or would be lost permanently', async () => {
  const { drive } = await syncedPair(peer, { plan: 'a', [FIRST]: 'b', [`${SECOND}/deep/x`]: 'c' })
  const refuses = async (request: Awaited<ReturnType<typeof keeping>>, code: string) => {
    const before = await drive.tree()
    await expect(peer.client.namespace.settleConflict(request)).rejects.toMatchObject({ code })
    expect(await drive.tree()).toEqual(before)
  }
  for (const changed of ['plan', FIRST, `${SECOND}/deep/x`]) {
    const requests = [
      await keeping(drive, 'plan', FIRST, SECOND),
      await keeping(drive, SECOND, FIRST, 'plan'),
    ]
    await drive.put({ [changed]: 'newer' })
    for (const request of requests) await refuses(request, 'ABORTED')
  }
  await refuses(await keeping(drive, FIRST, SECOND), 'ALREADY_EXISTS')
  await refuses(await keeping(drive, 'plan', 'plan'), 'INVALID_ARGUMENT')
  await refuses(await keeping(drive, `${SECOND}/deep/x`, 'plan', SECOND), 'INVALID_ARGUMENT')
  await peer.client.versions.setUndoWindow({ path: drive.path, windowMs: 0, force: true })
  await refuses(await keeping(drive, 'plan', FIRST), 'FAILED_PRECONDITION')
})

test.each([
  ['a (conflict, my-mac, 2026-12-26, 2).gz', { original: 'a.gz', device: 'my-mac' }],
  ['a.tar (conflicted copy 2026-12-26 143012).gz', { original: 'a.tar.gz' }],
  ['.env (conflicted copy Mira K 2026-12-26 143012)', { original: '.env', user: 'Mira K' }],
  ['war (conflict, history).txt', undefined],
  [' (conflict, a, 2026-12-26)', undefined],
])('the name %j is parsed as %j', (name, read) => {
  expect(parseConflictName(name)).toEqual(read)
})
