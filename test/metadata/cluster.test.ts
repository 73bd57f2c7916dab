// @module-tag full
/**
 * Joining and leaving clusters where timing matters. All nodes run in one process, so that a test
 * can intervene.
 */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { PastVersions } from '../../src/drive/namespace/past-versions.js'
import { checkOf } from '../../src/metadata/cluster/member-dir.js'
import { clusterPinOf, listNodes, MetadataClient, statEntry } from '../../src/metadata/index.js'
import { nodeKey } from '../../src/metadata/members/records.js'
import { configurationOf, LevelLogStore } from '../../src/raft/index.js'
import { collect } from '../support/files.js'
import { listedBy } from '../support/problems.js'
import { cleanUp, eventually } from '../support/temp.js'
import { type LocalNode, LocalNodes } from './local-nodes.js'
import { damage } from './machine-support.js'
import { ATTRIBUTES, fileId, place } from './namespace-support.js'

test('cluster: a removed member can join any cluster, even after a restart', async () => {
  const nodes = new LocalNodes()
  const start = (peerId: string) => nodes.start(peerId)
  const [a, b, other] = await Promise.all([start('nodeA'), start('nodeB'), start('other')])
  await nodes.join(b, a)
  await a.cluster.remove(b.peerId)
  await eventually('b knows', () => b.cluster.brief().role === 'removed')
  await nodes.stop(b.peerId)
  const later = await nodes.start(b.peerId, b.root)
  expect(later.cluster.others()).toEqual([])
  await nodes.join(later, other)
})

test("cluster: a status request while switching clusters doesn't restore the old one", async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  let over = false
  const looking = (async () => {
    while (!over) await Promise.all([b.cluster.status(), new Promise(setImmediate)])
  })()
  await nodes.join(b, a)
  expect(b.metadata.status().clusterId).toBe(a.cluster.clusterId)
  await b.cluster.leave()
  expect(b.metadata.status()).toMatchObject({ clusterId: b.cluster.clusterId, nodeId: 'nodeB:1' })
  over = true
  await looking
})

test('cluster: a member that received the full state has the same versions and undo results', async () => {
  const nodes = new LocalNodes({ keepLogBytes: 1_000 })
  const a = await nodes.start('nodeA')
  await a.metadata.execute(mkdir('/made'))
  const move = { from: place('/made'), to: place('/moved'), into: false, by: 'nodeA' }
  await a.metadata.execute({ type: 'rename', ...move })
  const before = statEntry(await a.metadata.read(), place('/'))
  await stopWithCutLog(nodes, a)
  const b = await nodes.start('nodeB')
  await nodes.join(b, await nodes.start(a.peerId, a.root))
  const { metadata } = b
  expect(statEntry(await metadata.read(), place('/'))).toEqual(before)
  const undone = await collect(
    new PastVersions({ files: {} as never, metadata, peerId: 'nodeA' }).undo(),
  )
  expect(undone.flat()).toMatchObject([{ path: '/made', movedTo: '/moved' }])
})

test('cluster: a corrupt state is replaced while the node is running', async () => {
  const nodes = new LocalNodes()
  const start = (peerId: string) => nodes.start(peerId)
  const [a, b, c] = await Promise.all([start('nodeA'), start('nodeB'), start('nodeC')])
  await nodes.join(b, a)
  await nodes.join(c, a)
  await nodes.stop(c.peerId)
  const raft = join(c.root, 'raft')
  await damage(raft, nodeKey(b.peerId))
  const back = await nodes.start(c.peerId, c.root)
  await eventually('it is put aside', () => existsSync(join(raft, 'state.damaged')))
  await back.metadata.execute(mkdir('/after'))
  expect((await listNodes(await back.metadata.read())).length).toBe(3)
  expect(listedBy(back.cluster)).toEqual([])
  // The next start doesn't treat the new state as damaged.
  expect(readdirSync(raft)).not.toContain('state-damaged')
})

/**
 * Stops the first member of a cluster once its log no longer begins at the first entry, and removes
 * its checkpoint, so that it can't rebuild a damaged state by itself.
 */
async function stopWithCutLog(nodes: LocalNodes, { peerId, root }: LocalNode): Promise<void> {
  for (let round = 0; round < 20; round++) {
    const { metadata } = nodes.running.get(peerId) ?? (await nodes.start(peerId, root))
    for (let at = 0; at < 30; at++) await metadata.execute({ type: 'openSession' })
    await nodes.stop(peerId)
    const log = new LevelLogStore({}, { path: join(root, 'raft', 'log') })
    const { snapshot } = await log.open(configurationOf([`${peerId}:1`]))
    await log.close()
    if (snapshot.index > 0)
      return rmSync(join(root, 'raft', 'checkpoint'), { recursive: true, force: true })
  }
  throw new Error('the log was never cut')
}

