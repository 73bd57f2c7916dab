/** The audit log of a cluster of whole nodes. */
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp } from '../support/temp.js'

/** The oldest first. */
async function linesOf({ client }: LocalPeer, filter = {}): Promise<string[]> {
  const { entries } = await client.access.listAudit(filter)
  return entries
    .reverse()
    .map(({ who, nodeName, method, paths, subject }) =>
      [who, nodeName || 'here', method, ...paths, subject].join(' ').trim(),
    )
}

test('every member shows each permission change once, with its user and node, and without secrets', {
  tags: 'slow',
}, async () => {
  const [first, second] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const { access, namespace, s3, cluster, versions } = second.client
  await namespace.mkdir({ path: '/photos' })
  await namespace.symlink({ path: '/photos/a', target: 'b' })
  await access.setUser({ name: 'friend', isNew: true, role: 'admin', password: 'planted-password' })
  const link = await access.createToken({ share: 'view', paths: ['/photos'], newPassword: true })
  const { id } = link.token!
  await access.setLink({ id, password: 'planted-for-link' })
  await access.removeToken({ id })
  const key = await s3.createKey({ path: '/photos', readOnly: true })
  await s3.removeKey({ id: key.id })
  await namespace.setQuota({ path: '/photos', limitBytes: 1024 })
  await versions.setUndoWindow({ path: '/photos', windowMs: 3_600_000 })
  const invitation = await cluster.invite({ ttlMs: 60_000 })
  const admin = await access.createToken({ role: 'admin' })
  const program = new ApiClient({ url: first.node.api.url, token: admin.secret })
  cleanUp(() => program.close())
  await first.client.access.listUsers({})
  await program.access.removeUser({ name: 'friend' })

  const shared = [
    'owner n1 addUser friend: admin, new password',
    `owner n1 createLink /photos ${id}: view, no expiry, with a password`,
    `owner n1 setLink /photos ${id}: new password`,
    `owner n1 removeLink /photos ${id}`,
    `owner n1 createS3Key /photos ${key.id}: reader`,
    `owner n1 removeS3Key ${key.id}`,
    'owner n1 setQuota /photos 1.0 KiB',
    'owner n1 setUndoWindow /photos 1h',
    expect.stringMatching(/^owner n1 createInvitation \w+: for 1m, once$/),
    `owner n1 createToken / ${admin.token!.id}: admin, no expiry`,
    `token ${admin.token!.id} n0 removeUser friend`,
  ]
  const [ofFirst, ofSecond] = [await linesOf(first), await linesOf(second)]
  expect(ofFirst.slice(-shared.length)).toEqual(shared)
  expect(ofSecond.slice(-shared.length)).toEqual(shared)
  expect(ofSecond).toContainEqual(expect.stringMatching(/^node n0 admitNode n1 /))
  expect(ofSecond).toContain('owner here NamespaceService/Mkdir /photos')
  expect(ofFirst.join()).not.toContain('Mkdir')
  // People paste a secret in place of its id.
  await access.removeToken({ id: admin.secret }).catch(() => {})
  await s3.removeKey({ id: key.secret }).catch(() => {})
  await namespace.removePath({ path: `/${link.secret}` }).catch(() => {})
  const all = JSON.stringify(await access.listAudit({}))
  const secrets = [link.secret, admin.secret, key.secret, invitation.token].map((text) =>
    text.slice(-20),
  )
  for (const secret of ['planted', link.password, ...secrets]) expect(all).not.toContain(secret)

  const paged: string[] = []
  for (let beforeUs = 0; ; ) {
    const [entry] = (await access.listAudit({ beforeUs, limit: 1 })).entries
    if (entry === undefined) break
    paged.unshift(entry.method)
    beforeUs = entry.timeUs
  }
  expect(paged).toHaveLength((await linesOf(second)).length)
  expect(await linesOf(first, { path: '/photos' })).toHaveLength(6)
})

test('a purge is one entry, and a caller cannot hide anything by reusing a request id', async () => {
  const peer = await startPeer('a')
  const { url, token } = peer.node.api
  const headers = { authorization: `Bearer ${token}`, 'x-request-id': '0123456789abcdef' }
  const post = (method: string, message: object) =>
    fetch(`${url}/dps.api.v1.${method}`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify(message),
    }).then((answer) => answer.text())
  await post('AccessService/SetUser', { name: 'mira', isNew: true })
  await post('NamespaceService/Mkdir', { path: '/d' })
  for (const name of 'ab') {
    await (await fetch(`${url}/v1/files/d/${name}`, { method: 'PUT', headers, body: name })).text()
  }
  await post('HistoryService/Purge', { path: '/d' })
  const { entries } = await peer.client.access.listAudit({})
  expect(entries.map(({ method, count }) => `${method} ${count}`).reverse()).toEqual([
    'addUser 0',
    'NamespaceService/Mkdir 0',
    'Http/put 0',
    'Http/put 0',
    'purge 1',
  ])
})
