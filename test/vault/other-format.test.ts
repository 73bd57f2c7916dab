// @module-tag slow
/** Vaults that a program of another format, or of a higher feature level, has written. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL, FORMAT } from '../../src/base/index.js'
import { HistoryKey } from '../../src/signed-history/index.js'
import { Encrypter } from '../../src/vault/format/age.js'
import { keyObject, recipientOf, unwrapKey } from '../../src/vault/format/keys.js'
import { sealBlob } from '../../src/vault/repository/packer.js'
import { UnlockedVault } from '../../src/vault/repository/unlocked-vault.js'
import { startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'
import { exactTree } from '../support/trees.js'
import { Home } from './home.js'

async function addKey({ words, place }: Home, stamp: string): Promise<void> {
  const encrypter = new Encrypter()
  encrypter.addRecipient(await recipientOf(words))
  const wrapped = await encrypter.encrypt(Buffer.concat([Buffer.alloc(32), Buffer.from(stamp)]))
  writeFileSync(join(place.location, keyObject({ wrapped }).name), wrapped)
}

test('a newer snapshot that this version cannot decode is not mistaken for a corrupt one', async () => {
  const home = await Home.with({ a: 'one' })
  const { location } = home.place
  const address = { location, endpoint: '', region: '', ca: '' }
  const init = { address, login: undefined, words: home.words, indexPath: tempDir() }
  const vault = await UnlockedVault.open(init, {})
  await vault.close()
  const newer = JSON.stringify({ level: FEATURE_LEVEL + 1, blocks: ['of another form'] })
  const object = await sealBlob('snapshots', vault.keys[0]!.key, Buffer.from(newer))
  writeFileSync(join(location, object.name), Buffer.concat(object.pieces))

  const before = exactTree(location)
  for (const command of ['prune --force --abandoned', 'take-over v', `snapshots ${location}`]) {
    const { stdout, stderr } = await home.run(`vault ${command}`)
    expect(stdout + stderr, command).toContain('needs a newer dps-node')
  }
  const empty = new Home(await startPeer('empty'), home)
  expect(await empty.run(`vault rebuild ${location}`)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('needs a newer dps-node'),
  })
  expect(exactTree(location)).toEqual(before)
  expect((await home.restore()).tree).toMatchObject({ 'files/a': 'one' })
})

test('a vault in another format is rejected and left unchanged, but one added key does not prevent a restore', async () => {
  const home = await Home.with({ a: 'one' })
  const { location } = home.place
  const newer = JSON.stringify({ format: FORMAT + 1, commit: 'abcdef12' })
  await addKey(home, newer)
  expect((await home.restore()).tree).toMatchObject({ 'files/a': 'one' })
  expect((await home.run('vault take-over v')).stderr).toContain(`has format ${FORMAT + 1}`)
  await home.peer.node.stop()

  const empty = new Home(await startPeer('empty'), home)
  for (const [stamp, message] of [
    [newer, /written by commit abcdef12.*newer version/s],
    ['', /has format 1,.*git checkout bb18ac4f.*vault restore/s],
  ] as const) {
    for (const path of home.objects('keys')) rmSync(path)
    await addKey(home, stamp)
    const before = exactTree(location)
    for (const command of ['snapshots', `restore --to ${tempDir()}`, 'rebuild', 'take-over v']) {
      const { code, stderr } = await empty.run(`vault ${command} ${location}`)
      expect(stderr, command).toMatch(message)
      expect(code).toBe(1)
    }
    expect(exactTree(location)).toEqual(before)
  }
})

test('a downgraded node leaves a vault with a newer snapshot alone', async () => {
  const home = await Home.with({ a: 'one' })
  const { location } = home.place
  const address = { location, endpoint: '', region: '', ca: '' }
  const init = { address, login: undefined, words: home.words, indexPath: tempDir() }
  const vault = await UnlockedVault.open(init, {})
  await vault.close()
  const last = vault.choose({})
  const newer = { ...last, sequence: last.sequence + 1, level: FEATURE_LEVEL + 1 }
  const object = await sealBlob('snapshots', vault.keys[0]!.key, Buffer.from(JSON.stringify(newer)))
  writeFileSync(join(location, object.name), Buffer.concat(object.pieces))

  await home.put({ b: 'two' })
  const before = exactTree(location)
  for (const command of ['run', 'check', 'prune --force', 'take-over v']) {
    const { stdout, stderr } = await home.run(`vault ${command}`)
    expect(stdout + stderr, command).toContain('needs a newer dps-node')
  }
  await home.ok('policy set cold --replicas 1 --cold-after 1s --vault v')
  await home.ok('policy apply /files cold')
  await eventually('the cooling is refused', async () =>
    (await home.run('vault status')).stdout.includes('accept cold files'),
  )
  expect(exactTree(location)).toEqual(before)
})

test('a prune abandons an intact but unreadable object only if its key is missing', async () => {
  const home = await Home.with({ a: 'one' })
  const own = (await unwrapKey(readFileSync(home.objects('keys')[0]!), home.words)) as HistoryKey
  const add = async (folder: 'snapshots' | 'catalogs', key: HistoryKey) => {
    const { name, pieces } = await sealBlob(folder, key, Buffer.from('{"layout":"newer"}'))
    const path = join(home.place.location, name)
    writeFileSync(path, Buffer.concat(pieces))
    return path
  }
  for (const folder of ['snapshots', 'catalogs'] as const) {
    const path = await add(folder, own)
    const { stderr } = await home.run('vault prune --force --abandoned --yes')
    expect(stderr).toMatch(/is intact, but.*latest version/s)
    expect(home.objects(folder)).toContain(path)
    rmSync(path)
  }
  const foreign = await add('catalogs', new HistoryKey(Buffer.alloc(32)))
  expect((await home.run('vault prune')).stderr).toMatch(/only a previous cluster.*--abandoned/s)
  await home.ok('vault prune --abandoned --yes')
  expect(home.objects('catalogs')).not.toContain(foreign)
})
