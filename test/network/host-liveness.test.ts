import { Socket } from 'node:net'
import type { Connection } from '@libp2p/interface'
import { expect, test } from 'vitest'
import { announcedIpv6, type InterfaceAddress } from '../../src/network/addresses/interfaces.js'
import { Liveness } from '../../src/network/host/liveness.js'

const PING = { request: 1, response: 2 }

function own(address: string, prefixBits = 24): InterfaceAddress {
  const family = address.includes(':') ? 6 : 4
  return { name: 'eth0', zone: 'eth0', family, address, prefixBits, isLan: true }
}

/** A watched connection whose traffic and checks the test makes by hand. */
function watched({ direct = true, peerSendsHeartbeats = true } = {}) {
  const pings: number[] = []
  const maConn = {
    socket: Object.defineProperty(new Socket(), 'localAddress', { value: '192.168.1.10' }),
    onData: (_: Uint8Array) => {},
    sendData: (_: Uint8Array) => {},
  }
  const muxer = {
    handlePing: (_: { flag: number; length: number }) => {},
    sendPing: (id: number) => {
      pings.push(id)
      maConn.sendData(new Uint8Array(12))
    },
  }
  const connection = Object.assign(new EventTarget(), {
    maConn,
    muxer,
    multiplexer: '/yamux/1.0.0',
    direct,
    status: 'open',
  })
  const abort = () => {
    connection.status = 'aborted'
    connection.dispatchEvent(new Event('close'))
  }
  const liveness = new Liveness()
  liveness.watch(Object.assign(connection, { abort }) as unknown as Connection)
  const receivePing = (flag: number) => muxer.handlePing({ flag, length: pings[0]! })
  receivePing(PING.response)
  if (peerSendsHeartbeats) receivePing(PING.request)
  return {
    pings,
    receivePing,
    receive: () => maConn.onData(new Uint8Array(1)),
    send: (bytes: number) => maConn.sendData(new Uint8Array(bytes)),
    /** Runs checks, and returns whether the connection is still open. */
    survives(checks: number, interfaces = [own('192.168.1.10')]): boolean {
      for (let i = 0; i < checks; i++) liveness.check(interfaces)
      return connection.status === 'open'
    },
  }
}

test('liveness: an idle connection gets a heartbeat, and is closed three checks later', () => {
  const line = watched()
  line.send(1_000_000)
  expect(line.survives(3)).toBe(true)
  expect(line.pings).toHaveLength(2)
  expect(line.survives(2)).toBe(true)
  expect(line.survives(1)).toBe(false)
})

test('liveness: any byte keeps a connection open, and its receiver keeps sending unanswered heartbeats', () => {
  const line = watched()
  for (let i = 0; i < 30; i++) {
    line.receive()
    expect(line.survives(1)).toBe(true)
  }
  expect(line.pings).toHaveLength(11)
})

test('liveness: a connection with traffic in both directions needs no heartbeats', () => {
  const line = watched()
  for (let i = 0; i < 30; i++) {
    line.receive()
    line.send(100_000)
    line.survives(1)
  }
  expect(line.pings).toHaveLength(1)
})

test('liveness: a peer without heartbeats gets more time, but only while it may have a backlog', () => {
  const busy = watched({ peerSendsHeartbeats: false })
  busy.send(1_000_000)
  expect(busy.survives(70)).toBe(true)
  expect(busy.survives(10)).toBe(false)

  const done = watched({ peerSendsHeartbeats: false })
  done.send(1_000_000)
  done.survives(1)
  done.receivePing(PING.response)
  expect(done.survives(6)).toBe(false)
})

test('liveness: a connection whose local address is gone is closed early, unless bytes still arrive', () => {
  const line = watched()
  line.survives(1)
  line.receive()
  expect(line.survives(2, [own('192.168.1.99')])).toBe(true)
  expect(line.survives(1, [own('192.168.1.99')])).toBe(false)
  // An address that was never listed can't be missed.
  expect(watched().survives(4, [])).toBe(true)
})

test('liveness: a relayed connection relies on the checks of its hops', () => {
  expect(watched({ direct: false }).survives(100)).toBe(true)
})

test('interfaces: one IPv6 address of each subnet is announced', () => {
  const temporary = Array.from({ length: 20 }, (_, i) => own(`2a00:1::${i + 1}`, 64))
  const all = [own('192.168.1.10'), own('::1', 128), ...temporary, own('fd00::1', 64)]
  const subnets = announcedIpv6(all).map(({ address }) => address.split('::')[0])
  expect(subnets.sort()).toEqual(['2a00:1', 'fd00'])
})