test('cluster: a founder with a short log repairs its state at the next start, and knows the others', async () => {
  const nodes = new LocalNodes({ keepLogBytes: 1_000 })
  const start = (peerId: string) => nodes.start(peerId)
  const [a, b, c] = await Promise.all([start('nodeA'), start('nodeB'), start('nodeC')])
  await nodes.join(b, a)
  await nodes.join(c, a)
  const raft = join(a.root, 'raft')
  for (let round = 0; round < 2; round++) {
    await stopWithCutLog(nodes, a)
    writeFileSync(join(raft, 'state-damaged'), '')
    const back = await nodes.start(a.peerId, a.root)
    expect(existsSync(join(raft, 'state.damaged'))).toBe(true)
    await back.metadata.execute(mkdir(`/after-${round}`))
    expect((await listNodes(await back.metadata.read())).length).toBe(3)
    await eventually('it is well', () => listedBy(back.cluster).length === 0)
  }
})

test('cluster: a node that is cut off from the others can rejoin or continue alone', async () => {
  const nodes = new LocalNodes({ keepLogBytes: 1_000 })
  const start = (peerId: string) => nodes.start(peerId)
  const [a, b, c] = await Promise.all([start('nodeA'), start('nodeB'), start('nodeC')])
  await nodes.join(b, a)
  await nodes.join(c, a)
  const raft = join(a.root, 'raft')
  /** Damages the state and empties the saved list of members. */
  const lose = async () => {
    await stopWithCutLog(nodes, a)
    const { check: _, ...member } = JSON.parse(readFileSync(join(raft, 'member.json'), 'utf8'))
    const alone = { ...member, members: [] }
    writeFileSync(join(raft, 'member.json'), JSON.stringify({ ...alone, check: checkOf(alone) }))
    writeFileSync(join(raft, 'state-damaged'), '')
    return nodes.start(a.peerId, a.root)
  }
  const lost = await lose()
  await expect(lost.cluster.leave()).rejects.toMatchObject({
    hint: expect.stringContaining('cluster leave --force'),
  })
  const { token } = await b.cluster.invite()
  expect(await lost.cluster.join(token)).toMatchObject({ caughtUp: true, keptAside: '' })
  await lost.metadata.execute(mkdir('/after'))
  await eventually('it is well', () => listedBy(lost.cluster).length === 0)

  const again = await lose()
  await expect(again.cluster.recover({ force: true })).rejects.toMatchObject({
    hint: expect.stringContaining('cluster leave --force'),
  })
  expect(await again.cluster.leave({ force: true })).toMatchObject({ left: true })
  expect((await again.cluster.status()).members).toHaveLength(1)
})

const mkdir = (path: string) =>
  ({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: false }) as const

test('cluster: files that are put while a node joins are not lost', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  const { clusterId } = b.cluster
  let made = 0
  nodes.onCall = async (_, method, when) => {
    if (method === 'join' && when === 'after') await b.metadata.execute(mkdir(`/late-${++made}`))
  }
  const { token } = await a.cluster.invite()
  await expect(b.cluster.join(token)).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    hint: expect.stringContaining('--import-under'),
  })
  expect(b.cluster.clusterId).toBe(clusterId)
  expect(statEntry(await b.metadata.read(), place('/late-1')).kind).toBe('directory')

  await b.cluster.join(token, { importUnder: '/from-b' })
  for (const late of ['late-1', 'late-2']) {
    expect(statEntry(await a.metadata.read(), place(`/from-b/${late}`)).kind).toBe('directory')
  }
})

test('cluster: --import-under also imports files that are put while the node joins', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  nodes.onCall = async (_, method, when) => {
    if (method === 'join' && when === 'after') await b.metadata.execute(mkdir('/late'))
  }
  const { token } = await a.cluster.invite()
  await b.cluster.join(token, { importUnder: '/from-b' })
  expect(statEntry(await a.metadata.read(), place('/from-b/late')).kind).toBe('directory')
})

test('cluster: a joining node brings along the pins from its own cluster', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  const holders = [{ peerId: b.peerId, state: 'confirmed' as const }]
  const pin = { fileId: fileId('x'), sizeBytes: 1, isFolder: false, policy: 'default', name: 'x' }
  await b.metadata.execute({
    type: 'pinContent',
    ...pin,
    written: { holders },
    by: b.peerId,
    copies: 3,
  })
  await nodes.join(b, a)
  await eventually('the pin is in the new cluster', async () => {
    return clusterPinOf(await a.metadata.read(), pin.fileId)?.name === 'x'
  })
})

