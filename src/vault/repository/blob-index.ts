/**
 * Says in which packs a blob is. It is a cache of the tables of all packs, in LevelDB, because a large vault has
 * millions of blobs. Nothing is synced: whatever is lost is read from the vault again.
 *
 * | key | value, after its CRC-32C |
 * |---|---|
 * | `b` digest | for each copy: u32 number of the pack, and the fields of `BlobPosition` as u32 |
 * | `k` name | `IndexedPack` as JSON |
 * | `n` | the number of the next pack, as text |
 * | `p` digest | a page of a state that is being read |
 * | `v` | see {@link BlobIndex.verified} |
 */
import { mkdir, rm } from 'node:fs/promises'
import { crc32c, DpsError, SerialQueue, toDpsError, yieldEvery } from '../../base/index.js'
import type { NewPage, PageName, PageSource } from '../../chain/index.js'
import type { Digest } from '../../content/index.js'
import { type LevelDb, levelDb, levelError, openLevel } from '../../leveldb/index.js'
import type { ObjectEnvelope } from '../format/envelope.js'
import { type BlobPosition, type BlobTable, type PackKind, positionsIn } from '../format/pack.js'

export interface IndexedPack extends ObjectEnvelope {
  /** Never reused, so the rows of a removed pack need not be deleted at once. */
  number: number
  kind: PackKind
  blobs: number
}

export interface BlobCopy extends BlobPosition {
  pack: IndexedPack
}

type Change = [key: Buffer, value: Uint8Array | undefined]

const COPY_FIELDS = [
  'row',
  'frameOffset',
  'frameStoredBytes',
  'framePlainBytes',
  'offset',
  'sizeBytes',
] as const
const COPY_BYTES = 4 + 4 * COPY_FIELDS.length
const SIZES = { writeBufferSize: 4 << 20, maxFileSize: 8 << 20, cacheSize: 4 << 20 }
/** Looking up this many blobs takes about two milliseconds. */
export const TURN_LOOKUPS = 256

export class BlobIndex {
  readonly packs = new Map<string, IndexedPack>()
  /** After a failure of the database, it must be opened anew. With DATA_LOSS, closing deletes it. */
  failure: DpsError | undefined
  readonly #path: string
  readonly #db: LevelDb
  readonly #numbered = new Map<number, IndexedPack>()
  readonly #changes = new SerialQueue()

  private constructor(path: string, db: LevelDb) {
    this.#path = path
    this.#db = db
  }

  /** Replaces a damaged index by an empty one. @throws RESOURCE_EXHAUSTED if the disk is full */
  static async open(path: string): Promise<BlobIndex> {
    try {
      return await BlobIndex.#open(path)
    } catch (error) {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      await rm(path, { recursive: true, force: true })
      return await BlobIndex.#open(path)
    }
  }

