/**
 * Clients of other languages get integers, enums and wrappers. The node's handlers get numbers and
 * strings.
 */
import { Code, createClient, type Transport } from '@connectrpc/connect'
import { createConnectTransport } from '@connectrpc/connect-node'
import { describe, expect, test, vi } from 'vitest'
import { ClusterService, DurabilityService, EditService } from '../../src/api-protocol/index.js'
import type { ClusterControl, ScrubControl } from '../../src/gateway/index.js'
import { NodeKind } from '../../src/wire/api/dps/api/v1/cluster_pb.js'
import { ScrubState } from '../../src/wire/api/dps/api/v1/durability_pb.js'
import { startApi, TOKEN } from './fakes.js'

const headers = { authorization: `Bearer ${TOKEN}` }
const LARGEST = Number.MAX_SAFE_INTEGER

/** With everything that an integer can't be. */
const SCRUB: ReturnType<ScrubControl['status']> = {
  state: 'paused',
  periodMs: Number.POSITIVE_INFINITY,
  startedMs: 1_800_000_000_000.6,
  done: 0.25,
  checked: Number.NaN,
  damaged: -0.7,
  lastEndedMs: undefined,
  damagedDisks: [],
}

async function start() {
  const joined = { clusterId: 'c', caughtUp: true, imported: 2 ** 40, keptAside: '' }
  const join = vi.fn<ClusterControl['join']>(async () => joined)
  const api = await startApi({ cluster: { join }, scrubber: { status: () => SCRUB } })
  const post = async (method: string, request: object) => {
    const answer = await fetch(`${api.url}/dps.api.v1.${method}`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify(request),
    })
    return await answer.json()
  }
  return { ...api, join, post }
}

describe.each([
  ['protobuf', true],
  ['JSON', false],
])('a Connect client with %s', (_, useBinaryFormat) => {
  const transportTo = (baseUrl: string): Transport =>
    createConnectTransport({ baseUrl, httpVersion: '1.1', useBinaryFormat })

  test('sends and receives integers and enums', async () => {
    const { url, join } = await start()
    const request = { kind: NodeKind.PART_TIME, capacityBytes: BigInt(LARGEST) }
    const answer = await createClient(ClusterService, transportTo(url)).join(request, { headers })
    expect(join.mock.calls[0]![1]).toMatchObject({ kind: 'part-time', capacityBytes: LARGEST })
    expect(answer.imported).toBe(2n ** 40n)
  })

  test("receives rounded numbers in the method's wrapper", async () => {
    const client = createClient(DurabilityService, transportTo((await start()).url))
    const { status } = await client.scrubStatus({}, { headers })
    expect(status).toEqual({
      $typeName: 'dps.api.v1.ScrubStatus',
      state: ScrubState.PAUSED,
      skippedDisks: [],
      damagedDisks: [],
      periodMs: BigInt(LARGEST),
      startedMs: 1_800_000_000_001n,
      done: 0.25,
      checked: 0n,
      damaged: 0n,
    })
  })

  test('is told which field has a value that the node rejects', async () => {
    const { url, join } = await start()
    const cluster = createClient(ClusterService, transportTo(url))
    const edit = createClient(EditService, transportTo(url))
    const tooLarge = 2n ** 53n
    const calls = {
      'capacity_bytes: 9007199254740992': () =>
        cluster.join({ capacityBytes: tooLarge }, { headers }),
      'kind: 9': () => cluster.join({ kind: 9 as never }, { headers }),
      'kind: -1': () => cluster.join({ kind: -1 as never }, { headers }),
      'offset: ': () => edit.writeFile({ ranges: [{}, { offset: tooLarge }] }, { headers }),
      'start: ': () => edit.testLock({ lock: { start: tooLarge } }, { headers }),
    }
    for (const [named, call] of Object.entries(calls)) {
      await expect(call()).rejects.toMatchObject({
        code: Code.InvalidArgument,
        rawMessage: expect.stringContaining(named),
      })
    }
    expect(join).not.toHaveBeenCalled()
  })
})

test('JSON has 64-bit integers as strings and enums by name, and requests may have numbers', async () => {
  const { post, join } = await start()
  expect(await post('DurabilityService/ScrubStatus', {})).toMatchObject({
    status: { state: 'SCRUB_STATE_PAUSED', startedMs: '1800000000001', done: 0.25 },
  })
  await post('ClusterService/Join', { kind: 'NODE_KIND_WITNESS', capacityBytes: '5' })
  await post('ClusterService/Join', { kind: 3, capacity_bytes: 5 })
  const options = { kind: 'witness', capacityBytes: 5 }
  expect(join.mock.calls.map(([, given]) => given)).toMatchObject([options, options])
})

test('JSON with an unknown field or enum name is rejected, not read as the default', async () => {
  const { post } = await start()
  expect(await post('AccessService/CreateToken', { role: 'reader' })).toMatchObject({
    code: 'invalid_argument',
    message: 'role: "reader" is not one of: ROLE_READER, ROLE_WRITER, ROLE_ADMIN',
  })
  expect(await post('AccessService/CreateToken', { readonly: true })).toMatchObject({
    code: 'invalid_argument',
    message: expect.stringContaining('"readonly"'),
  })
  const changes = [{ kind: 'SYNC_CHANGE_KIND_FILE' }, { kind: 'file' }]
  expect(await post('SyncService/ApplyChanges', { changes })).toMatchObject({
    code: 'invalid_argument',
    message: expect.stringContaining('kind: "file" is not one of'),
  })
})

test('our own client uses numbers and strings, with no wrapper', async () => {
  const { client, join } = await start()
  const answer = await client.cluster.join({ kind: 'part-time', capacityBytes: LARGEST })
  expect(join.mock.calls[0]![1]).toMatchObject({ kind: 'part-time', capacityBytes: LARGEST })
  expect(answer.imported).toBe(2 ** 40)
  expect(await client.durability.scrubStatus({})).toMatchObject({
    state: 'paused',
    startedMs: 1_800_000_000_001,
  })
})
