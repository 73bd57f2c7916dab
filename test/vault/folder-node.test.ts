// @module-tag full
/** A vault in a folder leaves the cluster together with the node that has the folder. */
import { cpSync, renameSync, rmSync, truncateSync } from 'node:fs'
import { expect, test } from 'vitest'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { collect } from '../support/files.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { flipByte, folderPlace, Home } from './home.js'

const MOVE = 'vault set v --location FOLDER'

async function start(flags = {}) {
  const [owner, other] = (await startPeers(2, flags)).map((peer) => new Home(peer)) as [Home, Home]
  await owner.put({ a: 'only in the vault' })
  await owner.add()
  return { owner, other }
}

async function moveVault(from: Home, to: Home): Promise<void> {
  const { location } = folderPlace()
  cpSync(from.place.location, location, { recursive: true })
  await to.ok(`vault set v --location ${location}`)
}

test('a node whose folder has cold files cannot be removed until the vault has moved', async () => {
  const { owner, other } = await start()
  await owner.cool(1)
  await owner.ok('vault run')
  expect(await owner.json('node what-if n0')).toMatchObject({
    unreadableBytes: 17,
    failuresTolerated: -1,
  })
  expect(await owner.json('node what-if n1')).toMatchObject({ unreadableBytes: 0 })
  const machines = async () =>
    (await owner.peer.client.monitor.listSafeguards({})).safeguards[0]!.message
  await expect.poll(machines).toContain('exist only in v,')
  await expect(other.peer.client.cluster.remove({ peer: 'n0' })).rejects.toThrow('/files/a')
  for (const [home, command] of [
    [other, 'node remove n0 --yes'],
    [other, 'cluster remove n0'],
    [owner, 'cluster leave'],
  ] as const) {
    const { code, stdout, stderr } = await home.run(command)
    expect({ code, stderr }, command).toEqual({ code: 1, stderr: expect.stringContaining(MOVE) })
    expect(stdout + stderr).toContain('/files/a')
  }

  // A refused removal ends only a drain that it has begun.
  await expect.poll(() => other.ok('node ls')).not.toContain('draining')
  expect(await other.ok('node drain n0 --yes')).toBe("n0 still has the vault 'v'\n")
  expect((await other.run('node remove n0 --yes')).code).toBe(1)
  const [{ wasDraining } = {}] = await collect(
    other.peer.client.durability.drainNode({ node: 'n0' }),
  )
  expect(wasDraining).toBe(true)

  await moveVault(owner, other)
  expect(await other.run('node remove n0 --yes')).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining(MOVE),
  })
  await owner.peer.node.stop()
  rmSync(owner.place.location, { recursive: true })
  expect(await other.ok('cat /files/a')).toBe('only in the vault')
})

test('cold files count as unavailable even if the quorum was lost along with their folder', async () => {
  const { owner, other } = await start()
  await owner.cool(1)
  await other.coldFiles(1)
  await owner.peer.node.stop()
  const said = async (command: string) => (await other.run(command)).stdout
  await expect.poll(() => said('repair ls')).toMatch(/unavailable.*\/files\/a/)
  for (const command of ['vault status', 'status'])
    await expect.poll(() => said(command)).toMatch(/only copy of 1 cold file/)
})

test('a node whose folder has only backups is removed with a warning, and errors point to the new location', async () => {
  const { owner, other } = await start()
  expect(await other.run('node remove n0 --yes')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(MOVE),
  })
  for (const command of ['vault run', 'vault status']) {
    const { stdout, stderr } = await other.run(command)
    expect(stdout + stderr, command).toContain('a folder on n0, which is no longer a member')
  }
  await owner.peer.node.stop()
  await moveVault(owner, other)
  await other.ok('vault run')
})

const VIDEO = randomBytes(MIB, 1)

function copyOf(home: Home): Home {
  const copy = new Home(home.peer)
  cpSync(home.place.location, copy.place.location, { recursive: true })
  return copy
}

