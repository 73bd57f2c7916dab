import { expect, test } from 'vitest'
import { MIB, randomBytes } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually } from '../support/temp.js'
import { folderPlace, Home } from './home.js'

const LARGE = randomBytes(3 * MIB, 1)

async function expectRestored(home: Home, tree: Record<string, string>): Promise<void> {
  await home.ok('vault run')
  const restored = await home.restore()
  expect(restored.code, restored.stdout).toBe(0)
  expect(restored.tree).toEqual(tree)
}

/**
 * Returns the command that the alert about a nested vault offers, or undefined without that alert.
 */
async function offeredCommand(home: Home): Promise<string | undefined> {
  return /vault set v( --except [\w:/]+)+/.exec((await home.run('status')).stdout)?.[0]
}

test('an excluded folder is not uploaded, is not reported as damage, and is listed wherever the backup is described', async () => {
  const home = await Home.with(
    { a: 'one', 'skip/large': LARGE },
    { flags: '--except /files/skip/' },
  )
  expect(home.storedBytes()).toBeLessThan(MIB)
  for (const command of ['vault check --all', 'vault prune --all']) await home.ok(command)
  for (const command of ['vault run', 'vault ls', 'vault status', 'status'])
    expect(await home.ok(command), command).toContain('except for /files/skip')
  expect(await home.ok(`vault snapshots ${home.place.location}`)).toContain(
    'except for /files/skip',
  )
  const listed = { excludedPaths: ['/files/skip'] }
  expect(await home.json('vault status')).toMatchObject({ ...listed, problems: [] })
  const { snapshots } = await home.peer.client.vaults.listVaultSnapshots({ name: 'v' })
  expect(snapshots[0]).toMatchObject({ ...listed, missing: 0 })
  const restored = await home.restore()
  expect(restored).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('excludes /files/skip'),
  })
  expect(restored.tree).toEqual({ 'files/a': 'one' })
  expect((await home.restore('/files/skip/large')).stderr).toContain('because it excludes')

  await home.peer.node.stop()
  const next = new Home(await startPeer('next'), home)
  const { stdout, stderr } = await next.run(`vault rebuild ${home.place.location}`)
  expect(stdout).not.toContain('restored all files')
  await next.ok(`${/repair give-up \S+/.exec(stderr)![0]} --force`)
  await next.ok('vault take-over v')
  expect(await next.json('vault status')).toMatchObject(listed)
  await next.ok('repair ls')
  await next.ok('vault take-over v --no-except')
  expect(await next.json('vault status')).toMatchObject({ excludedPaths: [] })
})

test('incremental backups follow changed exclusions, and folders that move across them', async () => {
  const files = { 'kept/a': 'a', 'top/skip/b': 'b', 'top/skip/out/c': 'c', 'other/d': 'd' }
  const home = await Home.with(files, { flags: '--except /files/top/skip --except /files/other' })
  await home.ok('mv /files/top/skip/out /files/out')
  await home.ok('mv /files/kept /files/top/skip/kept')
  await home.put({ large: LARGE }, '/files/other')
  await expectRestored(home, { 'files/out/c': 'c', 'files/top/': '' })
  expect(home.storedBytes()).toBeLessThan(LARGE.length)
  await home.ok('rm /files/other/large')

  // An exclusion stays with its folder, and not with the folder's former path.
  await home.ok('mv /files/top /files/new')
  await home.put({ 'skip/e': 'e' }, '/files/top')
  await expectRestored(home, { 'files/out/c': 'c', 'files/new/': '', 'files/top/skip/e': 'e' })
  await home.ok('rm -r /files/top')

  // No entry of the folders that become covered changes.
  const renamed = { 'files/out/c': 'c', 'files/new/skip/b': 'b', 'files/new/skip/kept/a': 'a' }
  await home.ok('vault set v --no-except')
  await expectRestored(home, { ...renamed, 'files/other/d': 'd' })

  // A prune must keep what any snapshot covers, whatever the settings are now.
  const { newestSnapshot } = await home.json('vault status')
  await home.ok('vault set v --except /files/other --except /files/new')
  await expectRestored(home, { 'files/out/c': 'c' })
  await home.ok('vault prune --all')
  const earlier = await home.restore(`--snapshot ${newestSnapshot}`)
  expect(earlier.tree).toEqual({ ...renamed, 'files/other/d': 'd' })
  await home.ok('vault check')
})

test("vaults with exclusions don't keep starting each other's backups", async () => {
  const home = await Home.with({ a: 'one', 'skip/b': 'two' }, { flags: '--except /files/skip' })
  await home.ok(`vault add w ${folderPlace().location} --except /files/skip`)
  await home.ok('vault run w')
  const { client } = home.peer
  const { height, time } = (await client.history.seal({})).block!
  for (const name of ['v', 'w']) {
    await eventually('a backup', async () => {
      const { snapshots } = await client.vaults.listVaultSnapshots({ name })
      return snapshots.some(({ timeMs }) => timeMs >= Date.parse(time))
    })
  }
  // A block from each of the two backups would have made the other one due again.
  expect((await client.history.seal({})).block!.height).toBeLessThan(height + 3)
})

