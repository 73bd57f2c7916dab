// @module-tag slow
/** The leader finishes the removal of a lost node, whatever fails meanwhile. */
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { readNode } from '../../src/metadata/index.js'
import { listTokens } from '../../src/metadata/users/index.js'
import { eventually } from '../support/temp.js'
import { type LocalNode, LocalNodes } from './local-nodes.js'

const LOST = { revocation: 'everything' } as const

async function clusterOf(...names: string[]) {
  const nodes = new LocalNodes()
  const all: LocalNode[] = []
  for (const name of names) all.push(await nodes.start(name))
  const { token } = await all[0]!.cluster.invite({ uses: names.length })
  for (const node of all.slice(1)) await node.cluster.join(token)
  await eventually('the voters', async () => {
    const { members } = await all[0]!.cluster.status()
    return members.filter(({ role }) => role === 'voter').length === Math.min(3, names.length)
  })
  return { nodes, all: all as [LocalNode, LocalNode, LocalNode, LocalNode] }
}

function issueToken({ metadata }: LocalNode) {
  const token = { id: 'abcdefgh', secretHash: new Uint8Array(32), user: '', label: '', parent: '' }
  return metadata.execute({
    type: 'createToken',
    ...token,
    role: 'admin',
    paths: ['/'],
    ttlMs: 0,
  })
}

async function tokensOn({ metadata }: LocalNode) {
  return listTokens(await metadata.read())
}

test("another leader finishes a revocation, and until then the node's invitations admit nobody", async () => {
  const { nodes, all } = await clusterOf('a', 'b', 'c', 'w')
  const [a, b, c, w] = all
  await issueToken(w)
  const { token } = await w.cluster.invite()
  let isStuck = true
  let attempts = 0
  for (const { metadata } of [a, b, c]) {
    const execute = metadata.execute.bind(metadata)
    metadata.execute = (command, options) => {
      if (command.type !== 'endInvitations' || !isStuck) return execute(command, options)
      attempts++
      return Promise.reject(new DpsError('UNAVAILABLE', 'stuck'))
    }
  }
  const caller = new AbortController()
  const removal = a.cluster.remove('w', { ...LOST, signal: caller.signal }).catch(() => 'aborted')
  await eventually('an attempt', () => attempts > 0)
  const accomplice = await nodes.start('x')
  await expect(accomplice.cluster.join(token)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
  caller.abort()
  expect(await removal).toBe('aborted')
  const { leader } = await a.cluster.status()
  await nodes.stop(leader!)
  isStuck = false

  const left = [a, b].find(({ peerId }) => peerId !== leader)!
  await eventually('the end', async () => !readNode(await left.metadata.read(), 'w')!.revocation)
  expect(await tokensOn(left)).toEqual([])
})

test('in a cluster of two, the surviving node recovers and then locks out the lost one permanently', async () => {
  const { nodes, all } = await clusterOf('a', 'w')
  const [a, w] = all
  await issueToken(w)
  await tokensOn(a)
  await nodes.stop('w')
  await eventually('no leader', () => a.cluster.brief().leader === undefined)
  const impatient = { ...LOST, timeoutMs: 50 }
  await expect(a.cluster.remove('w', impatient)).rejects.toMatchObject({
    hint: expect.stringContaining('dps-node recover'),
  })

  await a.cluster.recover({ force: true })
  expect(await tokensOn(a)).toHaveLength(1)
  await a.cluster.remove('w', LOST)

  expect(await tokensOn(a)).toEqual([])
  const thief = await nodes.start('w')
  const { token } = await a.cluster.invite()
  await expect(thief.cluster.join(token)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
})

test('a node that has left can rejoin immediately, even if the revocation takes a moment', async () => {
  const { all } = await clusterOf('a', 'w')
  const [a, w] = all
  const { token } = await a.cluster.invite()
  const [execute, read] = [a.metadata.execute.bind(a.metadata), a.metadata.read.bind(a.metadata)]
  let onJoin = () => {}
  const joining = new Promise<void>((resolve) => {
    onJoin = resolve
  })
  a.metadata.execute = async (command, options) => {
    if (command.type === 'finishRevocation') await joining
    return execute(command, options)
  }
  await w.cluster.leave()
  a.metadata.read = (options) => read(options).finally(() => options?.stale || setImmediate(onJoin))
  await expect(w.cluster.join(token)).resolves.toMatchObject({ caughtUp: true })
})

test('a lost node gets no key from a member that still considers it a member', async () => {
  const { all } = await clusterOf('a', 'w')
  const [a] = all
  const ask = () => a.cluster.server.admit({ peer: 'w', method: 'historyKey' })
  expect(ask).not.toThrow()
  const { incarnation } = readNode(await a.metadata.read(), 'w')!
  // The removal from the configuration needs another round of messages.
  await a.metadata.execute({ type: 'retireNode', peerId: 'w', incarnation, ...LOST })
  expect(ask).toThrow()
  const stay = { type: 'setWantedRole', peerId: 'w', incarnation, wantedRole: 'voter' } as const
  await expect(a.metadata.execute(stay)).rejects.toThrow()
})
