/** Reads IPFS files and folders that are served by other programs. */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../../base/index.js'
import {
  CODE_SHA256,
  compareDigests,
  type LoadBlock,
  openUnixfs,
  readUnixfs,
  sha256,
  type UnixfsEntry,
  unixfsEntries,
} from '../../content/index.js'

export interface BlockSource {
  /** Returns the bytes of a block after verifying them against its CID. */
  get(cid: CID, options?: AbortOptions): Promise<Uint8Array>
}

const HASH_IDENTITY = 0
const EMPTY = sha256(new Uint8Array())
/**
 * Number of recent blocks to cache. Listing a folder loads the first block of each file, and
 * reading the file needs it again.
 */
const RECENT_BLOCKS = 32

/**
 * Reads UnixFS files and folders from a block source. Besides the source's own errors, its methods
 * throw FAILED_PRECONDITION for a block that is malformed or of the wrong kind, and UNIMPLEMENTED
 * for a hash other than sha2-256 or identity.
 */
export class IpfsReader {
  readonly #source: BlockSource
  readonly #load: LoadBlock
  readonly #recent = new LRUCache<string, Promise<Uint8Array>>({ max: RECENT_BLOCKS })

  constructor(source: BlockSource, options: AbortOptions = {}) {
    this.#source = source
    this.#load = (cid) => this.#loadOnce(cid, options)
  }

  /**
   * Looks up a file or folder by a CID and an optional path.
   *
   * @param names the components of the path below the CID
   * @throws NOT_FOUND if a component doesn't exist
   */
  async open(cid: CID, names: readonly string[] = []): Promise<UnixfsEntry> {
    let found = await openUnixfs(cid, this.#load)
    for (const name of names) found = await this.#child(found.cid, name)
    return found
  }

  async #child(folder: CID, name: string): Promise<UnixfsEntry> {
    for await (const entry of this.entries(folder)) if (entry.name === name) return entry
    throw new DpsError('NOT_FOUND', `${folder} has no entry ${JSON.stringify(name)}`)
  }

  /** Yields the entries of a folder, each with its name. */
  entries(folder: CID): AsyncGenerator<UnixfsEntry & { name: string }> {
    return unixfsEntries(folder, this.#load)
  }

  /**
   * Yields the bytes of a file in order.
   *
   * @param range the byte range to read; defaults to the whole file
   */
  read(file: CID, range: { offset?: number; length?: number } = {}): AsyncGenerator<Uint8Array> {
    return readUnixfs(file, this.#load, range)
  }

  #loadOnce(cid: CID, options: AbortOptions): Promise<Uint8Array> {
    const key = cid.toString()
    const block = this.#recent.get(key) ?? this.#fetch(cid, options)
    this.#recent.set(key, block)
    return block
  }

  async #fetch(cid: CID, options: AbortOptions): Promise<Uint8Array> {
    const { code, digest } = cid.multihash
    if (code === HASH_IDENTITY) return digest
    if (code !== CODE_SHA256) {
      const message = `the block ${cid} can't be verified: hash function 0x${code.toString(16)} is not supported`
      throw new DpsError('UNIMPLEMENTED', message, {
        hint: 'fetch it with an IPFS program, such as Kubo',
      })
    }
    // IPFS nodes don't send the empty block.
    if (compareDigests(digest, EMPTY) === 0) return new Uint8Array()
    return await this.#source.get(cid, options)
  }
}
