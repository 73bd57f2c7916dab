/**
 * Fetches blocks from IPFS gateways over HTTP. A gateway that sends corrupt data is treated as if
 * it didn't have the block.
 *
 * Spec: https://specs.ipfs.tech/http-gateways/trustless-gateway/
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, toDpsError, withDeadline } from '../../base/index.js'
import { verifyChunk } from '../../content/index.js'
import type { BlockSource } from './ipfs-reader.js'

/**
 * Maximum size, in bytes, of a block. IPFS implementations create blocks of up to 2 MiB, but some
 * older ones are larger.
 */
const BLOCK_BYTES_MAX = 4 * 1024 * 1024

/**
 * A client for trustless IPFS gateways. It tries the gateways in order and verifies every block.
 */
export class GatewayBlocks implements BlockSource {
  /**
   * The gateways in the order in which to try them. The one that most recently delivered a block
   * comes first.
   */
  #gateways: readonly string[]
  readonly #timeoutMs: number

  /**
   * Creates a client for a list of gateways.
   *
   * @param gateways base URLs without a path, such as `http://127.0.0.1:8080`
   */
  constructor(gateways: readonly string[], { timeoutMs }: { timeoutMs: number }) {
    this.#gateways = gateways
    this.#timeoutMs = timeoutMs
  }

  /**
   * Returns a verified block from the first gateway that can deliver it.
   *
   * @throws the last gateway's error if none delivers the block: NOT_FOUND, UNAVAILABLE,
   *   DEADLINE_EXCEEDED, DATA_LOSS for corrupt data, or RESOURCE_EXHAUSTED for a block larger than
   *   4 MiB
   */
  async get(cid: CID, options: AbortOptions = {}): Promise<Uint8Array> {
    let failure: unknown
    for (const gateway of this.#gateways) {
      try {
        const bytes = await this.#request(gateway, cid, options)
        this.#gateways = [gateway, ...this.#gateways.filter((other) => other !== gateway)]
        return bytes
      } catch (error) {
        options.signal?.throwIfAborted()
        failure = error
      }
    }
    throw failure
  }

  #request(gateway: string, cid: CID, options: AbortOptions): Promise<Uint8Array> {
    const request = async (signal: AbortSignal) => {
      const response = await this.#fetch(gateway, cid, signal)
      const bytes = await limitedBody(response, cid)
      verifyChunk(cid, bytes)
      return bytes
    }
    return withDeadline(this.#timeoutMs, `${cid} from ${gateway}`, request, options)
  }

  async #fetch(gateway: string, cid: CID, signal: AbortSignal): Promise<Response> {
    const headers = { accept: 'application/vnd.ipld.raw' }
    const address = `${gateway}/ipfs/${cid}?format=raw`
    const response = await fetch(address, { headers, signal }).catch((cause) => {
      // The error from `fetch` only says "fetch failed". The actual reason is in its cause.
      const { message } = toDpsError(cause.cause ?? cause)
      throw new DpsError('UNAVAILABLE', `${gateway} is unreachable: ${message}`, { cause })
    })
    if (response.ok) return response
    await response.body?.cancel()
    const code = response.status === 404 ? 'NOT_FOUND' : 'UNAVAILABLE'
    throw new DpsError(code, `${gateway} returned HTTP ${response.status} for ${cid}`)
  }
}

async function limitedBody(response: Response, cid: CID): Promise<Uint8Array> {
  const pieces: Uint8Array[] = []
  let bytes = 0
  for await (const piece of response.body ?? []) {
    bytes += piece.length
    if (bytes > BLOCK_BYTES_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `the block ${cid} is larger than 4 MiB`)
    }
    pieces.push(piece)
  }
  return Buffer.concat(pieces)
}
