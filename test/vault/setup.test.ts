/** An admin sets up a vault through the API, as the web app does. */
import { mkdirSync, mkdtempSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { newWords, recipientOfNew } from '../../src/vault/format/words.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { folderPlace, Home } from './home.js'
import { Provider } from './provider.js'

async function adminOf({ node, client }: LocalPeer): Promise<ApiClient> {
  const { secret } = await client.access.createToken({ role: 'admin' })
  const admin = new ApiClient({ ...node.api, token: secret })
  cleanUp(() => admin.close())
  return admin
}

async function backupOf({ monitor }: ApiClient) {
  return (await monitor.listSafeguards({})).safeguards.find(({ id }) => id === 'backup')!
}

test('vault: invalid input changes nothing, and a caller that disconnects loses nothing', {
  tags: 'slow',
}, async () => {
  const provider = await Provider.start()
  const { location, env } = provider.place
  const home = new Home(await startPeer('home'), { place: provider.place, words: newWords() })
  await home.put({ 'a.txt': 'a' })
  const admin = await adminOf(home.peer)
  const { vaults } = admin
  const login = { accessKeyId: env.AWS_ACCESS_KEY_ID!, secretAccessKey: env.AWS_SECRET_ACCESS_KEY! }
  const options = { location, endpoint: env.AWS_ENDPOINT_URL!, login }
  const request = { name: 'v', recipient: await recipientOfNew(home.words), options }
  const used = tempDir()
  writeFileSync(join(used, 'notes.txt'), '')
  mkdirSync(join(used, 'sub', 'mine'), { recursive: true })
  const link = join(used, 'link')
  symlinkSync(mkdtempSync(join(tempDir(), 'empty')), link)
  for (const [wrong, why] of [
    [{ login: { ...login, secretAccessKey: 'planted' } }, 'denied access'],
    [{}, "there is no bucket 'friends'"],
    [{ location: used }, 'already contains other files'],
    [{ location: `${link}/../sub` }, 'already contains other files'],
    [{ location: join(used, 'notes.txt', 'vault') }, "can't be used"],
    [{ location: join(used, 'usb', 'vault') }, 'was not found'],
    [{ isOverflow: true }, 'only the owner'],
    [{ lockMs: 1000 }, 'only the owner'],
  ] as const) {
    const adding = vaults.addVault({
      ...request,
      options: { ...options, ...wrong },
      needsBucket: true,
    })
    await expect(adding).rejects.toThrow(why)
  }
  expect(readdirSync(used).sort()).toEqual(['link', 'notes.txt', 'sub'])
  expect(readdirSync(join(used, 'sub'))).toEqual(['mine'])
  expect(provider.passed.filter(({ method }) => method === 'PUT')).toEqual([])
  expect(await backupOf(admin)).toMatchObject({ state: 'missing' })

  // The tab closes when the store gets the key. Snapshots wait.
  const tab = new AbortController()
  provider.answer = ({ method, name }) => {
    if (method === 'PUT' && /^keys\/(?!trial)/.test(name)) tab.abort()
    return method === 'PUT' && name.startsWith('snapshots/') && [403, '']
  }
  await expect(vaults.addVault(request, { signal: tab.signal })).rejects.toThrow()
  await eventually('it is added', async () => (await vaults.listVaults({})).vaults.length > 0)
  await vaults.addVault(request)
  expect(await backupOf(admin)).toMatchObject({ state: 'weak' })
  const other = { ...request, name: 'w', recipient: await recipientOfNew(newWords()) }
  await expect(vaults.addVault({ ...other, dryRun: true })).rejects.toThrow('a vault at s3://')
  await expect(vaults.addVault({ ...other, name: 'v' })).rejects.toThrow(
    "the vault 'v' already exists",
  )

  provider.behave()
  await home.ok('vault run')
  expect(await backupOf(admin)).toMatchObject({ state: 'done' })
  expect(JSON.stringify((await home.restore()).tree)).toContain('a.txt')
  expect(JSON.stringify(await vaults.listVaults({}))).not.toContain(login.secretAccessKey)
  await vaults.setVault({ name: 'v', options: { login } })
  for (const change of [
    { endpoint: 'http://127.0.0.1:2' },
    { isOverflow: true },
    { lockMs: 0 },
    { paths: ['/files'] },
    { limitBytesPerSecond: 1024 },
  ])
    await expect(vaults.setVault({ name: 'v', options: change })).rejects.toThrow('only the owner')
  const cold = { name: 'cold', needed: 1, shards: 1, cold: { vault: 'v', afterMs: 1000 } }
  await expect(admin.durability.setPolicy(cold)).rejects.toThrow('only the owner')

  await home.ok('vault set v --overflow')
  expect(await backupOf(admin)).toMatchObject({ state: 'missing' })
  await home.ok('vault set v --no-overflow --path /files')
  expect((await backupOf(admin)).message).toContain('only some folders')
})

test("vault: each member lists the snapshots, and knows that the folder is on the writer's disk", {
  tags: 'slow',
}, async () => {
  const [writer, other] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const home = new Home(writer, { place: folderPlace() })
  await home.add()
  await home.put({ 'a.txt': 'a' })
  await home.ok('vault run')
  const [vault] = (await other.client.vaults.listVaults({})).vaults
  const { snapshots } = await other.client.vaults.listVaultSnapshots({ name: 'v' })
  expect(snapshots).toHaveLength(vault!.snapshots)
  expect(snapshots[0]).toMatchObject({ id: vault!.newestId, missing: 0, paths: ['/'] })
  expect(snapshots.length).toBeGreaterThan(1)
  const { state, message } = await backupOf(other.client)
  expect([state, message]).toEqual(['weak', expect.stringContaining('the same disk as your files')])
})