test('a second --except keeps the first, unless it follows --no-except', async () => {
  const files = { kept: 'k', 'a/1': 'a', 'b/2': 'b', 'c/3': 'c' }
  const home = await Home.with(files, { flags: '--except /files/a' })
  await home.ok('vault set v --except /files/b')
  await home.ok('vault take-over v --except /files/c')
  await expectRestored(home, { 'files/kept': 'k' })
  await home.ok('vault set v --no-except --except /files/b --except /files/c')
  await expectRestored(home, { 'files/kept': 'k', 'files/a/1': 'a' })
})

test('exclusions that are mistyped, contradict --path, or would hide cold files are rejected', async () => {
  const home = await Home.with({ a: 'one', 'sub/b': 'two' })
  await home.ok('mkdir /other')
  const expectRefused = async (command: string, message: string) => {
    const { code, stderr } = await home.run(command)
    expect(stderr, command).toContain(message)
    expect(code).not.toBe(0)
  }
  await expectRefused('vault set v --except /typo', '/typo')
  await expectRefused('vault set v --except /files/a', 'is not a folder')
  await expectRefused('vault set v --except /', "can't both back up")
  await expectRefused('vault set v --path /files/sub --except /files', "can't both back up")
  await expectRefused('vault set v --path /files --except /other', "doesn't need to be excluded")

  const cold = "can't both take cold files and exclude folders"
  await home.ok('vault set v --except /other')
  await expectRefused('vault set v --overflow', cold)
  await expectRefused('policy set cold --replicas 1 --cold-after 1s --vault v', cold)
  await home.ok('vault set v --no-except')
  await home.cool(2)
  await expectRefused('vault set v --except /files/sub', cold)
  await expectRefused('vault take-over v --except /files/sub', cold)
  expect(home.objects('keys')).toHaveLength(1)

  // A second vault that excludes folders doesn't count as a backup of the cold files.
  await home.ok(`vault add w ${folderPlace().location} --except /files/sub`)
  await home.ok('vault run w')
  expect(await home.json('vault status v')).toMatchObject({ coldBackup: null })
})

test("two friends who host each other's vault get an alert, and its command stops the growth", async () => {
  const peers = { anna: await startPeer('anna'), bob: await startPeer('bob') }
  const friends: Home[] = []
  for (const [guest, host] of [
    ['anna', 'bob'],
    ['bob', 'anna'],
  ] as const) {
    await new Home(peers[host]).ok(`mkdir /${guest}`)
    const { id, secret, endpoint } = await peers[host].client.s3.createKey({ path: `/${guest}` })
    const env = { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_ENDPOINT_URL: endpoint }
    friends.push(new Home(peers[guest], { place: { location: `s3://${guest}`, env } }))
  }
  const [anna, bob] = friends as [Home, Home]
  for (const [at, friend] of friends.entries()) await friend.put({ own: randomBytes(3 * MIB, at) })
  // Anna follows the recipe, and Bob forgets to.
  await anna.add('--except /bob')
  await bob.add()
  expect(await offeredCommand(anna)).toBeUndefined()
  expect(await offeredCommand(bob)).toBe('vault set v --except /anna')
  expect((await bob.restore('/anna/latest')).code, 'nothing is excluded by itself').toBe(0)
  await bob.ok((await offeredCommand(bob))!)
  await bob.ok('vault status')

  const sizes = () =>
    Promise.all(friends.map(async (each) => Number((await each.json('vault status')).storedBytes)))
  const before = await sizes()
  await anna.put({ more: randomBytes(3 * MIB, 2) })
  for (let round = 0; round < 2; round++) for (const friend of friends) await friend.ok('vault run')
  const [ofAnna, ofBob] = (await sizes()).map((size, at) => size - before[at]!)
  expect(ofAnna).toBeLessThan(5 * MIB)
  expect(ofBob).toBeLessThan(2 * MIB)
})

test('the nested vault alert persists across other backups, follows a move, covers buckets, and clears with the folder', async () => {
  const pointer = 'f'.repeat(64)
  const lookalikes = { 'app/latest/keys': 'other', 'db/latest/catalogs': pointer, 'skip/a': 'a' }
  const home = await Home.with(lookalikes, { flags: '--except /files/skip' })
  const expectOffered = async (paths: string[]) => {
    await home.ok('vault run')
    const flags = ['/files/skip', ...paths].map((path) => ` --except ${path}`).join('')
    expect(await offeredCommand(home)).toBe(paths.length > 0 ? `vault set v${flags}` : undefined)
  }
  await expectOffered([])
  await home.put({ 'old/copy/latest/keys': pointer })
  await expectOffered(['/files/old/copy'])
  await home.ok('mv /files/old /files/new')
  await expectOffered(['/files/new/copy'])
  const s3 = new S3Client(await home.peer.client.s3.createKey({}))
  await s3.send('PUT', '/guests')
  await s3.send('PUT', '/guests/home/latest/keys', { body: pointer })
  await expectOffered(['/files/new/copy', 's3://guests'])
  await home.ok('rm -r /files/new')
  await expectOffered(['s3://guests'])

  // The offered command works even if an earlier exclusion no longer exists.
  await home.ok('rm -r /files/skip')
  await home.ok((await offeredCommand(home))!)
  await expectRestored(home, {
    'files/app/latest/keys': 'other',
    'files/db/latest/catalogs': pointer,
  })
  await home.ok('vault status')
})
