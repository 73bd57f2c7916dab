/** A stream gets a shared connection even while both peers are reserving theirs for Raft. */
import type { Connection } from '@libp2p/interface'
import { expect, test } from 'vitest'
import {
  ReservedConnections,
  type ReservedConnectionsInit,
} from '../../src/network/host/reserved.js'

const NEVER = new AbortController().signal
const STREAM = {}

function connection(newStream: () => Promise<unknown> = async () => STREAM): Connection {
  return { status: 'open', direct: true, newStream } as unknown as Connection
}

test('a connection that the peer is closing is tried once, and uses up no dial', async () => {
  let attempts = 0
  const closing = () =>
    connection(async () => {
      attempts++
      throw new Error('the stream was reset')
    })
  const [ofRaft, own] = [connection(), connection()]
  const open: Connection[] = []
  const connect = async () => {
    if (open.length > 0) return own
    // Raft claims the first connection. The peer has meanwhile dialled twice for its own Raft link,
    // and hangs up when it finds that this node shares such a connection.
    connections.claim(ofRaft)
    open.push(ofRaft, closing(), closing())
    return ofRaft
  }
  const init = { connectionsOf: () => open, routes: { connect } }
  const connections = new ReservedConnections(init as unknown as ReservedConnectionsInit)
  expect(await connections.openShared('peer', '/dps/test/1.0.0', NEVER)).toBe(STREAM)
  expect(attempts).toBe(2)
})