test('cluster: a member that was removed while offline can rejoin immediately', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  await nodes.join(b, a)
  await a.cluster.demote(b.peerId)
  await nodes.stop(b.peerId)
  await a.cluster.remove(b.peerId)
  const back = await nodes.start(b.peerId, b.root)
  await nodes.join(back, a)
  expect(back.cluster.brief().role).not.toBe('removed')
})

test('cluster: files not yet imported stay on a node that leaves or rejoins', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  const link = { kind: 'symlink', target: 'b' } as const
  const item = { place: place('/link'), attributes: ATTRIBUTES }
  await b.metadata.execute({ type: 'put', items: [{ ...item, content: link }], closes: false })
  // Another link already has the path to which this one would be imported.
  const inTheWay = { ...item, place: place('/here/link'), content: { ...link, target: 'a' } }
  await a.metadata.execute(mkdir('/here'))
  await a.metadata.execute({ type: 'put', items: [inTheWay], closes: false })
  const { token } = await a.cluster.invite()
  const joining = b.cluster.join(token, { importUnder: '/here' })
  await expect(joining).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })

  await a.cluster.remove(b.peerId)
  await nodes.stop(b.peerId)
  const again = await nodes.start(b.peerId, b.root)
  await again.cluster.join((await a.cluster.invite()).token)
  expect(again.cluster.importing).toBe(true)
  await eventually('it votes', () => again.cluster.brief().role === 'voter')
  await again.cluster.leave()
  await eventually('they are back', async () => {
    return statEntry(await again.metadata.read(), place('/here/link')).target === 'b'
  })
  await eventually('all is done', () => !again.cluster.importing)
})

test('cluster: the metrics show the members and whether there is a leader', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  await nodes.join(b, a)
  const text = await eventually('it knows that both are there', async () => {
    const scraped = await b.metrics.text()
    return scraped.includes('dps_cluster_members{role="voter",state="online"} 2') && scraped
  })
  expect(text).toContain('dps_cluster_has_leader 1')
  expect(text).toMatch(/dps_cluster_applied_index \d+/)
  expect(text).toContain('dps_raft_snapshots_installed_total 0')
})

test('cluster: if all members leave at once, the last one stays', async () => {
  const nodes = new LocalNodes()
  const [a, b] = await Promise.all([nodes.start('nodeA'), nodes.start('nodeB')])
  await nodes.join(b, a)
  const leaving = await Promise.allSettled([a.cluster.leave(), b.cluster.leave()])
  const failed = leaving.flatMap((each) => (each.status === 'rejected' ? [each.reason] : []))
  expect(failed).toMatchObject([{ code: 'FAILED_PRECONDITION' }])
  const last = leaving[0]!.status === 'rejected' ? a : b
  const other = last === a ? b : a
  await nodes.join(other, last)
  const { members } = await last.cluster.status()
  expect(members.map(({ state }) => state)).toEqual(['online', 'online'])
})

test('cluster: many nodes join at once while the leader changes', async () => {
  const nodes = new LocalNodes()
  const names = ['nodeA', 'nodeB', 'nodeC', 'nodeD', 'nodeE']
  const [a, b, ...others] = (await Promise.all(names.map((name) => nodes.start(name)))) as [
    LocalNode,
    LocalNode,
    ...LocalNode[],
  ]
  await nodes.join(b, a)
  const joining = Promise.all(others.map((node) => nodes.join(node, a)))
  for (const target of [b, a, b]) {
    // On a busy machine, an attempt may take longer than two election timeouts.
    await eventually('it leads', () => a.cluster.transfer(target.peerId).then(() => true))
  }
  await joining
  await eventually('all five vote and are online', async () => {
    const { members } = await a.cluster.status()
    const ready = members.filter(({ role, state }) => role === 'voter' && state === 'online')
    return ready.length === 5 && members.length === 5
  })
})

test('cluster: a new node can invite immediately, even if founding failed at first', async () => {
  const execute = vi.spyOn(MetadataClient.prototype, 'execute')
  cleanUp(() => execute.mockRestore())
  execute.mockRejectedValueOnce(new DpsError('UNAVAILABLE', 'the disk is slow'))
  const { cluster } = await new LocalNodes().start('p1')
  await expect(cluster.invite()).resolves.toHaveProperty('token')
  expect(execute.mock.calls.map(([{ type }]) => type).slice(0, 2)).toEqual([
    'foundCluster',
    'foundCluster',
  ])
})
