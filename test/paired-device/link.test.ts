/** The link of a device, with real hosts and gates. The cluster behind them is scripted. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { expect, test, vi } from 'vitest'
import type { KnownNode } from '../../src/api-protocol/index.js'
import { systemClock } from '../../src/base/index.js'
import { newToken } from '../../src/gateway/access/principals.js'
import { DeviceGate } from '../../src/gateway/index.js'
import type { AccessToken } from '../../src/metadata/index.js'
import { Dialer, StreamSocket } from '../../src/network/index.js'
import { SendWindow } from '../../src/network/workarounds/send-window.js'
import { silentLog } from '../../src/observability/index.js'
import { mergeNodes, writeDeviceFile } from '../../src/paired-device/file.js'
import { DeviceLink } from '../../src/paired-device/index.js'
import { withAddrs } from '../../src/paired-device/link.js'
import { findNode } from '../../src/paired-device/search.js'
import { startHost } from '../network/host-support.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const MIB = 1024 * 1024
const { id, secretHash, text: token } = newToken()
const record = { id, secretHash, label: 'laptop', user: '', expiresAtMs: 0, device: 'joined' }

/** Two connected members, `a` and `b`. */
async function cluster() {
  const nodes: KnownNode[] = []
  const isMember = (peerId: string) => nodes.some((node) => node.peerId === peerId)
  const start = async (name: string) => {
    const { host, addr } = await startHost({ members: { isMember, names: () => new Map() } })
    const node = { peerId: host.peerId, name, addrs: [addr.replace(/\/p2p\/.*/, '')] }
    nodes.push(node)
    const facts = { clusterId: 'c', hasQuorum: true, isWitness: false, nodes: () => nodes }
    const state = { knowsToken: true, sockets: [] as Duplex[] }
    const gate = new DeviceGate({
      ...{ host, facts, clock: systemClock, log: silentLog },
      people: {
        token: () => (state.knowsToken ? (record as unknown as AccessToken) : undefined),
        isRevoked: () => false,
        catchUp: async () => {},
        change: () => Promise.reject(new Error('not scripted')),
        onChange: () => () => {},
      },
      contacts: { connected: () => () => {}, keepOnly: () => {} },
      serve: (socket) => void state.sockets.push(socket),
    })
    await gate.start()
    cleanUp(() => gate.stop())
    return { host, addr, node, facts, state }
  }
  const [a, b] = [await start('a'), await start('b')]
  await a.host.connect(b.addr)
  const dialer = await Dialer.create()
  cleanUp(() => dialer.close())
  const find = async (known = nodes) => {
    const session = await findNode(dialer, known, { token, clusterId: 'c' }, undefined)
    cleanUp(() => session.close())
    return session
  }
  return { a, b, nodes, find }
}

test('link: leaves a node that has lost its quorum, and aborts the calls pending there', {
  tags: 'slow',
}, async () => {
  const { a, nodes } = await cluster()
  const dataDir = tempDir()
  const file = { id, name: 'laptop', token, clusterId: 'c', nodes: nodes.slice(0, 1) }
  await writeDeviceFile(dataDir, file)
  const link = DeviceLink.open(dataDir)
  cleanUp(() => link.close())
  const waiting = link.client().node.id({})
  await eventually('a call at a', () => a.state.sockets.length > 0)
  a.facts.hasQuorum = false
  await expect(waiting).rejects.toMatchObject({ code: 'UNAVAILABLE', reason: 'NODE_UNREACHABLE' })
  expect(link.status()).toMatchObject({ node: 'b', hasQuorum: true })
})

test('link: a node without a quorum relays to one that the device cannot reach', async () => {
  const { a, b, find } = await cluster()
  a.facts.hasQuorum = false
  const session = await find([a.node])
  expect([session.name, session.relay?.name]).toEqual(['b', 'a'])
  await session.openApi()
  await eventually('a connection at b', () => b.state.sockets.length > 0)

  b.facts.hasQuorum = false
  expect((await find([a.node])).relay).toBeUndefined()
})