  static async #open(path: string): Promise<BlobIndex> {
    await mkdir(path, { recursive: true, mode: 0o700 })
    const index = new BlobIndex(path, await openLevel(() => levelDb(path, SIZES), path))
    try {
      for await (const [, value] of index.#db.iterator(rangeOf('k'))) {
        index.#remember(JSON.parse(checked(value).toString()))
      }
      return index
    } catch (error) {
      await index.close()
      throw levelError(error, path)
    }
  }

  /** The copy that was indexed last is first. */
  copiesOf(digest: Digest): BlobCopy[] {
    return this.#decode(this.#get(keyOf('b', digest)))
  }

  /** Adds a pack, or writes its rows again. */
  add(envelope: ObjectEnvelope, table: BlobTable): Promise<void> {
    return this.#changes.run(async () => {
      const positions = [...positionsIn(table)]
      const next = Number(this.#get(keyOf('n')) ?? 0)
      const { number = next } = this.packs.get(envelope.name) ?? {}
      const pack = { ...envelope, number, kind: table.kind, blobs: positions.length }
      const changes: Change[] = [
        [keyOf('n'), Buffer.from(String(next + 1))],
        [keyOf('k', pack.name), Buffer.from(JSON.stringify(pack))],
      ]
      const turn = yieldEvery(TURN_LOOKUPS)
      for (const [digest, position] of positions) {
        const others = this.copiesOf(digest).filter((copy) => copy.pack.number !== number)
        changes.push([keyOf('b', digest), encodeCopies([{ pack, ...position }, ...others])])
        await turn()
      }
      await this.#write(changes)
      this.#remember(pack)
    })
  }

  remove(names: readonly string[]): Promise<void> {
    return this.#changes.run(async () => {
      await this.#write(names.map((name) => [keyOf('k', name), undefined]))
      for (const name of names) {
        this.#numbered.delete(this.packs.get(name)?.number ?? -1)
        this.packs.delete(name)
      }
    })
  }

  /** Deletes the rows of blobs whose packs were all removed. */
  sweep(): Promise<void> {
    return this.#changes.run(async () => {
      const dead: Change[] = []
      try {
        for await (const [key, value] of this.#db.iterator(rangeOf('b'))) {
          if (this.#decode(checked(value)).length === 0) dead.push([Buffer.from(key), undefined])
          if (dead.length === TURN_LOOKUPS) await this.#write(dead.splice(0))
        }
      } catch (error) {
        throw this.#failed(error)
      }
      await this.#write(dead)
    })
  }

  /** The name of a snapshot that this node has compared with the packs. Undefined if a pack has vanished since. */
  get verified(): string | undefined {
    return this.#get(keyOf('v'))?.toString()
  }

  setVerified(name: string | undefined): Promise<void> {
    return this.#write([[keyOf('v'), name === undefined ? undefined : Buffer.from(name)]])
  }

  /** Trees are read synchronously, so their pages are fetched beforehand and kept here. */
  readonly pages: PageSource = { get: (name) => this.#get(pageKey(name)) }

  keepPages(pages: readonly NewPage[]): Promise<void> {
    return this.#write(pages.map(({ name, bytes }) => [pageKey(name), bytes]))
  }

  async dropPages(): Promise<void> {
    await this.#db.clear(rangeOf('p')).catch((error) => this.#failed(error))
  }

  async close(): Promise<void> {
    await this.#changes.close()
    await this.#db.close()
    if (this.failure?.code === 'DATA_LOSS') await rm(this.#path, { recursive: true, force: true })
  }

  #remember(pack: IndexedPack): void {
    this.packs.set(pack.name, pack)
    this.#numbered.set(pack.number, pack)
  }

  #decode(value: Buffer | undefined): BlobCopy[] {
    const copies: BlobCopy[] = []
    for (let at = 0; value !== undefined && at < value.length; at += COPY_BYTES) {
      const copy = { pack: this.#numbered.get(value.readUInt32BE(at)) } as BlobCopy
      for (const [n, field] of COPY_FIELDS.entries())
        copy[field] = value.readUInt32BE(at + 4 + 4 * n)
      if (copy.pack !== undefined) copies.push(copy)
    }
    return copies
  }

  #get(key: Buffer): Buffer | undefined {
    try {
      const value = this.#db.getSync(key)
      return value && checked(value)
    } catch (error) {
      throw this.#failed(error)
    }
  }

  async #write(changes: readonly Change[]): Promise<void> {
    if (changes.length === 0) return
    try {
      const batch = this.#db.batch()
      const turn = yieldEvery(TURN_LOOKUPS)
      for (const [key, value] of changes) {
        if (value === undefined) batch.del(key)
        else batch.put(key, withChecksum(value))
        await turn()
      }
      await batch.write()
    } catch (error) {
      throw this.#failed(error)
    }
  }

  /** Never DATA_LOSS, which callers take for damage in the vault. */
  #failed(error: unknown): DpsError {
    this.failure ??= levelError(error, this.#path)
    const { code, message } = this.failure
    return code === 'DATA_LOSS'
      ? new DpsError('UNAVAILABLE', message, { hint: 'try again' })
      : this.failure
  }
}

function keyOf(letter: string, rest: Uint8Array | string = ''): Buffer {
  return Buffer.concat([Buffer.from(letter), typeof rest === 'string' ? Buffer.from(rest) : rest])
}

function pageKey(name: PageName): Buffer {
  return keyOf('p', Buffer.from(name, 'hex'))
}

function rangeOf(letter: string) {
  return { gte: keyOf(letter), lt: Buffer.of(letter.charCodeAt(0) + 1) }
}

function encodeCopies(copies: readonly BlobCopy[]): Buffer {
  const value = Buffer.allocUnsafe(copies.length * COPY_BYTES)
  let at = 0
  for (const copy of copies) {
    at = value.writeUInt32BE(copy.pack.number, at)
    for (const field of COPY_FIELDS) at = value.writeUInt32BE(copy[field], at)
  }
  return value
}

/** LevelDB returns flipped bits without a word, and a prune would then keep the wrong blob. */
function withChecksum(value: Uint8Array): Buffer {
  const stored = Buffer.allocUnsafe(4 + value.length)
  stored.set(value, stored.writeUInt32BE(crc32c(value)))
  return stored
}

function checked({ buffer, byteOffset, length }: Uint8Array): Buffer {
  const stored = Buffer.from(buffer, byteOffset, length)
  const value = stored.subarray(4)
  if (length >= 4 && stored.readUInt32BE() === crc32c(value)) return value
  throw new DpsError('DATA_LOSS', 'the local index of the vault is damaged')
}
