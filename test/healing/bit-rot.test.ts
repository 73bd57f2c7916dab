// @module-tag full
/**
 * When the only copy of a file has rotted, people put their original again. That must not be
 * skipped as unchanged.
 */
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { parseCid } from '../../src/content/index.js'
import { ReadableFiles } from '../../src/healing/copies/readable-files.js'
import { Verifier } from '../../src/healing/index.js'
import { Writes } from '../../src/write/write.js'
import { cli } from '../cli/support.js'
import { damageOnDisk, openStore } from '../store/level-support.js'
import { all } from '../support/chunk-store-suite.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually, PATIENCE_MS, tempDir } from '../support/temp.js'

const run = ({ dataDir }: LocalPeer, ...args: string[]) => cli([...args, '--data-dir', dataDir])
const get = (peer: LocalPeer) => run(peer, 'get', '/f', '-o', join(tempDir(), 'f'))

/** Puts a file with one copy. @returns puts it again */
async function putOn(first: LocalPeer, path = '/f') {
  const original = join(tempDir(), 'f')
  writeFileSync(original, randomBytes(3 * MIB, path.length))
  await eventually(
    'a put would remember the file',
    () => Date.now() > statSync(original).ctimeMs + 3100,
  )
  const put = (peer: LocalPeer) => run(peer, 'put', original, path, '--policy', '1-copies')
  await put(first)
  return put
}

/** Damages the oldest chunk, and starts the node again. A check has noticed the damage. */
async function rotted(first: LocalPeer, name: string): Promise<LocalPeer> {
  await first.node.stop()
  const disk = join(first.dataDir, 'disk')
  const store = await openStore(disk)
  const { digest, sequence } = (
    await all(store.listStored({ from: 0, to: store.nextSequence }))
  ).find(({ kind }) => kind === 'chunk')!
  await store.stop()
  await damageOnDisk(disk, digest, sequence)
  const holder = await startPeer(name, {}, first.dataDir)
  expect((await run(holder, 'verify')).stdout).toContain('1 damaged')
  return holder
}

test('the holder lists a file with bit rot immediately, and a put of the unchanged original repairs it', async () => {
  const first = await startPeer('n0')
  const put = await putOn(first)
  const putSound = await putOn(first, '/sound')
  const holder = await rotted(first, 'n0')
  const isKept = vi.spyOn(Writes.prototype, 'isKept')
  cleanUp(() => isKept.mockRestore())
  await putSound(holder)
  expect(isKept, 'other files are not written again').toHaveLastResolvedWith(true)
  expect.soft((await run(holder, 'repair', 'ls')).stdout).toMatch(/^lost .* \/f\n/)
  expect(await put(holder)).toMatchObject({ code: 0 })
  expect(await get(holder)).toMatchObject({ code: 0 })
  expect((await run(holder, 'repair', 'ls')).stdout).toBe('no files are lost or at risk\n')
})

test('other members learn of bit rot without a daily check, and a put on one of them repairs it', async () => {
  const [other, first] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const put = await putOn(first)
  const holder = await rotted(first, 'n1')
  // It takes two checks, a minute apart. A start makes the first one at once.
  await holder.node.stop()
  const again = await startPeer('n1', {}, holder.dataDir)
  const isListed = async () => /^lost .* /.test((await run(other, 'repair', 'ls')).stdout)
  await eventually('it is listed', isListed, { timeoutMs: 3 * PATIENCE_MS, everyMs: 1000 })
  expect(await put(other)).toMatchObject({ code: 0 })
  expect(await get(again)).toMatchObject({ code: 0 })
})

test('corruption on a node that is not a holder, as in a kept folder, is not data loss', async () => {
  const [other, holder] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  await putOn(holder)
  const { entry } = await other.client.namespace.statPath({ path: '/f' })
  const damaged = vi.spyOn(Verifier.prototype, 'corruptRoots')
  cleanUp(() => damaged.mockRestore())
  damaged.mockResolvedValue([parseCid(entry!.cid)])
  const readable = vi.spyOn(ReadableFiles.prototype, 'has').mockResolvedValue(false)
  cleanUp(() => readable.mockRestore())
  expect(await run(holder, 'repair', 'ls')).toMatchObject({ code: 3 })
  expect(await run(other, 'repair', 'ls')).toMatchObject({ code: 0 })
})
