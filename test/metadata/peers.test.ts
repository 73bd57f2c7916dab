import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { ClusterClient, ClusterServer } from '../../src/metadata/index.js'
import type { ProposeTarget } from '../../src/metadata/state-machine/codec.js'
import { silentLog } from '../../src/observability/index.js'
import { nodeIdOf } from '../../src/raft/index.js'
import { bareNodes } from '../network/calls-support.js'
import { startHost } from '../network/host-support.js'
import { cleanUp, PATIENCE_MS } from '../support/temp.js'

interface Seen {
  target: ProposeTarget
  bytes: number
}

async function pair(answer: () => Promise<Uint8Array>, allowed = () => true) {
  const [here, there] = await bareNodes(2)
  const seen: Seen[] = []
  const server = new ClusterServer(
    {
      streams: there!.streams,
      log: silentLog,
      receiver: {
        receiveProposal: (target, proposal) => {
          seen.push({ target, bytes: proposal.byteLength })
          return answer()
        },
      },
    },
    {
      handlers: { probe: async ({ payload }) => ({ payload }) },
      admit: () => {
        if (!allowed()) throw new DpsError('PERMISSION_DENIED', 'not a member')
      },
    },
  )
  const client = new ClusterClient({ streams: here!.streams, log: silentLog })
  for (const part of [server, client]) {
    await part.start()
    cleanUp(() => part.stop())
  }
  const target = { clusterId: 'test', to: nodeIdOf(there!.peerId, 1) }
  return { client, target, seen, peerId: there!.peerId, from: here!.peerId }
}

test('peers: proposals and results of any allowed size arrive unchanged', async () => {
  const outcome = new Uint8Array(300_000).fill(7)
  const { client, target, seen, from } = await pair(async () => outcome)
  for (const bytes of [1, 100_000, 2 ** 20]) {
    const answered = await client.propose(target, new Uint8Array(bytes), { timeoutMs: PATIENCE_MS })
    expect(Buffer.from(answered).equals(outcome)).toBe(true)
    expect(answered.constructor).toBe(Uint8Array)
  }
  expect(seen).toEqual(
    [1, 100_000, 2 ** 20].map((bytes) => ({ target: { ...target, from }, bytes })),
  )
})

test('peers: an error from the leader keeps its code', async () => {
  const { client, target } = await pair(async () => {
    throw new DpsError('RESOURCE_EXHAUSTED', 'too many proposals')
  })
  await expect(
    client.propose(target, new Uint8Array(1), { timeoutMs: PATIENCE_MS }),
  ).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED', message: 'too many proposals' })
})

test('peers: an empty proposal is rejected before it is sent', async () => {
  const { client, target, seen } = await pair(async () => new Uint8Array(1))
  await expect(
    client.propose(target, new Uint8Array(0), { timeoutMs: PATIENCE_MS }),
  ).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  expect(seen).toEqual([])
})

test('peers: calls from a non-member are rejected without being decoded', async () => {
  const { client, target, seen, peerId } = await pair(
    async () => new Uint8Array(1),
    () => false,
  )
  const refused = { code: 'PERMISSION_DENIED' }
  await expect(
    client.propose(target, new Uint8Array(1), { timeoutMs: PATIENCE_MS }),
  ).rejects.toMatchObject(refused)
  await expect(client.calls.call(peerId, 'probe')).rejects.toMatchObject(refused)
  expect(seen).toEqual([])
})

test('peers: other modules can add methods', async () => {
  const { client, peerId } = await pair(async () => new Uint8Array(1))
  const payload = new Uint8Array([1, 2, 3])
  const answer = await client.calls.call(peerId, 'probe', { payload })
  expect(Buffer.from(answer.payload).equals(payload)).toBe(true)
})

test("peers: a member that doesn't serve the protocol yet counts as unreachable", async () => {
  const [here, there] = await Promise.all([startHost(), startHost()])
  await here.host.learn(there.host.peerId, [there.addr])
  const client = new ClusterClient({ streams: here.host, log: silentLog })
  await client.start()
  cleanUp(() => client.stop())
  const target = { clusterId: 'test', to: nodeIdOf(there.host.peerId, 1) }
  await expect(
    client.propose(target, new Uint8Array(1), { timeoutMs: PATIENCE_MS }),
  ).rejects.toMatchObject({ code: 'UNAVAILABLE', message: expect.stringContaining('starting') })
})
