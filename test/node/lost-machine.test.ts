// @module-tag full
/**
 * What ends when a node is removed, and when it is reported as lost. Whole nodes in this process.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { expect, test } from 'vitest'
import { toDpsError } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { cli } from '../cli/support.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { type Session, sessionOf } from '../support/sessions.js'
import { cleanUp, eventually } from '../support/temp.js'

const password = 'correct horse battery'
const FAST = { 'raft.election_timeout': 500, 'raft.heartbeat': 50 }
/** Only a node that answers other machines has a certificate. */
const WITH_TLS = { ...FAST, 'api.listen': '0.0.0.0:0' }

function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'OK',
    (error) => toDpsError(error).code,
  )
}

function clientOf({ node }: LocalPeer, token: string): ApiClient {
  const client = new ApiClient({ url: node.api.url, token })
  cleanUp(() => client.close())
  return client
}

async function works(peer: LocalPeer, token: string): Promise<boolean> {
  // Waits until the node has applied all changes.
  await peer.client.access.listUsers({})
  return (await codeOf(clientOf(peer, token).access.whoAmI({}))) === 'OK'
}

/** @returns the session, or undefined if the login is refused */
async function logIn({ node, client }: LocalPeer, user: string): Promise<Session | undefined> {
  await client.access.listUsers({})
  const body = JSON.stringify({ user, password })
  const response = await fetch(`${node.api.url}/v1/session`, { method: 'POST', body })
  return response.ok ? sessionOf(response) : undefined
}

async function isLoggedIn({ node }: LocalPeer, session: Session | undefined): Promise<boolean> {
  return (await fetch(`${node.api.url}/v1/session`, { headers: { ...session } })).ok
}

async function tokenOf(peer: LocalPeer, user: string, paths?: string[]) {
  const { url } = peer.node.api
  const headers = {
    ...(await logIn(peer, user)),
    origin: url,
    'content-type': 'application/json',
  }
  const response = await fetch(`${url}/dps.api.v1.AccessService/CreateToken`, {
    method: 'POST',
    headers,
    body: JSON.stringify({ paths }),
  })
  const { token, secret } = (await response.json()) as { token: { id: string }; secret: string }
  return { id: token.id, secret }
}

/** The fingerprint of the authority that has signed the certificate with which the node answers. */
function signerOf({ node }: LocalPeer): Promise<string | undefined> {
  return new Promise((resolve) => {
    const port = Number(new URL(node.api.url).port)
    const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false }, () => {
      const { raw } = socket.getPeerCertificate(true).issuerCertificate
      resolve(createHash('sha256').update(raw).digest('hex'))
      socket.destroy()
    })
    socket.once('error', () => resolve(undefined))
  })
}

function keysOf({ dataDir }: LocalPeer): string[] {
  return readFileSync(join(dataDir, 'history.keys'), 'utf8').trim().split('\n')
}

async function makePublic({ node, client }: LocalPeer, bucket: string): Promise<void> {
  const { id, secret } = await client.s3.createKey({ path: '/' })
  const s3 = new S3Client({ endpoint: node.api.url, id, secret })
  const headers = { 'x-amz-acl': 'public-read' }
  expect((await s3.send('PUT', `/${bucket}`, { headers })).status).toBe(200)
}

function named(credentials: readonly { kind: string; id: string }[]): string[] {
  return credentials.map(({ kind, id }) => `${kind} ${id}`).sort()
}

async function s3KeysOf({ client }: LocalPeer): Promise<string[]> {
  return (await client.s3.listKeys({})).keys.map(({ id }) => id)
}