test("a vault doesn't move to a copy with a truncated pack, even at the same path on another node", async () => {
  const { owner, other } = await start()
  await owner.cool(1)
  await owner.ok('vault run')
  const copy = copyOf(owner)
  for (const home of [owner, copy]) truncateSync(home.objects('packs')[0]!, 4096)
  for (const [home, command] of [
    [owner, `vault set v --location ${copy.place.location}`],
    [owner, `vault take-over v ${copy.place.location}`],
    [other, `vault set v --location ${owner.place.location}`],
  ] as const)
    expect((await home.run(command)).stderr, command).toContain('is an incomplete or older copy')
})

test("extra packs in a copy don't make up for a missing one", async () => {
  const home = await Home.with({ a: VIDEO })
  await home.cool(1)
  await home.ok('vault run')
  const copy = copyOf(home)
  const [pack] = copy.objects('packs')
  renameSync(pack!, `${pack!.slice(0, -8)}00000000`)
  const { stderr } = await home.run(`vault set v --location ${copy.place.location}`)
  expect(stderr).toContain('is an incomplete or older copy')
})

test("a rebuilt cluster doesn't take over a copy that is missing a pack", async () => {
  const home = await Home.with({ a: VIDEO })
  await home.cool(1)
  await home.ok('vault run')
  await home.peer.node.stop()
  const [whole, partial] = [copyOf(home), copyOf(home)]
  rmSync(partial.objects('packs')[0]!)
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  expect((await next.run(`vault take-over v ${partial.place.location}`)).stderr).toContain(
    'is an incomplete or older copy',
  )
  await next.ok(`vault take-over v ${whole.place.location}`)
})

test('a takeover lists everything that --force would abandon', async () => {
  const home = await Home.with({ a: VIDEO })
  await home.cool(1)
  await home.ok('vault run')
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  for (const command of ['mkdir /later', 'vault run']) await home.ok(command)
  await home.peer.node.stop()
  const partial = copyOf(home)
  truncateSync(partial.objects('packs')[0]!, 4096)
  const { stderr } = await next.run(`vault take-over v ${partial.place.location}`)
  expect(stderr).toMatch(
    /is an incomplete or older copy.*with changes that this cluster doesn't have/,
  )
  expect(stderr).toContain('give up those changes and any cold files')
})

test('the check after a move detects corruption, and a takeover switches back to the original', async () => {
  const home = await Home.with({ a: VIDEO })
  await home.cool(1)
  for (const command of ['vault run', 'gc']) await home.ok(command)
  const copy = copyOf(home)
  flipByte(copy.objects('packs')[0]!, MIB / 2)
  const moved = await home.run(`vault set v --location ${copy.place.location}`)
  expect(moved).toMatchObject({ code: 0, stderr: expect.stringContaining('vault check v --all') })
  expect((await home.run('vault check v --all')).code).toBe(3)
  await home.put({ later: 'only in the copy' }, '/warm')
  await home.run('vault run')

  const back = `vault set v --location ${home.place.location}`
  expect((await home.run(back)).stderr).toContain('take-over')
  await home.ok(`vault take-over v ${home.place.location} --force`)
  for (const command of ['vault check v --all', 'vault run']) await home.run(command)
  await home.ok('repair ls')
  expect((await home.restore()).tree).toMatchObject({
    'files/a': sha256(VIDEO),
    'warm/later': expect.anything(),
  })
})

test('disk retire and reset report the vault, even without a running node', async () => {
  const home = await Home.with({ a: VIDEO })
  await home.cool(1)
  const disks = [tempDir(), tempDir()]
  for (const disk of disks) await home.ok(`disk add ${disk} --capacity 1G`)
  for (const disk of disks) {
    expect(await home.ok(`disk retire ${disk}`)).toContain("still has the vault 'v'")
    expect((await home.run('reset')).stderr).toContain("the cold files in the vault 'v'")
    await home.peer.node.stop()
  }
})

test('a put to a full disk reports that the overflow node is offline', async () => {
  const { other } = await start({ 'store.capacity': 20 * MIB })
  for (const command of ['node remove n0 --yes', 'vault set v --overflow']) await other.ok(command)
  const fill = async () => {
    for (let at = 0; at < 4; at++) await other.peer.client.put(randomBytes(8 * MIB, at), `/${at}`)
  }
  await expect(fill()).rejects.toThrow("the machine with the vault's folder is offline")
})
