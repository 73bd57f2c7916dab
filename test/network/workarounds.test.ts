/** An update of libp2p that renames a private member must fail loudly. */
import type { Connection, MessageStream, StreamMuxer } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test } from 'vitest'
import { Liveness } from '../../src/network/host/liveness.js'
import { socketOf } from '../../src/network/workarounds/internals.js'
import { addSendWindow } from '../../src/network/workarounds/yamux-send-window.js'

const ignore = () => {}

test('workarounds: a muxer without sendPing is an error, and does not go unwatched', () => {
  const muxer = { handlePing: ignore }
  const maConn = { onData: ignore, sendData: ignore }
  const connection = { multiplexer: '/yamux/1.0.0', status: 'open', maConn, muxer }
  const problem = 'this version of libp2p is not supported: yamux has no function sendPing'
  expect(() => new Liveness().watch(connection as unknown as Connection)).toThrow(problem)
  expect(() => addSendWindow(muxer as unknown as StreamMuxer)).toThrow(problem)
})

test('workarounds: only a direct TCP connection must have a socket', () => {
  const at = (addr: string) => ({ remoteAddr: multiaddr(addr) }) as unknown as MessageStream
  expect(() => socketOf(at('/ip4/127.0.0.1/tcp/1'))).toThrow('a TCP connection has no socket')
  expect(socketOf(at('/ip4/127.0.0.1/tcp/1/p2p-circuit'))).toBeUndefined()
})