test("removing a node revokes its owner's access, but other users keep theirs", async () => {
  const [a, w] = (await startPeers(2, FAST)) as [LocalPeer, LocalPeer]
  const usedByW = (await a.client.cluster.listInvitations({})).invitations[0]!
  expect(usedByW).toMatchObject({ createdBy: 'n0', usedBy: ['n1'], usesLeft: 1 })
  await w.client.access.setUser({ name: 'mira', isNew: true, password })
  const ofMira = await tokenOf(w, 'mira')
  const ofOwner = await w.client.access.createToken({ role: 'admin' })
  const link = await w.client.access.createToken({ share: 'view', paths: ['/'] })
  const ofA = await a.client.access.createToken({ role: 'admin' })
  const child = await clientOf(a, ofOwner.secret).access.createToken({ role: 'admin' })
  const [keyOfW, keyOfA] = [
    await w.client.s3.createKey({ path: '/' }),
    await a.client.s3.createKey({ path: '/' }),
  ]
  const [byW, byA] = [await w.client.cluster.invite({}), await a.client.cluster.invite({})]

  const { revoked, kept } = await a.client.cluster.remove({ peer: 'n1' })

  expect(named(revoked)).toEqual(
    [
      `invitation ${byW.id}`,
      `invitation ${usedByW.id}`,
      `link ${link.token!.id}`,
      `s3-key ${keyOfW.id}`,
      `token ${ofOwner.token!.id}`,
      `token ${child.token!.id}`,
    ].sort(),
  )
  expect(named(kept)).toEqual([`token ${ofMira.id}`, 'user mira'])
  const tokens = [ofOwner, child, ofMira, ofA]
  expect(await Promise.all(tokens.map(({ secret }) => works(a, secret)))).toEqual([
    false,
    false,
    true,
    true,
  ])
  expect(await s3KeysOf(a)).toEqual([keyOfA.id])
  expect(await logIn(a, 'mira')).toBeDefined()
  await eventually('it knows of its removal', async () => {
    return (await w.client.cluster.clusterStatus({})).leader === undefined
  })
  expect(await codeOf(w.client.cluster.join({ token: byW.token }))).toBe('PERMISSION_DENIED')

  // With another invitation it is welcome, and this time its owner keeps the access.
  await w.client.cluster.join({ token: byA.token })
  const later = await w.client.access.createToken({ role: 'admin' })
  await a.client.cluster.remove({ peer: 'n1', keepAccess: true })
  expect(await works(a, later.secret)).toBe(true)

  // It turns out that somebody has taken the disk.
  const env = { DPS_NODE: a.node.api.url, DPS_TOKEN: later.secret }
  expect(await cli(['node', 'remove', '--lost', 'n1'], { env })).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('check that you recognize all members (n0)'),
  })
  expect([await works(a, later.secret), await works(a, ofMira.secret)]).toEqual([false, false])
})

