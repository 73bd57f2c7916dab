// @module-tag slow
/** How a node finds out that it was restored, and what Nextcloud's clients see of it. */
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

/** The values by which a client knows the top folder. */
async function identityOf({ node: { api } }: LocalPeer): Promise<string[]> {
  const answer = await fetch(`${api.url}/remote.php/dav/files/owner`, {
    method: 'PROPFIND',
    headers: { authorization: `Basic ${btoa(`x:${api.token}`)}`, depth: '0' },
    body: '<propfind xmlns="DAV:" xmlns:oc="http://owncloud.org/ns"><prop><getetag/><oc:id/><oc:data-fingerprint/></prop></propfind>',
  })
  const text = await answer.text()
  return ['getetag', 'id', 'data-fingerprint'].map(
    (name) => new RegExp(`[<:]${name}\\b[^>]*>([^<]+)`).exec(text)![1]!,
  )
}

async function restart(peer: LocalPeer, meanwhile = () => {}): Promise<LocalPeer> {
  await peer.node.stop()
  meanwhile()
  return startPeer('restored', {}, peer.dataDir)
}

test('each restore of the data directory produces a new fingerprint, tag and id, but a restart does not', async () => {
  let peer = await startPeer('restored')
  const [{ dataDir }, backup] = [peer, tempDir()]
  const seen = await identityOf(peer)
  peer = await restart(peer, () => cpSync(dataDir, backup, { recursive: true }))
  expect(await identityOf(peer)).toEqual(seen)
  for (const _ of ['once', 'again']) {
    peer = await restart(peer, () => {
      rmSync(dataDir, { recursive: true })
      cpSync(backup, dataDir, { recursive: true })
    })
    seen.push(...(await identityOf(peer)))
  }
  expect(new Set(seen).size).toBe(9)
  expect(await identityOf(await restart(peer))).toEqual(seen.slice(-3))
})

test('a backup of the running node is detected if it is restored in place', async () => {
  const peer = await startPeer('restored')
  const before = await identityOf(peer)
  const path = join(peer.dataDir, 'raft', 'stamp')
  const stamp = await eventually('a stamp', () => readFile(path, 'utf8').catch(() => undefined))
  await peer.client.devices.addAppDevice({})
  await eventually('a new stamp', () => readFileSync(path, 'utf8') !== stamp)
  expect(await identityOf(await restart(peer, () => writeFileSync(path, stamp)))).not.toEqual(
    before,
  )
})

test('a restored disk image is detected once by a client with full write access, or reported by an admin', async () => {
  const peer = await startPeer('image')
  const { client } = peer
  await client.namespace.mkdir({ path: '/own' })
  const before = await identityOf(peer)
  const position = (await client.sync.checkFolder({ path: '/own' })).position!
  const check = { path: '/own', seen: { ...position, index: position.index + 20 } }
  const { secret: token } = await client.devices.addAppDevice({ paths: ['/own'] })
  const limited = new ApiClient({ ...peer.node.api, token })
  cleanUp(() => limited.close())
  expect(await limited.sync.checkFolder(check)).toMatchObject({ isInPast: false, sharedIndex: 0 })
  expect(await identityOf(peer)).toEqual(before)

  const { sharedIndex } = await client.sync.checkFolder(check)
  const noticed = await identityOf(peer)
  expect(noticed).not.toEqual(before)
  // The log grows beyond the position in the same epoch, as in a resumed virtual machine.
  for (let count = 0; count < 20; count++) await client.devices.addAppDevice({})
  expect(await client.sync.checkFolder(check)).toMatchObject({ isInPast: false, sharedIndex })
  expect(await identityOf(peer)).toEqual(noticed)

  await client.cluster.markRestored({})
  expect(await identityOf(peer)).not.toEqual(noticed)
  expect(await client.sync.checkFolder({ ...check, seen: position })).toMatchObject({
    isInPast: true,
  })
})

test('a cloned follower changes nothing, and a recovery reports which versions are still valid', async () => {
  const [leader, follower] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  await leader.client.cluster.demote({ peer: 'n1' })
  const before = await identityOf(leader)
  const seen = (await leader.client.sync.checkFolder({ path: '/' })).position!
  await follower.node.stop()
  const dataDir = tempDir()
  cpSync(follower.dataDir, dataDir, { recursive: true })
  const copy = await startPeer('n1', {}, dataDir)
  expect(await eventually('it answers', () => identityOf(copy).catch(() => undefined))).toEqual(
    before,
  )

  await leader.node.stop()
  await copy.client.cluster.recover({ force: true })
  expect(new Set([...before, ...(await identityOf(copy))]).size).toBe(6)
  const sharedWith = async (clusterId: string) =>
    (await copy.client.sync.checkFolder({ path: '/', seen: { ...seen, clusterId } })).sharedIndex
  expect(await sharedWith(seen.clusterId)).toBeGreaterThan(seen.index)
  expect(await sharedWith('another')).toBe(0)
})
