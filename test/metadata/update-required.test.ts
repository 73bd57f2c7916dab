// @module-tag slow
/** A drive whose feature level is too low for writes. */
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { encodeCommand } from '../../src/metadata/commands/table.js'
import { listNodes } from '../../src/metadata/index.js'
import { encodeEntry } from '../../src/metadata/state-machine/codec.js'
import { readFeatureLevel } from '../../src/metadata/state-machine/feature-level.js'
import { listUnbound } from '../../src/metadata/users/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ProtectedDisks } from '../../src/protected-disks/protected-disks.js'
import { problemsOf } from '../support/problems.js'
import { tempDir } from '../support/temp.js'
import { type LocalNode, LocalNodes } from './local-nodes.js'

const WRITE = { type: 'setUndoWindow', windowMs: 1 } as const
const READ_ONLY = 'the drive is read-only until all of its machines are updated and online'

const levelOf = ({ current }: LocalNode) => readFeatureLevel(current.replica!.machine)

/** Starts a cluster whose members all run a program of the given level. */
async function oldCluster(level: number, names: readonly string[]) {
  const nodes = new LocalNodes()
  for (const name of names) nodes.older.set(name, level)
  const [first, ...others] = await Promise.all(names.map((name) => nodes.start(name)))
  for (const other of others) await nodes.join(other, first!)
  const update = async (name: string, options = {}) => {
    const { root } = nodes.running.get(name)!
    await nodes.stop(name)
    nodes.older.delete(name)
    return nodes.start(name, root, options)
  }
  return { nodes, first: first!, update }
}

test.each([1, 3])('level %i: writes wait until the last member is updated', async (level) => {
  const { nodes, update } = await oldCluster(level, ['a', 'b', 'c'])
  const [a, b] = [await update('a'), await update('b')]
  const refusal = {
    code: 'UNAVAILABLE',
    message: `${READ_ONLY}: c runs an older version of dps-node`,
    hint: 'update and start dps-node on c, and the drive will resume automatically. To continue without it, run: dps-node cluster remove c',
  }
  // At least one of them is not the leader.
  for (const { metadata, cluster } of [a, b]) {
    await expect(metadata.execute(WRITE)).rejects.toMatchObject(refusal)
    expect(readFeatureLevel(await metadata.read())).toBe(level)
    expect(problemsOf(cluster.facts())).toMatchObject([
      { code: 'update-required', hint: refusal.hint },
    ])
  }

  // Another old machine would prolong the wait.
  nodes.older.set('d', level)
  await expect(nodes.join(await nodes.start('d'), a)).rejects.toMatchObject({
    hint: 'update dps-node on the joining node',
  })

  const c = await update('c')
  await expect.poll(() => [a, b, c].map(levelOf)).toEqual(Array(3).fill(FEATURE_LEVEL))
  await c.metadata.execute(WRITE)
  expect(a.cluster.facts()).toEqual([])
})

test.each(['old', 'dead'])(
  'a member that is %s can be removed, and writes resume',
  async (kind) => {
    const { nodes, update } = await oldCluster(1, ['a', 'b', 'c'])
    const [a, b] = [await update('a'), await update('b')]
    if (kind === 'dead') await nodes.stop('c')
    await expect(b.metadata.execute(WRITE)).rejects.toThrow(
      kind === 'dead' ? 'c is not responding' : 'c runs an older version',
    )
    await a.cluster.remove('c')
    await b.metadata.execute(WRITE)
    expect(levelOf(b)).toBe(FEATURE_LEVEL)
  },
)

/** Returns an updated member of a cluster at level 1 that waits for the member c. */
async function waitingMember() {
  const { nodes, update } = await oldCluster(1, ['a', 'b', 'c'])
  await update('b')
  return { nodes, a: await update('a') }
}

test('protecting a disk is refused before anything is changed', async () => {
  const { a } = await waitingMember()
  const [dataDir, folder] = [tempDir(), tempDir()]
  const components = {
    cluster: a.cluster,
    members: { records: await listNodes(await a.metadata.read()) },
    runtime: {},
    log: silentLog,
  }
  const disks = new ProtectedDisks(components as never, { peerId: 'a', dataDir })
  await expect(disks.protect([folder])).rejects.toThrow(`${READ_ONLY}: c runs an older version`)
  expect([readdirSync(dataDir), readdirSync(folder)]).toEqual([[], []])
})

test('an updated machine can join as a spare while the cluster waits', async () => {
  const { nodes, a } = await waitingMember()
  const spare = await nodes.start('d')
  await spare.cluster.join((await a.cluster.invite()).token, { kind: 'part-time' })
  expect(await listNodes(await a.metadata.read())).toContainEqual(
    expect.objectContaining({ peerId: 'd', kind: 'part-time' }),
  )
  expect(levelOf(a)).toBe(1)
})

test('the commands that precede a scheduled seal run while the cluster waits', async () => {
  const { a } = await waitingMember()
  await a.metadata.execute({ type: 'countRunning', ranMs: 1 })
  expect(await a.metadata.execute({ type: 'releaseBlocks', heights: [1] })).toEqual({ left: 0 })
  expect(levelOf(a)).toBe(1)
})

test('a protected disk that is unplugged does not keep its machine waiting', async () => {
  const { nodes, first, update } = await oldCluster(3, ['host', 'x', 'y'])
  for (const { peerId, incarnation } of await listNodes(await first.metadata.read())) {
    if (peerId === 'host') continue
    const disk = { machine: 'host', diskPath: `/mnt/${peerId}` }
    await first.metadata.execute({ type: 'setNodeMachine', peerId, incarnation, ...disk })
  }
  await update('x')
  const host = await update('host')
  await nodes.stop('y')
  await host.metadata.execute(WRITE)
  expect(levelOf(host)).toBe(FEATURE_LEVEL)
})

test('a single machine binds its permissions to their folders before its first write', async () => {
  const { first, update } = await oldCluster(1, ['a'])
  const user = { type: 'setUser', name: 'kid', isNew: true, role: 'writer', paths: ['/'] } as const
  const proposal = { ...encodeCommand(user), version: 1, session: 0, seq: 0, lowest: 0 }
  await first.metadata.read()
  await first.current.replica!.runner.propose(encodeEntry(Date.now(), proposal))
  expect(await listUnbound(await first.metadata.read())).toHaveLength(1)

  const { metadata } = await update('a', { offline: true })
  await metadata.execute(WRITE)
  const view = await metadata.read()
  expect([readFeatureLevel(view), await listUnbound(view)]).toEqual([FEATURE_LEVEL, []])
})