test('link: only a node of the same cluster with a quorum can report that the device was removed', async () => {
  const { a, b, find } = await cluster()
  a.state.knowsToken = false
  await expect(find([a.node])).rejects.toMatchObject({ code: 'UNAUTHENTICATED' })
  b.facts.hasQuorum = false
  await expect(find()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' })
  for (const facts of [{ hasQuorum: false }, { hasQuorum: true, clusterId: 'other' }]) {
    Object.assign(a.facts, facts)
    await expect(find([a.node])).rejects.toMatchObject({ reason: 'NODE_UNREACHABLE' })
  }
  // Another node at its address must not get the token.
  b.facts.hasQuorum = true
  const moved = { ...a.node, addrs: b.node.addrs }
  await expect(find([moved])).rejects.toMatchObject({ reason: 'NODE_UNREACHABLE' })
})

test('link: a slow reader applies backpressure to the sender, which may reuse its buffer', async () => {
  const { a, find } = await cluster()
  const sender = new StreamSocket((await find([a.node])).openApi())
  const receiver = await eventually('a connection', () => a.state.sockets[0])
  const bytes = randomBytes(24 * MIB)
  let sentBytes = 0
  const send = async () => {
    const buffer = Buffer.alloc(MIB)
    for (; sentBytes < bytes.length; sentBytes += MIB) {
      bytes.copy(buffer, 0, sentBytes)
      await new Promise((resolve) => sender.write(buffer, resolve))
    }
    sender.end()
  }
  const sending = send()
  const pieces: Buffer[] = []
  let readBytes = 0
  let mostAheadBytes = 0
  receiver.on('data', (piece: Buffer) => {
    pieces.push(piece)
    readBytes += piece.length
    mostAheadBytes = Math.max(mostAheadBytes, sentBytes - readBytes)
    receiver.pause()
    setTimeout(() => receiver.resume(), 2)
  })
  await Promise.all([sending, once(receiver, 'end')])
  expect(Buffer.concat(pieces).equals(bytes)).toBe(true)
  expect(mostAheadBytes).toBeLessThan(8 * MIB)
})

test('link: each end sends only a small window until the other has responded', async () => {
  const { a, find } = await cluster()
  const device = new StreamSocket((await find([a.node])).openApi())
  const node = (await eventually('a connection', () => a.state.sockets[0])) as StreamSocket
  const onAnswer = vi.spyOn(SendWindow.prototype, 'onPingResponse').mockImplementation(() => {})
  cleanUp(() => onAnswer.mockRestore())
  for (const socket of [device, node]) socket.resume().write(Buffer.alloc(MIB))
  await eventually('both have answers', () => new Set(onAnswer.mock.contexts).size === 2)
  expect(device.trafficBytes + node.trafficBytes).toBeLessThan(MIB / 8)
})

test('link: preserves node order, forgets former nodes, and accepts addresses only for known nodes', () => {
  const node = (peerId: string, ...addrs: string[]) => ({ peerId, name: '', addrs })
  const told = [node('new'), node('c', '/moved'), node('a')]
  const merged = mergeNodes([node('a'), node('gone'), node('c', '/old')], told)
  expect(merged).toEqual([node('a'), node('c', '/moved'), node('new')])
  const given = withAddrs(merged.slice(1, 2), ['/x/p2p/c', '/y/p2p/stranger', '/z'])
  expect(given).toEqual([node('c', '/x', '/moved')])
})

test('link: reports a corrupt file without revealing its token', async () => {
  const dataDir = tempDir()
  await writeDeviceFile(dataDir, { id, name: 'laptop', token, clusterId: 'c', nodes: [] })
  const path = join(dataDir, 'device.json')
  writeFileSync(path, readFileSync(path, 'utf8').replace('"dps_', 'dps_'))
  writeFileSync(`${path}.copy`, '')
  const error = expect.objectContaining({
    code: 'DATA_LOSS',
    message: `${path} is damaged and has no intact copy`,
  })
  expect(() => DeviceLink.open(dataDir)).toThrow(error)
})
