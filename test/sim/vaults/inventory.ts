/** What the bucket really has. It reads the objects as docs/internals/formats.md describes them, with no code of `src/vault`. */
import { createDecipheriv, hash } from 'node:crypto'
import { HistoryKey } from '../../../src/chain/index.js'
import { PART_BYTES } from './patches.js'
import { hkdfSync } from './stubs/crypto.js'

const TAG_BYTES = 16
const TRAILER_BYTES = 40

export interface StoredSnapshot {
  sequence: number
  chain: string[]
  blocks: string[]
  missing: string[]
}

export class Inventory {
  /** All that were ever stored, by their names. */
  readonly snapshots = new Map<string, StoredSnapshot>()
  readonly catalogs = new Map<string, { holds: string[] }>()
  /** By the name of the object. */
  readonly #keys = new Map<string, HistoryKey>()
  /** The encrypted objects. `items` is undefined while the key has never been in the bucket. */
  readonly #objects = new Map<string, { bytes: Buffer; keyId: string; items?: string[] }>()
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

  /** The names of the snapshots and catalogs, and the hashes of the blobs, that the keys in the bucket can decrypt. */
  get items(): ReadonlySet<string> {
    if (this.#items !== undefined) return this.#items
    this.#items = new Set()
    const keys = new Map([...this.#keys.values()].map((key) => [key.id, key]))
    for (const [name, object] of this.#objects) {
      const key = keys.get(object.keyId)
      if (key === undefined) continue
      object.items ??= this.#read(name, blobsOf(decrypted(name, object.bytes, key)))
      for (const item of object.items) this.#items.add(item)
    }
    return this.#items
  }

  #read(name: string, blobs: Buffer[]): string[] {
    if (name.startsWith('packs/')) return blobs.map((blob) => hash('sha256', blob, 'hex'))
    const records = name.startsWith('snapshots/') ? this.snapshots : this.catalogs
    records.set(name, JSON.parse(blobs[0]!.toString()))
    return [name]
  }
}

function decrypted(name: string, bytes: Buffer, { secret }: HistoryKey): Buffer {
  const info = `dps-node/vault/${name.split('/')[0]}`
  const key = hkdfSync('sha256', secret, bytes.subarray(-32), info, 32)
  const length = (bytes.length - TRAILER_BYTES) / (PART_BYTES + TAG_BYTES)
  const parts = Array.from({ length }, (_, number) => {
    const nonce = Buffer.alloc(12)
    nonce.writeUInt32BE(length, 4)
    nonce.writeUInt32BE(number, 8)
    const start = number * (PART_BYTES + TAG_BYTES)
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
    at += 9
    for (let row = 0; row < rows; row++, at += 36) {
      blobs.push(plain.subarray(offset, offset + table.readUInt32BE(at + 32)))
      offset += blobs.at(-1)!.length
    }
  }
  return blobs
}
