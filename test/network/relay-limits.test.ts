/** When a relay is short of circuits or memory, whoever uses the most loses some. */
import type { Connection, StreamHandler } from '@libp2p/interface'
import { streamPair } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test } from 'vitest'
import { messagesOf } from '../../src/network/frames/messages.js'
import { HouseholdStore } from '../../src/network/index.js'
import { decodeVerdict, encodeAttach } from '../../src/network/relay/attach-codec.js'
import { type HouseholdCircuit, HouseholdRelay } from '../../src/network/relay/households.js'
import { silentLog } from '../../src/observability/index.js'
import { MIB } from '../support/data.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

function connectionFrom(ip: string, remotePeer = ''): Connection {
  const facts = { remoteAddr: multiaddr(`/ip4/${ip}/tcp/1`), direct: true, status: 'open' }
  return Object.assign(new EventTarget(), facts, { remotePeer }) as unknown as Connection
}

/** Attaches one machine for each name. Returns a function that opens a circuit to one of them. */
async function relayFor(...names: string[]) {
  const store = new HouseholdStore(tempDir())
  const relay = new HouseholdRelay(store, silentLog)
  let onStream!: StreamHandler
  await relay.serve({
    async handle(_, handler) {
      onStream = handler
    },
  })
  for (const name of names) {
    const expiresAtMs = Number.MAX_SAFE_INTEGER
    const { id, secret } = await store.invite({ name, bytesPerSecond: 0, expiresAtMs })
    const [[own, other], connection] = [await streamPair(), connectionFrom('11.0.0.1', name)]
    cleanUp(() => void connection.dispatchEvent(new Event('close')))
    void onStream(other, connection)
    const messages = messagesOf(own, 512)
    await messages.write(encodeAttach({ householdId: id, secret, credential: secret }))
    expect(decodeVerdict(await messages.read())).toBe('accepted')
  }
  return (target: string, ip: string, readBufferLength = 0) => {
    const abort = () => {
      stream.isCut = true
      circuit.release()
    }
    const stream = { readBufferLength, writeBufferLength: 0, isCut: false, abort }
    const circuit = relay.admit(stream, ip, target) as HouseholdCircuit
    expect(circuit).toBeTypeOf('object')
    return stream
  }
}

test('strangers who use up the circuits of a household displace each other, and not its laptop', async () => {
  const open = await relayFor('anna')
  const laptop = open('anna', '11.1.0.1')
  const flood = Array.from({ length: 200 }, (_, at) => open('anna', `11.2.0.${at % 8}`))
  const later = open('anna', '11.1.0.2')
  expect([laptop.isCut, later.isCut]).toEqual([false, false])
  expect(flood.filter(({ isCut }) => !isCut)).toHaveLength(126)
})

test('data that waits for slow receivers is bounded, at the cost of the household with the most', async () => {
  const open = await relayFor('anna', 'ben')
  const slow = [open('ben', '11.1.0.1', 3 * MIB), open('anna', '11.1.0.2', 3 * MIB)]
  const stalled = Array.from({ length: 20 }, () => open('anna', '11.2.0.1', 2 * MIB))
  await eventually('a circuit is cut', () => stalled.some(({ isCut }) => isCut))
  expect(stalled.filter(({ isCut }) => !isCut)).toHaveLength(13)
  expect(slow.map(({ isCut }) => isCut)).toEqual([false, false])
})
