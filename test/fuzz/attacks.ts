/**
 * The attacks of the fuzzer on a node: random and randomly damaged input, none of it made for a
 * known fault. Each attack takes a few seconds at most, and may fail at any point.
 */
import { connect } from 'node:net'
import type { MessageStream } from '@libp2p/interface'
import { RawPeer, YAMUX, yamuxFrame } from '../support/raw-peer.js'
import { type Chance, messageOf, mutate, PROTOCOLS, pick, randomBytes, upTo } from './bytes.js'

export type Attack = (addr: string, chance: Chance) => Promise<void>

/** Of each attack; what waits for an answer is cut then. */
const ATTACK_MS = 5000
const STREAM_IDS = [0, 1, 2, 3, 5, 7, 99, 0xffffffff]

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

/** Waits while the peer takes no more; false when the connection has ended. */
async function push(stream: MessageStream, bytes: Uint8Array, until: number): Promise<boolean> {
  while (stream.status === 'open' && stream.writeBufferLength > 1024 * 1024) {
    if (performance.now() > until) return false
    await pause(5)
  }
  if (stream.status !== 'open' || performance.now() > until) return false
  stream.send(bytes)
  return true
}

async function connected(
  addr: string,
  attack: (peer: RawPeer, until: number) => Promise<void>,
): Promise<void> {
  const peer = await RawPeer.connect(addr)
  try {
    await attack(peer, performance.now() + ATTACK_MS)
  } finally {
    await peer.stop()
  }
}

function anyFrame(chance: Chance): Buffer {
  const type = chance() < 0.95 ? upTo(chance, 3) : upTo(chance, 255)
  const flags = chance() < 0.7 ? pick(chance, [0, 1, 2, 4, 8]) : upTo(chance, 0xffff)
  const streamId = chance() < 0.5 ? pick(chance, STREAM_IDS) : 2 * upTo(chance, 2000) + 1
  const body = type === YAMUX.data ? randomBytes(chance, upTo(chance, 300)) : undefined
  const length = body?.length ?? upTo(chance, 1000)
  return yamuxFrame({ type, flags, streamId, length, ...(body === undefined ? {} : { body }) })
}

export const attacks: Record<string, Attack> = {
  /** Before anything is encrypted: multistream-select and noise's handshake, damaged. */
  async handshake(addr, chance) {
    const port = Number(/\/tcp\/(\d+)/.exec(addr)?.[1])
    const greeting = Buffer.from('\x13/multistream/1.0.0\n\x07/noise\n')
    const whole = Buffer.concat([greeting, Buffer.from([0, 32]), randomBytes(chance, 32)])
    const sockets = Array.from({ length: 1 + upTo(chance, 40) }, () => {
      const socket = connect(port, '127.0.0.1')
      socket.on('error', () => {})
      const words = chance() < 0.3 ? randomBytes(chance, upTo(chance, 5000)) : mutate(chance, whole)
      if (chance() < 0.8) socket.write(words)
      return socket
    })
    await pause(upTo(chance, 1000))
    for (const socket of sockets) socket.destroy()
  },

  /** Yamux frames of all kinds, in any order. */
  async frames(addr, chance) {
    await connected(addr, async ({ wire }, until) => {
      for (let count = 0; count < 2000; count++) {
        const frame = anyFrame(chance)
        if (!(await push(wire, chance() < 0.01 ? mutate(chance, frame) : frame, until))) return
      }
    })
  },

  /** Messages of a protocol, whole and damaged, on streams that were opened as they should be. */
  async messages(addr, chance) {
    const protocol = pick(chance, PROTOCOLS)
    await connected(addr, async ({ connection }, until) => {
      for (let count = 0; count < 20 && performance.now() < until; count++) {
        const signal = AbortSignal.timeout(ATTACK_MS)
        const stream = await connection.newStream(protocol, { signal })
        for (let sent = 1 + upTo(chance, 50); sent > 0; sent--) {
          const message = messageOf(chance, protocol)
          const isWhole = chance() < 0.6
          if (!(await push(stream, isWhole ? message : mutate(chance, message), until))) break
        }
        if (stream.status !== 'open') continue
        if (chance() < 0.5) await stream.close({ signal })
        else stream.abort(new Error('fuzz'))
      }
    })
  },

  /** Connections from one peer id after the other, held for a moment. */
  async identities(addr, chance) {
    const peers = await Promise.allSettled(
      Array.from({ length: 5 + upTo(chance, 15) }, () => RawPeer.connect(addr)),
    )
    await pause(upTo(chance, 2000))
    for (const peer of peers) if (peer.status === 'fulfilled') await peer.value.stop()
  },
}
