// @module-tag full
/** What people are told about a volume that can't be repaired, and what a repair waits for. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { FetchSession } from '../../src/exchange/index.js'
import { cli } from '../cli/support.js'
import { breakVolume } from '../store/level-support.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually } from '../support/temp.js'

const run = ({ dataDir }: LocalPeer, args: string, text = '') =>
  cli([...args.split(' '), '--data-dir', dataDir], { stdin: [Buffer.from(text)] })

const volumeOf = ({ dataDir }: LocalPeer) => join(dataDir, 'disk', 'chunks', '0'.repeat(16))

test('files in a corrupt volume are not reported as lost on any member, and are not given up', async () => {
  const [other, first] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  await run(first, 'put - /one --policy 1-copies', 'one copy')
  await run(first, 'put - /two', 'two copies')
  await first.node.stop()
  breakVolume(volumeOf(first))
  const holder = await startPeer('n1', {}, first.dataDir)
  for (const peer of [holder, other]) {
    await eventually('it is listed', async () =>
      /^unavailable .* \/one\n/.test((await run(peer, 'repair ls')).stdout),
    )
    expect((await run(peer, 'repair ls')).stderr).not.toContain('give-up')
    const { stdout } = await run(peer, 'status')
    expect(stdout).toMatch(/^Some files can't be read: a disk is damaged or not mounted/)
    expect(stdout).not.toContain('are lost')
    expect(await run(peer, 'repair give-up --force')).toMatchObject({ code: 3, stdout: '' })
  }
  expect((await run(other, 'cat /one')).stderr).toContain('a disk on n1 is damaged or not mounted')
})

test("a standalone node doesn't wait for peers during a repair, and reports the real obstacles", async () => {
  const first = await startPeer('n0')
  await run(first, 'put - /small', 'small')
  await run(first, 'put - /large', 'large'.repeat(500_000))
  await first.node.stop()
  breakVolume(volumeOf(first))
  const peer = await startPeer('n0', {}, first.dataDir)
  const { stdout, code } = await eventually('the losses are listed', async () => {
    const status = await run(peer, 'status')
    return status.stdout.includes('is incomplete') && status
  })
  expect(code).toBe(3)
  expect(stdout).not.toMatch(/start the (offline )?(nodes|machines)/)
  const fetch = vi.spyOn(FetchSession.prototype, 'fetch')
  cleanUp(() => fetch.mockRestore())
  expect((await run(peer, 'verify --repair')).stdout).toMatch(/[1-9]\d* damaged, 0 repaired/)
  expect(fetch).not.toHaveBeenCalled()

  await peer.node.stop()
  rmSync(join(peer.dataDir, 'meta', 'ROOTS'))
  writeFileSync(join(peer.dataDir, 'meta', 'DAMAGED'), 'meta is damaged')
  expect((await run(peer, 'gc')).stderr).toMatch(/meta was corrupt.*\nhint: .*verify --repair/)
})
