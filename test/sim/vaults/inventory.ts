/**
 * What the bucket really has. It reads the objects as docs/internals/formats.md describes them,
 * with no code of `src/vault`.
 */
import { createDecipheriv, hash } from 'node:crypto'
import { HistoryKey } from '../../../src/signed-history/index.js'
import { PART_BYTES } from './patches.js'
import { hkdfSync } from './stubs/crypto.js'

const TAG_BYTES = 16
const TRAILER_BYTES = 40
const SEALED_PART_BYTES = PART_BYTES + TAG_BYTES

export interface StoredSnapshot {
  sequence: number
  chain: string[]
  blocks: string[]
  missing: string[]
}

export interface StoredCatalog {
  /** The hashes of its lists of cold files. */
  holds: string[]
  deleting: string[]
}

/** A range of bytes of an object. The end is exclusive. */
export interface ByteRange {
  start: number
  end: number
}

export class Inventory {
  /** All that were ever stored, by their names. */
  readonly snapshots = new Map<string, StoredSnapshot>()
  readonly catalogs = new Map<string, StoredCatalog>()
  /** The bytes of all blobs that were ever stored, by their hashes. */
  readonly #blobs = new Map<string, Buffer>()
  /** By the name of the object. */
  readonly #keys = new Map<string, HistoryKey>()
  /** The encrypted objects. `items` is undefined while the key has never been in the bucket. */
  readonly #objects = new Map<
    string,
    { bytes: Buffer; keyId: string; items?: string[]; headBytes?: number }
  >()
  #items: Set<string> | undefined

  change(name: string, bytes: Buffer | undefined): void {
    this.#items = undefined
    if (bytes === undefined) {
      this.#keys.delete(name)
      this.#objects.delete(name)
    } else if (/^keys\/\w{64}/.test(name))
      this.#keys.set(name, new HistoryKey(bytes.subarray(0, 32)))
    else if (/^(packs|snapshots|catalogs)\//.test(name))
      this.#objects.set(name, {
        bytes,
        keyId: bytes.subarray(-TRAILER_BYTES).toString('hex', 4, 8),
      })
  }

  /**
   * The names of the snapshots and catalogs, and the hashes of the blobs, that the keys in the
   * bucket can decrypt.
   */
  get items(): ReadonlySet<string> {
    this.#items ??= this.itemsIn(() => true)
    return this.#items
  }

  /** Like {@link items}, if the bucket had only some of its objects, including the keys. */
  itemsIn(isIncluded: (name: string) => boolean): Set<string> {
    const items = new Set<string>()
    const keys = new Map<string, HistoryKey>()
    for (const [name, key] of this.#keys) if (isIncluded(name)) keys.set(key.id, key)
    for (const [name, object] of this.#objects) {
      const key = keys.get(object.keyId)
      if (key === undefined || !isIncluded(name)) continue
      if (object.items === undefined) {
        const plain = decrypted(name, object.bytes, key)
        const blobs = blobsOf(plain)
        object.items = this.#read(name, blobs)
        object.headBytes = (blobs[0] ?? plain).byteOffset - plain.byteOffset
      }
      for (const item of object.items) items.add(item)
    }
    return items
  }

  /** The catalogs that the bucket has now. */
  storedCatalogs(): StoredCatalog[] {
    const { items } = this
    return [...this.catalogs].flatMap(([name, catalog]) => (items.has(name) ? catalog : []))
  }

  /** The CIDs that a catalog holds. Those in lists that the bucket is missing don't count. */
  heldBy(catalog: string): string[] {
    if (!this.items.has(catalog)) return []
    const lists = this.catalogs.get(catalog)!.holds.filter((list) => this.items.has(list))
    return lists.flatMap((list) => JSON.parse(this.#blobs.get(list)!.toString()))
  }

  /** The hashes of those blobs of a pack that can be decrypted from these ranges of it. */
  blobsWithin(pack: string, ranges: readonly ByteRange[]): string[] {
    const hasPart = (part: number) =>
      ranges.some(
        ({ start, end }) =>
          start <= part * SEALED_PART_BYTES && (part + 1) * SEALED_PART_BYTES <= end,
      )
    const { items } = this
    let offset = this.#objects.get(pack)?.headBytes ?? 0
    return (this.#objects.get(pack)?.items ?? []).filter((blob) => {
      const first = Math.floor(offset / PART_BYTES)
      offset += this.#blobs.get(blob)!.length
      for (let part = first; part * PART_BYTES < offset; part++) if (!hasPart(part)) return false
      return items.has(blob)
    })
  }

  #read(name: string, blobs: Buffer[]): string[] {
    if (name.startsWith('packs/')) {
      return blobs.map((blob) => {
        const digest = hash('sha256', blob, 'hex')
        this.#blobs.set(digest, blob)
        return digest
      })
    }
    const records = name.startsWith('snapshots/') ? this.snapshots : this.catalogs
    records.set(name, JSON.parse(blobs[0]!.toString()))
    return [name]
  }
}

function decrypted(name: string, bytes: Buffer, { secret }: HistoryKey): Buffer {
  const info = `dps-node/vault/${name.split('/')[0]}`
  const key = hkdfSync('sha256', secret, bytes.subarray(-32), info, 32)
  const length = (bytes.length - TRAILER_BYTES) / SEALED_PART_BYTES
  const parts = Array.from({ length }, (_, number) => {
    const nonce = Buffer.alloc(12)
    nonce.writeUInt32BE(length, 4)
    nonce.writeUInt32BE(number, 8)
    const start = number * SEALED_PART_BYTES
    return createDecipheriv('aes-256-gcm', key, nonce).update(
      bytes.subarray(start, start + PART_BYTES),
    )
  })
  return Buffer.concat(parts)
}

/** No frame is compressed here. */
function blobsOf(plain: Buffer): Buffer[] {
  const table = plain.subarray(-4 - plain.readUInt32BE(plain.length - 4), -4)
  const blobs: Buffer[] = []
  for (let at = 1, offset = 0; at < table.length; ) {
    const rows = table.readUInt32BE(at + 5)
    // The head of a pack is a frame without blobs.
    if (rows === 0) offset += table.readUInt32BE(at + 1)
    at += 9
    for (let row = 0; row < rows; row++, at += 36) {
      blobs.push(plain.subarray(offset, offset + table.readUInt32BE(at + 32)))
      offset += blobs.at(-1)!.length
    }
  }
  return blobs
}
