/** The bytes that the user puts. Each content has another size, by which the checks know it. */
import { hash } from 'node:crypto'
import { cidOfBytes, digestHex, digestOf } from '../../../src/content/index.js'
import {
  entryIn,
  type Getter,
  ROOT_DIRECTORY,
  type SizedContent,
} from '../../../src/metadata/index.js'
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
  readonly #bySize = new Map<number, { bytes: Buffer; chunks: string[] }>()

  constructor(random: Rng) {
    this.#random = random
  }

  /** Chunks and whole contents return, so that backups deduplicate against blobs that a prune wants to delete. */
  next(): Buffer {
    const random = this.#random
    const number = this.#bySize.size
    if (number > 0 && random.chance(0.35)) return random.pick([...this.#bySize.values()]).bytes
    const length = random.pick([0, 0, 1, 2, 3, 7])
    const chunks = Array.from({ length }, () =>
      Buffer.alloc(CHUNK_BYTES, `chunk ${random.below(40)}`),
    )
    chunks.push(Buffer.alloc(600 + number, 'end'))
    const bytes = Buffer.concat(chunks)
    this.#bySize.set(bytes.length, {
      bytes,
      chunks: chunks.map((chunk) => hash('sha256', chunk, 'hex')),
    })
    return bytes
  }

  bytesOf({ sizeBytes }: SizedContent): Buffer {
    return this.#bySize.get(sizeBytes)!.bytes
  }

  /** The hashes of its manifest and chunks. */
  blobsOf({ fileId, sizeBytes }: SizedContent): string[] {
    return [digestHex(digestOf(cidOfBytes(fileId))), ...this.#bySize.get(sizeBytes)!.chunks]
  }
}
