/** The bytes that the user puts. Each content has another size, by which the checks know it. */

import { decodeManifest } from '../../../src/content/codec.js'
import {
  cidOfBytes,
  type Digest,
  digestHex,
  digestKey,
  digestOf,
  kindOf,
} from '../../../src/content/index.js'
import type { FileNode } from '../../../src/content/manifest.js'
import {
  entryIn,
  type Getter,
  ROOT_DIRECTORY,
  type SizedContent,
} from '../../../src/metadata/index.js'
import { archive } from '../files/chunks.js'
import type { Rng } from '../random.js'

export const CHUNK_BYTES = 1024
/** All files are in the root folder. */
export const NAMES = ['a', 'b', 'c', 'd', 'e', 'f']

export interface NamedFile extends SizedContent {
  path: string
}

export function filesIn(state: Getter): NamedFile[] {
  return NAMES.flatMap((name) => {
    const entry = entryIn(state, ROOT_DIRECTORY, name)
    return entry?.fileId !== undefined
      ? { path: `/${name}`, fileId: entry.fileId, sizeBytes: entry.sizeBytes }
      : []
  })
}

export class Contents {
  readonly #random: Rng
  readonly #bySize = new Map<number, Buffer>()

  constructor(random: Rng) {
    this.#random = random
  }

  /**
   * Chunks and whole contents return, so that backups deduplicate against blobs that a prune wants
   * to delete.
   *
   * @param length the number of full chunks, if the content is a new one. From 6 on, it has
   *   segments
   */
  next(length = this.#random.pick([0, 0, 1, 3, 4, 7])): Buffer {
    const random = this.#random
    if (this.#bySize.size > 0 && random.chance(0.35)) return random.pick([...this.#bySize.values()])
    return this.#add(Array.from({ length }, () => this.#chunk()))
  }

  /** A new content that begins like this one. */
  changed(sizeBytes: number): { offset: number; bytes: Buffer } {
    const before = this.#bySize.get(sizeBytes)!
    const full = Math.floor(sizeBytes / CHUNK_BYTES)
    const kept = Math.max(0, full - this.#random.pick([0, 0, 1, 5]))
    const added = Array.from({ length: full - kept + this.#random.below(2) }, () => this.#chunk())
    const offset = kept * CHUNK_BYTES
    return { offset, bytes: this.#add([before.subarray(0, offset), ...added]) }
  }

  #chunk(): Buffer {
    return Buffer.alloc(CHUNK_BYTES, `chunk ${this.#random.below(40)}`)
  }

  #add(pieces: readonly Buffer[]): Buffer {
    const bytes = Buffer.concat([...pieces, Buffer.alloc(600 + this.#bySize.size, 'end')])
    this.#bySize.set(bytes.length, bytes)
    return bytes
  }

  bytesOf({ sizeBytes }: SizedContent): Buffer {
    return this.#bySize.get(sizeBytes)!
  }

  /** The hashes of the manifests and chunks of a file or a segment. */
  blobsOf({ fileId }: SizedContent): string[] {
    const below = (digest: Digest): string[] => {
      const node = decodeManifest(archive.get(digestKey(digest))!) as FileNode
      return [
        digestHex(digest),
        ...node.digests.flatMap(node.level > 0 ? below : (chunk) => [digestHex(chunk)]),
      ]
    }
    const cid = cidOfBytes(fileId)
    return kindOf(cid) === 'chunk' ? [digestHex(digestOf(cid))] : below(digestOf(cid))
  }
}
