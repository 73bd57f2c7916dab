/**
 * A proxy that behaves like a slow line, and counts its bytes. All connections share the rate of
 * each direction. Many kernels lack `netem`, so `tc` can't add the delay. Unlike a real line, it
 * has no slow start and loses no packets.
 */
import { once } from 'node:events'
import net from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

/** A sender may be this far ahead of the line, so that a late timer leaves no gap. */
const QUEUE_MS = 20

export interface LineShape {
  bitsPerSecond: number
  roundTripMs: number
}

class Direction {
  bytes = 0
  /** When the line will have sent all that is queued. */
  freeAtMs = 0
}

export class SlowLine {
  url = ''
  /** While it is undefined, bytes pass at once. */
  shape: LineShape | undefined
  readonly up = new Direction()
  readonly down = new Direction()

  static async to(url: string): Promise<SlowLine> {
    const line = new SlowLine()
    const { hostname: host, port } = new URL(url)
    const options = { noDelay: true, allowHalfOpen: true }
    const server = net.createServer(options, async (near) => {
      const far = net.connect({ host, port: Number(port), ...options })
      const cut = () => [near, far].map((socket) => socket.destroy())
      for (const socket of [near, far]) socket.on('error', cut)
      // The handshake of TCP.
      if (line.shape) await sleep(line.shape.roundTripMs)
      Promise.all([line.#carry(near, far, line.up), line.#carry(far, near, line.down)]).catch(cut)
    })
    await once(server.listen(0, '127.0.0.1').unref(), 'listening')
    line.url = `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`
    return line
  }

  async #carry(from: net.Socket, to: net.Socket, direction: Direction): Promise<void> {
    let delivered: Promise<unknown> = Promise.resolve()
    for await (const piece of from.iterator({ destroyOnReturn: false })) {
      if (to.destroyed) throw new Error('the other end is closed')
      const { bitsPerSecond = Number.POSITIVE_INFINITY, roundTripMs = 0 } = this.shape ?? {}
      const sentAtMs =
        Math.max(performance.now(), direction.freeAtMs) + (8000 * piece.length) / bitsPerSecond
      direction.freeAtMs = sentAtMs
      direction.bytes += piece.length
      delivered = delivered
        .then(() => until(sentAtMs + roundTripMs / 2))
        .then(() => to.write(piece))
      await until(sentAtMs - QUEUE_MS)
      if (to.writableNeedDrain) await drained(to)
    }
    await delivered
    to.end()
  }
}

function until(atMs: number): Promise<void> | undefined {
  const leftMs = atMs - performance.now()
  return leftMs > 0 ? sleep(leftMs) : undefined
}

function drained(socket: net.Socket): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      socket.off('drain', done).off('close', done)
      resolve()
    }
    socket.on('drain', done).on('close', done)
  })
}
