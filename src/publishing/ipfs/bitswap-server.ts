/**
 * Serves blocks over Bitswap to the IPFS nodes that are connected to this one. It responds to each
 * request once and doesn't remember requests for missing blocks, because IPFS nodes repeat their
 * requests.
 *
 * Spec: https://specs.ipfs.tech/bitswap-protocol/
 */
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { DpsError, type Part } from '../../base/index.js'
import { CODE_SHA256, CODEC_DAG_PB, CODEC_RAW } from '../../content/index.js'
import type { StreamOpener } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import {
  BITSWAP_PROTOCOL,
  type BlockWant,
  decodeWants,
  encodeBlock,
  encodePresence,
} from './codec.js'
import type { IpfsContents } from './ipfs-contents.js'

const MIB = 1024 * 1024
const REQUEST_BYTES_MAX = MIB
const STREAMS_PER_PEER = 4
/** Maximum number of concurrent streams. With a 2 MiB buffer each, they use at most 128 MiB. */
const STREAMS_MAX = 64
/**
 * Maximum size, in bytes, of a block that is sent immediately even if the peer only asked whether
 * this node has it.
 */
const SMALL_BLOCK_BYTES = 1024

export interface BitswapServerComponents {
  streams: StreamOpener
  contents: Pick<IpfsContents, 'block'>
  log: Log
}

/**
 * Serves the public blocks of this node over Bitswap (https://specs.ipfs.tech/bitswap-protocol/).
 */
export class BitswapServer implements Part {
  readonly serviceId = 'bitswap'
  readonly #components: BitswapServerComponents
  readonly #stopping = new AbortController()
  readonly #serving = new Map<Stream, { peerId: string; work: Promise<void> }>()

  constructor(components: BitswapServerComponents) {
    this.#components = components
  }

  /** Registers the Bitswap protocol handler. */
  async start(): Promise<void> {
    const limits = { maxInboundStreams: STREAMS_PER_PEER, maxOutboundStreams: STREAMS_PER_PEER }
    await this.#components.streams.handle(BITSWAP_PROTOCOL, this.#accept, limits)
  }

  /**
   * Unregisters the protocol handler, aborts all streams and waits for their handlers to finish.
   */
  async stop(): Promise<void> {
    const stopping = new DpsError('CANCELLED', 'this node is stopping')
    this.#stopping.abort(stopping)
    await this.#components.streams.unhandle(BITSWAP_PROTOCOL)
    for (const stream of this.#serving.keys()) stream.abort(stopping)
    await Promise.all([...this.#serving.values()].map(({ work }) => work))
  }

  readonly #accept = (stream: Stream, peerId: string): void => {
    const ofPeer = [...this.#serving.values()].filter((other) => other.peerId === peerId)
    if (this.#serving.size >= STREAMS_MAX || ofPeer.length >= STREAMS_PER_PEER) {
      stream.abort(new DpsError('RESOURCE_EXHAUSTED', 'too many requests for IPFS blocks'))
      return
    }
    const work = this.#serve(stream, peerId).finally(() => this.#serving.delete(stream))
    this.#serving.set(stream, { peerId, work })
  }

  /**
   * Serves the requests on one stream. As Bitswap requires, responses are sent on a separate stream
   * that this node opens.
   */
  async #serve(stream: Stream, peerId: string): Promise<void> {
    const { streams, log } = this.#components
    const { signal } = this.#stopping
    const limits = { maxDataLength: REQUEST_BYTES_MAX, maxBufferSize: 2 * REQUEST_BYTES_MAX }
    const requests = lpStream(stream, limits)
    let replies: ReturnType<typeof lpStream<Stream>> | undefined
    try {
      for (;;) {
        for (const want of decodeWants(await requests.read({ signal }))) {
          const reply = await this.#answer(want)
          if (reply === undefined) continue
          replies ??= lpStream(await streams.openStream(peerId, BITSWAP_PROTOCOL, { signal }))
          // The write applies backpressure: it waits until the peer has read most of the reply.
          await replies.write(reply, { signal })
        }
      }
    } catch (err) {
      // Reading also throws when the peer closes the stream normally.
      log.debug({ err, peer: peerId }, 'Bitswap stream closed')
    }
    for (const ended of [stream, replies?.unwrap()]) {
      await ended?.close({ signal }).catch((error) => ended.abort(error))
    }
  }

  async #answer({ cid, wantsBlock, wantsRefusal }: BlockWant): Promise<Uint8Array | undefined> {
    const isKnownKind = cid.code === CODEC_RAW || cid.code === CODEC_DAG_PB
    const canBeHere = isKnownKind && cid.multihash.code === CODE_SHA256
    const { signal } = this.#stopping
    const bytes = canBeHere ? await this.#components.contents.block(cid, { signal }) : undefined
    if (bytes === undefined) return wantsRefusal ? encodePresence(cid, false) : undefined
    const isSent = wantsBlock || bytes.length <= SMALL_BLOCK_BYTES
    return isSent ? encodeBlock(cid, bytes) : encodePresence(cid, true)
  }
}
