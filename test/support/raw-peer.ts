/**
 * A libp2p peer whose test writes bytes below yamux: the connection is encrypted and agreed on as
 * any other, and then says whatever the test wants.
 *
 * @example
 * const peer = await RawPeer.connect(addr)
 * cleanUp(() => peer.stop())
 * peer.wire.send(yamuxFrame({ type: YAMUX.data, streamId: 1, body: Buffer.of(1) }))
 */
import '../../src/network/workarounds/polyfill.js'
import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import type { Connection, Libp2p, MessageStream } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'

export const YAMUX = {
  data: 0,
  windowUpdate: 1,
  ping: 2,
  goAway: 3,
  SYN: 1,
  ACK: 2,
  FIN: 4,
  RST: 8,
}

export interface YamuxFrame {
  type: number
  flags?: number
  streamId?: number
  /** The body length in the header. @default the real length */
  length?: number
  body?: Uint8Array
}

export function yamuxFrame({ type, flags = 0, streamId = 0, length, body }: YamuxFrame): Buffer {
  const header = Buffer.alloc(12)
  header[1] = type
  header.writeUInt16BE(flags, 2)
  header.writeUInt32BE(streamId, 4)
  header.writeUInt32BE(length ?? body?.length ?? 0, 8)
  return body === undefined ? header : Buffer.concat([header, body])
}

export class RawPeer {
  readonly libp2p: Libp2p
  readonly connection: Connection
  /**
   * The stream below yamux, which is encrypted on its way. libp2p's own muxer still reads it and
   * answers.
   */
  readonly wire: MessageStream

  private constructor(libp2p: Libp2p, connection: Connection, wire: MessageStream) {
    this.libp2p = libp2p
    this.connection = connection
    this.wire = wire
  }

  static async connect(addr: string): Promise<RawPeer> {
    let wire: MessageStream | undefined
    const create = yamux({ enableKeepAlive: false })
    const libp2p = await createLibp2p({
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [
        () => {
          const factory = create()
          const createStreamMuxer = factory.createStreamMuxer.bind(factory)
          return Object.assign(factory, {
            createStreamMuxer: (connection: MessageStream) => {
              wire = connection
              return createStreamMuxer(connection)
            },
          })
        },
      ],
      connectionMonitor: { enabled: false },
      connectionGater: { denyDialMultiaddr: () => false },
    })
    const connection = await libp2p.dial(multiaddr(addr), { signal: AbortSignal.timeout(10_000) })
    return new RawPeer(libp2p, connection, wire!)
  }

  async stop(): Promise<void> {
    await this.libp2p.stop()
  }

  get isCutOff(): boolean {
    return this.wire.status !== 'open'
  }
}
