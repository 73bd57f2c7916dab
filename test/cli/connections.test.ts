/** How a command uses its connections to a node, and how it gets through an outage. */
import { once } from 'node:events'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import type { CommandContext } from '../../src/cli/api/context.js'
import { RetryingNode } from '../../src/cli/api/retrying-node.js'
import { ApiClient, trustedWithKey } from '../../src/client/index.js'
import { cleanUp } from '../support/temp.js'

/** Returns the server's address, and a list that receives each of its connections. */
async function listen(server: Server) {
  const sockets: Socket[] = []
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanUp(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, sockets }
}

test('requests share a TLS connection even if the client checks the identity itself', async () => {
  const key = Buffer.alloc(32, 1)
  const tls = trustedWithKey(key.toString('hex'))
  const server = createHttpsServer(
    { ciphers: tls.ciphers, pskCallback: () => key },
    (_, response) => response.end('data'),
  )
  const { address, sockets } = await listen(server)
  await using client = new ApiClient({ url: `https://${address}`, token: 't', tls })
  for (let count = 0; count < 10; count++) {
    for await (const _ of (await client.downloadPath('/file')).body);
    await new Promise(setImmediate)
  }
  expect(sockets).toHaveLength(1)
})

test('a connection that has gone silent is not used for the next call', async () => {
  const { address, sockets } = await listen(createServer())
  await using client = new ApiClient({ url: `http://${address}`, token: 't' })
  for (let count = 0; count < 2; count++) {
    const call = client.sync.applyChanges({}, { timeoutMs: 1 })
    await expect(call).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' })
  }
  await expect.poll(() => sockets.length, { timeout: 10_000 }).toBe(2)
})

test('a call that begins while others wait for a restarted node is retried too', async () => {
  const [stale, fresh] = [{}, {}] as [ApiClient, ApiClient]
  const context = {
    signal: new AbortController().signal,
    explain: (error: unknown) => error,
    noteAsIs: () => {},
    reconnect: async () => fresh,
  }
  const node = new RetryingNode(context as unknown as CommandContext, stale)
  const failing = (error: DpsError) =>
    node.call(async (client) => (client === fresh ? 'done' : Promise.reject(error)))
  const oldToken = new DpsError('UNAUTHENTICATED', 'the token is not valid')
  await expect(failing(oldToken)).rejects.toBe(oldToken)
  const lost = new DpsError('UNAVAILABLE', 'no response', { reason: 'NODE_UNREACHABLE' })
  expect(await Promise.all([failing(lost), failing(oldToken)])).toEqual(['done', 'done'])
})
