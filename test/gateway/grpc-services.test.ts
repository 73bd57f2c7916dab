import { setMaxListeners } from 'node:events'
import { createClient } from '@connectrpc/connect'
import { createGrpcTransport } from '@connectrpc/connect-node'
import { expect, test } from 'vitest'
import { Health, ServerReflection } from '../../src/gateway/api/grpc/codec.js'
import { startApi } from './fakes.js'
import { http2Sessions } from './http2.js'

test('health reflects the state of the node, and needs no token', async () => {
  let isReady = false
  const { url } = await startApi({ node: { ready: () => isReady } })
  const health = createClient(
    Health,
    createGrpcTransport({ baseUrl: url, sessionManager: http2Sessions(url) }),
  )
  expect(await health.check({})).toMatchObject({ status: 2 })
  const stop = new AbortController()
  const changes = health.watch({}, { signal: stop.signal })[Symbol.asyncIterator]()
  expect((await changes.next()).value).toMatchObject({ status: 2 })
  isReady = true
  expect((await changes.next()).value).toMatchObject({ status: 1 })
  stop.abort()
  const known = await health.check({ service: 'dps.api.v1.NodeService' })
  expect(known).toMatchObject({ status: 1 })
  await expect(health.check({ service: 'x' })).rejects.toMatchObject({ code: 5 })
})

test('health: callers without a token can neither send large messages nor starve others', async () => {
  const { url } = await startApi({ node: { ready: () => true } })
  const health = createClient(
    Health,
    createGrpcTransport({ baseUrl: url, sessionManager: http2Sessions(url) }),
  )
  const large = 'x'.repeat(100_000)
  await expect(health.check({ service: large })).rejects.toMatchObject({ code: 8 })
  const stop = new AbortController()
  // Connect adds a listener for each call, and this test keeps 33 calls open on purpose.
  setMaxListeners(0, stop.signal)
  const watch = () => health.watch({}, { signal: stop.signal })[Symbol.asyncIterator]().next()
  const first = await Promise.all(Array.from({ length: 32 }, watch))
  expect(first.every(({ done }) => !done)).toBe(true)
  await expect(watch()).rejects.toMatchObject({ code: 8 })
  stop.abort()
  await expect.poll(() => health.check({})).toMatchObject({ status: 1 })
})

test('reflection describes the requested symbols, and reports unknown ones', async () => {
  const { url } = await startApi()
  const reflection = createClient(
    ServerReflection,
    createGrpcTransport({ baseUrl: url, sessionManager: http2Sessions(url) }),
  )
  const asked = ['dps.api.v1.ListPathResponse', 'dps.api.v1.NodeService.Id', 'x'].map((value) => ({
    messageRequest: { case: 'fileContainingSymbol' as const, value },
  }))
  const answers: (string | undefined)[] = []
  const requests = (async function* () {
    yield* asked
  })()
  for await (const { messageResponse } of reflection.serverReflectionInfo(requests)) {
    answers.push(messageResponse.case)
  }
  const found = 'fileDescriptorResponse'
  expect(answers).toEqual([found, found, 'errorResponse'])
})
