/** Gets blocks directly from another IPFS node (Bitswap). */
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, raceSignal, withDeadline } from '../../base/index.js'
import { digestKey, digestOf, sha256 } from '../../content/index.js'
import { Guest } from '../../network/index.js'
import { BITSWAP_PROTOCOL, decodeReply, encodeCancel, encodeWant } from './codec.js'
import type { BlockSource } from './ipfs-reader.js'

/** A block of 4 MiB with what belongs to it. */
const REPLY_BYTES_MAX = 5 * 1024 * 1024
const BUFFER_BYTES_MAX = 32 * 1024 * 1024

interface Waiting {
  cid: CID
  bytes: Promise<Uint8Array>
  resolve(bytes: Uint8Array): void
  reject(error: unknown): void
}

type RequestStream = ReturnType<typeof lpStream<Stream>>

/** A Bitswap client for one IPFS node (https://specs.ipfs.tech/bitswap-protocol/). The caller must close it. */
export class BitswapBlocks implements BlockSource {
  readonly #guest: Guest
  readonly #addr: string
  readonly #timeoutMs: number
  /** By the digests of the blocks. */
  readonly #waiting = new Map<string, Waiting>()
  #requests: Promise<RequestStream> | undefined

  private constructor(guest: Guest, addr: string, timeoutMs: number) {
    this.#guest = guest
    this.#addr = addr
    this.#timeoutMs = timeoutMs
  }

  /**
   * Connects to the node at this multiaddr.
   *
   * @throws INVALID_ARGUMENT, UNAVAILABLE, DEADLINE_EXCEEDED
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

  async close(): Promise<void> {
    await this.#guest.close()
  }

  /**
   * @throws NOT_FOUND if the node says that it lacks the block, DEADLINE_EXCEEDED after the `timeoutMs` of `connect`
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
   * Ends the request for a block that was answered. Returns undefined if nobody waits for it.
   *
   * The other node is told so. Otherwise Helia ignores the next request for this block, which it takes for a repetition.
   */
  #take(key: string): Waiting | undefined {
    const waiting = this.#waiting.get(key)
    if (waiting === undefined) return undefined
    this.#waiting.delete(key)
    // If the stream has broken, the next request reports it.
    this.#requests?.then((requests) => requests.write(encodeCancel(waiting.cid))).catch(() => {})
    return waiting
  }

  /** Blocks are matched to requests by their hash, so a wrong block is ignored. */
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
      // The other side has ended the stream. It opens another one for further blocks, and may open only a few at once.
      await stream.close().catch((error) => stream.abort(error))
    }
  }
}