test('a lost node is locked out, even by a member that was offline, and a second report changes nothing', async () => {
  const [a, b, w, away] = (await startPeers(4, WITH_TLS)) as [
    LocalPeer,
    LocalPeer,
    LocalPeer,
    LocalPeer,
  ]
  const oldAuthority = await eventually('a certificate', () => signerOf(w))
  const oldKey = await a.client.history.createHistoryKey({})
  await w.client.history.showHistoryKey({})
  await a.client.access.setUser({ name: 'mira', isNew: true, password })
  await w.client.access.setUser({ name: 'friend', isNew: true, role: 'admin', password })
  const stolen = await w.client.access.createToken({ role: 'admin' })
  await a.client.access.listUsers({})
  await clientOf(a, stolen.secret).access.setUser({ name: 'cousin', isNew: true, password })
  const ofFriend = await tokenOf(a, 'friend', ['/'])
  const [throughW, throughA] = [await tokenOf(w, 'mira'), await tokenOf(a, 'mira')]
  const [session, sessionAway] = [await logIn(b, 'mira'), await logIn(away, 'mira')]
  await makePublic(a, 'site')
  await makePublic(w, 'leak')
  const invitation = await a.client.cluster.invite({})
  const url = `${b.node.api.url}/dps.api.v1.NamespaceService/FollowChanges`
  const headers = { ...session, origin: b.node.api.url, 'content-type': 'application/connect+json' }
  const body = Buffer.from('\0\0\0\0\x02{}')
  const running = await fetch(url, { method: 'POST', headers, body })
  await away.node.stop()

  // The call ends its own token.
  const removal = await clientOf(a, stolen.secret).cluster.remove({ peer: 'n2', lost: true })

  expect(removal).toMatchObject({ wasLost: false, hasHistoryKey: true })
  expect(named(removal.revoked)).toContain('user friend')
  expect(named(removal.revoked)).toContain('public-bucket s3://leak')
  expect(named(removal.kept)).toEqual(['public-bucket s3://site', 'user friend'])
  expect((await a.client.s3.listPublic({})).buckets).toMatchObject([{ path: 's3://site' }])
  const tokens = [ofFriend, throughW, throughA]
  expect(await Promise.all(tokens.map(({ secret }) => works(b, secret)))).toEqual([
    false,
    false,
    true,
  ])
  expect([await logIn(a, 'friend'), await isLoggedIn(b, session)]).toEqual([undefined, false])
  expect(await running.text()).toMatch(/"error":.*(unauthenticated|permission_denied)/)
  expect(await logIn(a, 'cousin')).toBeUndefined()
  expect(await s3KeysOf(a)).toEqual([])
  const stranger = await startPeer('stranger', FAST)
  expect(await codeOf(stranger.client.cluster.join({ token: invitation.token }))).toBe(
    'PERMISSION_DENIED',
  )
  const { current, former } = await a.client.cluster.showAuthority({})
  expect(former.map(({ fingerprint }) => fingerprint)).toEqual([oldAuthority])
  expect(removal.authorities!.current!.fingerprint).toBe(current!.fingerprint)
  const newKey = await a.client.history.showHistoryKey({})
  expect(newKey.id).not.toBe(oldKey.id)

  const bootstrap = { 'network.bootstrap': (await a.client.node.id({})).addrs }
  const back = await startPeer('n3', { ...WITH_TLS, ...bootstrap }, away.dataDir)
  for (const peer of [a, b, back]) {
    await eventually(
      'a new certificate',
      async () => (await signerOf(peer)) === current!.fingerprint,
    )
  }
  expect((await back.client.history.showHistoryKey({})).id).toBe(newKey.id)
  expect(await isLoggedIn(back, sessionAway)).toBe(false)
  // The new ones are those of the history and of the authority.
  expect(keysOf(back).filter((key) => !keysOf(w).includes(key)).length).toBeGreaterThanOrEqual(2)

  const [newSession, s3Key] = [await logIn(a, 'mira'), await a.client.s3.createKey({ path: '/' })]
  expect(await b.client.cluster.remove({ peer: 'n2', lost: true })).toMatchObject({
    wasLost: true,
    revoked: [],
  })
  expect([await isLoggedIn(a, newSession), await s3KeysOf(a)]).toEqual([true, [s3Key.id]])
  expect((await a.client.cluster.showAuthority({})).current).toEqual(current)
})

test('the authority can be replaced on its own, and an invitation can be revoked', async () => {
  const [peer, other] = [await startPeer('a', WITH_TLS), await startPeer('b', FAST)]
  const { cluster } = peer.client
  const before = await eventually('a certificate', () => signerOf(peer))
  const { current, former } = await cluster.replaceAuthority({})
  expect(former).toMatchObject([{ fingerprint: before }])
  expect(current!.name).not.toBe(former[0]!.name)
  await eventually('a new certificate', async () => (await signerOf(peer)) === current!.fingerprint)

  const { id, token } = await cluster.invite({})
  expect((await cluster.listInvitations({})).invitations).toMatchObject([{ id, usesLeft: 1 }])
  await cluster.removeInvitation({ id })
  expect((await cluster.listInvitations({})).invitations).toEqual([])
  expect(await codeOf(other.client.cluster.join({ token }))).toBe('PERMISSION_DENIED')
  expect(await codeOf(cluster.removeInvitation({ id }))).toBe('NOT_FOUND')
})
