import { createServer } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, MINUTE_MS } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { type CallAttempt, NodeLink } from '../../src/mount/node-link.js'

/** Makes a call whose first attempt is `first`. Resolves with `isRepeated` of the second one. */
function afterFailure(first: (client: ApiClient) => Promise<unknown>, url = 'http://127.0.0.1:1') {
  const link = new NodeLink({ connect: async () => new ApiClient({ url, token: 'token' }) })
  onTestFinished(() => link.stop())
  let attempts = 0
  return link.call(async (client, { isRepeated }) =>
    attempts++ === 0 ? first(client) : isRepeated,
  )
}

test('node link: retries a call when the node stops, regardless of the message', async () => {
  const stopping = new DpsError('UNAVAILABLE', 'back soon', { reason: 'NODE_STOPPING' })
  expect(await afterFailure(() => Promise.reject(stopping))).toBe(true)
})

test('node link: waits for a quorum on the same connection, but not for missing data', async () => {
  const link = new NodeLink({ connect: async () => new ApiClient({ url: 'http://a', token: '' }) })
  onTestFinished(() => link.stop())
  const ofPeer = new DpsError('UNAVAILABLE', 'the node is stopping')
  const work = async (_: unknown, { isRepeated, epoch }: CallAttempt) =>
    isRepeated ? epoch : Promise.reject(ofPeer)
  expect(await link.call(work)).toBe(0)
  await expect(link.call(work, { needsData: true })).rejects.toBe(ofPeer)
})

test('node link: retries a call when the node closes or refuses the connection', async () => {
  const server = createServer((socket) => socket.destroy())
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const url = `http://127.0.0.1:${(server.address() as { port: number }).port}`
  expect(await afterFailure((client) => client.node.id({}), url)).toBe(true)
  expect(await afterFailure((client) => client.downloadPath('/a'), url)).toBe(true)
  await new Promise((resolve) => server.close(resolve))
  expect(await afterFailure((client) => client.node.id({}), url)).toBe(true)
})

test('node link: gives up if every attempt waits a long time for an unreachable node', async () => {
  let attempts = 0
  const now = vi.spyOn(performance, 'now').mockImplementation(() => attempts * MINUTE_MS)
  onTestFinished(() => now.mockRestore())
  const link = new NodeLink({
    connect: async () => new ApiClient({ url: 'http://localhost', token: '' }),
  })
  const call = link.call(async () => {
    if (++attempts < 8) throw new DpsError('UNAVAILABLE', 'away', { reason: 'NODE_UNREACHABLE' })
  })
  await expect(call).rejects.toMatchObject({ reason: 'NODE_NOT_RUNNING' })
})
