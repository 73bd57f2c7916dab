/** Messages of each protocol as an honest peer sends them, and ways to damage them. */

import { protocolId } from '../../src/base/index.js'
import { FrameHeader } from '../../src/wire/call/call.js'
import { HasRequest, RetrieveRequest } from '../../src/wire/exchange/exchange.js'
import { RaftFrame } from '../../src/wire/raft/raft.js'

/** Numbers in [0, 1). */
export type Chance = () => number

export const PROTOCOLS = [
  '/dps/kad/1.0.0',
  '/dps/chunk/1.0.0',
  protocolId('cluster'),
  protocolId('raft'),
  protocolId('raft-snapshot'),
  '/ipfs/id/1.0.0',
  '/ipfs/id/push/1.0.0',
  '/ipfs/ping/1.0.0',
] as const

export function pick<T>(chance: Chance, items: readonly T[]): T {
  return items[Math.floor(chance() * items.length)]!
}

export function upTo(chance: Chance, max: number): number {
  return Math.floor(chance() * (max + 1))
}

export function randomBytes(chance: Chance, length: number): Buffer<ArrayBuffer> {
  const bytes = Buffer.allocUnsafe(length)
  for (let at = 0; at < length; at++) bytes[at] = chance() * 256
  return bytes
}

function varint(value: number): Buffer {
  const bytes: number[] = []
  let rest = value
  for (; rest > 127; rest = Math.floor(rest / 128)) bytes.push((rest % 128) | 128)
  return Buffer.from([...bytes, rest])
}

/** A length-delimited field of protobuf. */
function field(number: number, bytes: Uint8Array): Buffer {
  return Buffer.concat([varint(number * 8 + 2), varint(bytes.length), bytes])
}

/** A frame of this program: two lengths, a header, a body. */
function framed(header: Uint8Array, body: Uint8Array = Buffer.alloc(0)): Buffer {
  const prefix = Buffer.alloc(8)
  prefix.writeUInt32BE(header.length, 0)
  prefix.writeUInt32BE(body.length, 4)
  return Buffer.concat([prefix, header, body])
}

const METHODS = ['has', 'retrieve', 'store', 'replicate', 'propose', 'join', 'begin', 'piece', '']

function call(chance: Chance): Buffer {
  const digest = randomBytes(chance, 32)
  const payload = pick(chance, [
    () => HasRequest.encode({ digests: randomBytes(chance, 32 * upTo(chance, 2000)) }),
    () => RetrieveRequest.encode({ digest, sizeMaxBytes: upTo(chance, 2 ** 32) }),
    () => randomBytes(chance, upTo(chance, 300)),
  ])()
  const header = FrameHeader.encode({
    kind: chance() < 0.8 ? 1 : upTo(chance, 9),
    callId: 1 + upTo(chance, 1000),
    method: pick(chance, METHODS),
    timeoutMs: upTo(chance, 60_000),
    requestId: '',
    traceId: '',
    payload,
  })
  return framed(header, randomBytes(chance, chance() < 0.2 ? upTo(chance, 70_000) : 0))
}

function raft(chance: Chance): Buffer {
  const node = () => `12D3KooW${upTo(chance, 9)}#${upTo(chance, 3)}`
  const hello = { clusterId: 'c', from: node(), to: node() }
  return framed(RaftFrame.encode({ kind: upTo(chance, 4), hello, number: upTo(chance, 9) }))
}

/**
 * PUT_VALUE, GET_VALUE, ADD_PROVIDER, GET_PROVIDERS, FIND_NODE, PING; see kad-dht's specification.
 */
function kad(chance: Chance): Buffer {
  const peer = field(
    1,
    Buffer.concat([Buffer.from([0, 36, 8, 1, 18, 32]), randomBytes(chance, 32)]),
  )
  const address = field(2, Buffer.from([4, 127, 0, 0, 1, 6, upTo(chance, 255), upTo(chance, 255)]))
  const peers = Array.from({ length: upTo(chance, 30) }, () =>
    field(pick(chance, [8, 9]), Buffer.concat([peer, ...Array(upTo(chance, 30)).fill(address)])),
  )
  const key = Buffer.concat([Buffer.from([18, 32]), randomBytes(chance, 32)])
  const message = Buffer.concat([Buffer.from([8, upTo(chance, 5)]), field(2, key), ...peers])
  return Buffer.concat([varint(message.length), message])
}

function identify(chance: Chance): Buffer {
  const fields = Array.from({ length: upTo(chance, 200) }, () =>
    field(pick(chance, [1, 2, 3, 4, 5, 6, 8]), randomBytes(chance, upTo(chance, 100))),
  )
  const message = Buffer.concat(fields)
  return Buffer.concat([varint(message.length), message])
}

/** A whole message, as the protocol has it. */
export function messageOf(chance: Chance, protocol: string): Buffer {
  if (protocol.includes('/kad/')) return kad(chance)
  if (protocol.includes('/raft/')) return raft(chance)
  if (protocol.startsWith('/dps/')) return call(chance)
  if (protocol.includes('/id/')) return identify(chance)
  return randomBytes(chance, 32)
}

const EDGES = [0, 1, 0x7f, 0x80, 0xff]

/** The same bytes with a few changes: flipped, edge values, cut, repeated, inserted. */
export function mutate(chance: Chance, bytes: Buffer): Buffer {
  let result = Buffer.from(bytes)
  for (let changes = 1 + upTo(chance, 4); changes > 0 && result.length > 0; changes--) {
    // Lengths and kinds are in front, and are worth more.
    const at = upTo(chance, (chance() < 0.5 ? Math.min(24, result.length) : result.length) - 1)
    const to = at + upTo(chance, Math.min(64, result.length - at))
    switch (upTo(chance, 4)) {
      case 0:
        result[at]! ^= 1 << upTo(chance, 7)
        break
      case 1:
        result.fill(pick(chance, EDGES), at, at + pick(chance, [1, 2, 4, 8]))
        break
      case 2:
        result = result.subarray(0, at)
        break
      case 3:
        result = Buffer.concat([result.subarray(0, to), result.subarray(at)])
        break
      default:
        result = Buffer.concat([
          result.subarray(0, at),
          randomBytes(chance, upTo(chance, 16)),
          result.subarray(at),
        ])
    }
  }
  return result
}
