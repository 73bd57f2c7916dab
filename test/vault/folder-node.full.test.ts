/** A vault in a folder leaves the cluster together with the node that has the folder. */
import { cpSync, rmSync } from 'node:fs'
import { expect, test } from 'vitest'
import { startPeers } from '../support/nodes.js'
import { folderPlace, Home } from './home.js'

const MOVE = 'vault set v --location FOLDER'

async function start() {
  const [owner, other] = (await startPeers(2)).map((peer) => new Home(peer)) as [Home, Home]
  await owner.put({ a: 'only in the vault' })
  await owner.add()
  return { owner, other }
}

async function moveVault(from: Home, to: Home): Promise<void> {
  const { location } = folderPlace()
  cpSync(from.place.location, location, { recursive: true })
  await to.ok(`vault set v --location ${location}`)
}

test('a node whose folder has cold files stays, until the vault has moved', async () => {
  const { owner, other } = await start()
  await owner.cool(1)
  await owner.ok('vault run')
  expect(await owner.json('node what-if n0')).toMatchObject({
    unreadableBytes: 17,
    failuresTolerated: -1,
  })
  expect(await owner.json('node what-if n1')).toMatchObject({ unreadableBytes: 0 })
  await expect(other.peer.client.cluster.remove({ peer: 'n0' })).rejects.toThrow('/files/a')
  for (const [home, command] of [
    [other, 'node remove n0'],
    [other, 'cluster remove n0'],
    [owner, 'cluster leave'],
  ] as const) {
    const { code, stdout, stderr } = await home.run(command)
    expect({ code, stderr }, command).toEqual({ code: 1, stderr: expect.stringContaining(MOVE) })
    expect(stdout + stderr).toContain('/files/a')
  }

  // A refused removal ends only a drain that it has begun.
  await expect.poll(() => other.ok('node ls')).not.toContain('draining')
  expect(await other.ok('node drain n0')).toBe("except for the vault 'v', nothing is left on n0\n")
  expect((await other.run('node remove n0')).code).toBe(1)
  await other.ok('ls /')
  expect(await other.ok('node ls')).toContain('draining')

  await moveVault(owner, other)
  expect(await other.run('node remove n0')).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining(MOVE),
  })
  await owner.peer.node.stop()
  rmSync(owner.place.location, { recursive: true })
  expect(await other.ok('cat /files/a')).toBe('only in the vault')
})

test('a node whose folder has only backups is removed with a warning, and errors lead to the new place', async () => {
  const { owner, other } = await start()
  expect(await other.run('node remove n0')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(MOVE),
  })
  for (const command of ['vault run', 'vault status']) {
    const { stdout, stderr } = await other.run(command)
    expect(stdout + stderr, command).toContain('a folder of n0, which is no longer a member')
  }
  await owner.peer.node.stop()
  await moveVault(owner, other)
  await other.ok('vault run')
})
