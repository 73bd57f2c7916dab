/** Whose connection is closed when there are too many, or when rights end. */
import { EventEmitter } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { assign, Connections } from '../../../src/gateway/access/connections.js'
import { OWNER, type Principal, principalOfKey } from '../../../src/gateway/access/principal.js'

const person = (name: string) => principalOfKey({ name }, { role: 'reader', paths: ['/'] })

/** A socket or a response. Like real ones, it tells of its end only later. */
class Closable extends EventEmitter {
  isDestroyed = false

  destroy(): this {
    this.isDestroyed = true
    return this
  }
}

function world(max?: number, responsesMax?: number) {
  const connections = new Connections(max, responsesMax)
  const sockets: Closable[] = []
  const connect = (principal?: Principal, remoteAddress = '192.0.2.1') => {
    const socket = Object.assign(new Closable(), { remoteAddress, remotePort: sockets.length })
    sockets.push(socket)
    connections.add(socket as never)
    if (principal !== undefined) assign(connections.of(socket)!, principal, remoteAddress)
    const request = () => {
      const response = new Closable()
      connections.addResponse(socket, response as never)
      return response
    }
    return { socket, request }
  }
  /** The numbers of the destroyed sockets. */
  const closed = () => sockets.flatMap(({ isDestroyed }, at) => (isDestroyed ? [at] : []))
  return { connections, connect, closed }
}

test('of 513 connections, one is closed', () => {
  const { connect, closed } = world()
  connect().socket.emit('close')
  for (let at = 0; at < 512; at++) connect()
  expect(closed()).toEqual([])
  connect()
  connect()
  expect(closed()).toEqual([1, 2])
})

test('the user with the most connections loses one, idle connections first', () => {
  const { connect, closed } = world(4)
  const mira = person('mira')
  connect(person('noor')).request().emit('close')
  connect(mira)
  connect(mira).request()
  connect(mira).request().emit('close')
  connect()
  expect(closed()).toEqual([3])
})

test('among unauthenticated clients, the address with the most connections loses one', () => {
  const { connect, closed } = world(2)
  for (const address of ['192.0.2.1', '192.0.2.2', '192.0.2.2']) connect(undefined, address)
  expect(closed()).toEqual([1])
})

test('the owner loses only idle connections', () => {
  const { connect, closed } = world(2, 1)
  const first = connect(OWNER).request()
  connect(OWNER).request()
  connect()
  expect(closed()).toEqual([2])
  first.emit('close')
  connect()
  expect(closed()).toEqual([0, 2])
})

test('at 4,097 open responses, those of the user with the most are aborted', async () => {
  const { connect, closed } = world()
  const [gone, noor] = [connect(), connect(person('noor'))]
  const waiting = gone.request()
  gone.socket.emit('close')
  await setImmediate()
  await setImmediate()
  expect(waiting.isDestroyed).toBe(true)
  gone.request()
  noor.request().emit('close')
  connect(person('mira')).request().emit('close')
  const mira = connect(person('mira'))
  noor.request()
  for (let at = 1; at < 4096; at++) mira.request()
  expect(closed()).toEqual([])
  noor.request()
  expect(closed()).toEqual([3])
  mira.socket.emit('close')
  for (let at = 2; at < 4096; at++) noor.request()
  expect(closed()).toEqual([3])
  noor.request()
  expect(closed()).toEqual([1, 3])
})

test('connections are closed two seconds after access is revoked, unless others use them', () => {
  vi.useFakeTimers({ toFake: ['setTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const { connections, connect, closed } = world()
  const mira = person('mira')
  connect(mira)
  connect(person('noor'))
  connect(mira).request()
  connections.closeForPrincipals(new Set([mira]))
  vi.advanceTimersByTime(1999)
  expect(closed()).toEqual([])
  vi.advanceTimersByTime(1)
  expect(closed()).toEqual([0])
})

test('a call that revokes its own access keeps its connection until it has responded', () => {
  vi.useFakeTimers({ toFake: ['setTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const { connections, connect, closed } = world()
  const [mira, noor] = [person('mira'), person('noor')]
  connect(mira)
  connect(noor)
  const running = new Set([mira])
  connections.closeForPrincipals(new Set([mira, noor]), (principal) => running.has(principal))
  vi.advanceTimersByTime(59_999)
  running.clear()
  vi.advanceTimersByTime(1999)
  expect(closed()).toEqual([1])
  vi.advanceTimersByTime(2)
  expect(closed()).toEqual([0, 1])
})
