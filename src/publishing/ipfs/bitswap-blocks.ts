/** Fetches blocks directly from another IPFS node over Bitswap. */
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, raceSignal, withDeadline } from '../../base/index.js'
import { digestKey, digestOf, sha256 } from '../../content/index.js'
import { Guest } from '../../network/index.js'
import { BITSWAP_PROTOCOL, decodeReply, encodeCancel, encodeWant } from './codec.js'
import type { BlockSource } from './ipfs-reader.js'

/** Maximum size, in bytes, of a Bitswap reply: a 4 MiB block plus message overhead. */
const REPLY_BYTES_MAX = 5 * 1024 * 1024
const BUFFER_BYTES_MAX = 32 * 1024 * 1024

interface Waiting {
  cid: CID
  bytes: Promise<Uint8Array>
  resolve(bytes: Uint8Array): void
  reject(error: unknown): void
}

type RequestStream = ReturnType<typeof lpStream<Stream>>

/**
 * A Bitswap client for one IPFS node (https://specs.ipfs.tech/bitswap-protocol/). The caller must
 * close it.
 */
export class BitswapBlocks implements BlockSource {
  readonly #guest: Guest
  readonly #addr: string
  readonly #timeoutMs: number
  /** Pending requests, keyed by block digest. */
  readonly #waiting = new Map<string, Waiting>()
  #requests: Promise<RequestStream> | undefined

  private constructor(guest: Guest, addr: string, timeoutMs: number) {
    this.#guest = guest
    this.#addr = addr
    this.#timeoutMs = timeoutMs
  }

  /**
   * Connects to the IPFS node at a multiaddr.
   *
   * @throws INVALID_ARGUMENT if the address is malformed, UNAVAILABLE or DEADLINE_EXCEEDED if the
   *   node is unreachable
   */
  static async connect(
    addr: string,
    { timeoutMs, ...options }: AbortOptions & { timeoutMs: number },
  ): Promise<BitswapBlocks> {
    const guest = await Guest.connect(addr, options)
    const blocks = new BitswapBlocks(guest, addr, timeoutMs)
    await guest.handle(BITSWAP_PROTOCOL, (stream) => void blocks.#receive(stream))
    return blocks
  }

  /** Closes the connection to the IPFS node. */
  async close(): Promise<void> {
    await this.#guest.close()
  }

  /**
   * Requests a block from the IPFS node and returns its bytes.
   *
   * @throws NOT_FOUND if the node reports that it doesn't have the block
   * @throws DEADLINE_EXCEEDED if there is no response within the `timeoutMs` passed to `connect`
   */
  async get(cid: CID, options: AbortOptions = {}): Promise<Uint8Array> {
    const request = async (signal: AbortSignal) => {
      const { bytes } = this.#wait(cid)
      this.#requests ??= this.#guest.openStream(BITSWAP_PROTOCOL, { signal }).then(lpStream)
      await (await this.#requests).write(encodeWant(cid), { signal })
      return await raceSignal(bytes, signal)
    }
    return await withDeadline(this.#timeoutMs, `${cid} from ${this.#addr}`, request, options)
  }

  #wait(cid: CID): Waiting {
    const key = digestKey(digestOf(cid))
    const known = this.#waiting.get(key)
    if (known !== undefined) return known
    const settle = {} as Pick<Waiting, 'resolve' | 'reject'>
    const bytes = new Promise<Uint8Array>((resolve, reject) => {
      Object.assign(settle, { resolve, reject })
    })
    bytes.catch(() => {})
    const waiting = { ...settle, cid, bytes }
    this.#waiting.set(key, waiting)
    return waiting
  }

  /**
   * Removes and returns the pending request for a block that got a response, or undefined if there
   * is none.
   *
   * It also sends a cancel to the other node, because Helia would otherwise ignore the next request
   * for this block as a duplicate.
   */
  #take(key: string): Waiting | undefined {
    const waiting = this.#waiting.get(key)
    if (waiting === undefined) return undefined
    this.#waiting.delete(key)
    // If the stream is broken, the next request reports the error.
    this.#requests?.then((requests) => requests.write(encodeCancel(waiting.cid))).catch(() => {})
    return waiting
  }

  /**
   * Reads replies from a stream and settles the pending requests. Blocks are matched by hash, so a
   * corrupt or unrequested block is ignored.
   */
  async #receive(stream: Stream): Promise<void> {
    const limits = { maxDataLength: REPLY_BYTES_MAX, maxBufferSize: BUFFER_BYTES_MAX }
    const replies = lpStream(stream, limits)
    try {
      for (;;) {
        const { blocks, absent } = decodeReply(await replies.read())
        for (const bytes of blocks) this.#take(digestKey(sha256(bytes)))?.resolve(bytes)
        for (const cid of absent) {
          const missing = new DpsError('NOT_FOUND', `${this.#addr} does not have ${cid}`)
          this.#take(digestKey(digestOf(cid)))?.reject(missing)
        }
      }
    } catch {
      // The peer has ended the stream. Close it here too, because the peer opens a new one for more
      // blocks and may have only a few open at once.
      await stream.close().catch((error) => stream.abort(error))
    }
  }
}
