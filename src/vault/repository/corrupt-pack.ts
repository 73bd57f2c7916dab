/**
 * Salvages data from a corrupt or truncated pack. Each authentication tag covers a 64 KiB part, so
 * it can't show which bytes of a corrupt part are still intact. This module therefore decrypts
 * without authentication and verifies the results instead: a table has its own tag, and the caller
 * must check each blob against its digest. See docs/decisions/0167-packs-have-a-head.md.
 */
import { timingSafeEqual } from 'node:crypto'
import { type AbortOptions, toDpsError } from '../../base/index.js'
import type { HistoryKey } from '../../signed-history/index.js'
import {
  corruptObject,
  decryptUnverified,
  envelopeInHeader,
  envelopeOf,
  HEADER_BYTES,
  type ObjectEnvelope,
  PART_BYTES,
  partsIn,
  SEALED_PART_BYTES,
  TAG_BYTES,
  TRAILER_BYTES,
  tableTag,
} from '../format/envelope.js'
import {
  type BlobTable,
  DECODED_BYTES_MAX,
  decodeTable,
  TABLE_LENGTH_BYTES,
  TABLE_TAGS_BYTES,
} from '../format/pack.js'
import type { ObjectStore, StoredVersion } from '../stores/store.js'

interface CorruptPackComponents {
  store: Pick<ObjectStore, 'read'>
  /**
   * Returns the key that encrypts an object.
   *
   * @throws DATA_LOSS if the vault doesn't have that key
   */
  keyOf(envelope: ObjectEnvelope): Promise<HistoryKey>
}

/**
 * Salvages data from one version of a corrupt pack. An instance serves a single read attempt. Its
 * methods throw DATA_LOSS, or any error from the store.
 */
export class CorruptPack {
  readonly #components: CorruptPackComponents
  readonly #version: StoredVersion
  readonly #options: AbortOptions
  /** The store's responses, keyed by byte range, so that no range is requested twice. */
  readonly #ranges = new Map<string, Promise<Buffer>>()

  constructor(components: CorruptPackComponents, version: StoredVersion, options: AbortOptions) {
    this.#components = components
    this.#version = version
    this.#options = options
  }

  /**
   * Finds an intact copy of the pack's envelope and table. Both are stored at each end of the pack,
   * and corruption may have hit one copy of each, so all combinations are tried. This fails for a
   * pack from feature level 1, whose table has no tag.
   */
  async table(): Promise<{ envelope: ObjectEnvelope; table: BlobTable }> {
    for (const readEnvelope of [() => this.#header(), () => this.#trailer()]) {
      for (const end of ['front', 'back'] as const) {
        try {
          const envelope = await readEnvelope()
          return { envelope, table: await this.#tableAt(end, envelope) }
        } catch (error) {
          if (toDpsError(error).code !== 'DATA_LOSS') throw error
        }
      }
    }
    throw corruptObject(this.#version.name)
  }

  /**
   * Returns the unverified plaintext of the parts from `from` up to but not including `to`. The
   * result is shorter if the pack is truncated. Whole parts are requested, so that the store
   * doesn't learn where a blob ends.
   */
  async parts(envelope: ObjectEnvelope, from: number, to: number): Promise<Buffer> {
    const key = await this.#components.keyOf(envelope)
    const sealed = await this.#read(from * SEALED_PART_BYTES, to * SEALED_PART_BYTES)
    return decryptUnverified(envelope, key, from, sealed)
  }

  async #header(): Promise<ObjectEnvelope> {
    return envelopeInHeader(this.#version.name, await this.#read(0, SEALED_PART_BYTES))
  }

  async #trailer(): Promise<ObjectEnvelope> {
    const { name, sizeBytes } = this.#version
    const parts = partsIn(this.#version)
    return envelopeOf(name, parts, await this.#read(sizeBytes - TRAILER_BYTES, sizeBytes))
  }

  async #tableAt(end: 'front' | 'back', envelope: ObjectEnvelope): Promise<BlobTable> {
    const tableEnd = envelope.parts * PART_BYTES - TABLE_LENGTH_BYTES
    const lengthAt = end === 'front' ? HEADER_BYTES : tableEnd
    const key = await this.#components.keyOf(envelope)
    const length = await this.#plain(envelope, lengthAt, TABLE_LENGTH_BYTES)
    const verify = async (bytes: Buffer, tagAt: number) => {
      const tag = await this.#plain(envelope, tagAt, TAG_BYTES)
      if (!timingSafeEqual(tag, tableTag(key, bytes))) throw corruptObject(envelope.name)
    }
    const tableBytes = length.readUInt32BE()
    const tagsAt =
      end === 'front' ? lengthAt + TABLE_LENGTH_BYTES : lengthAt - tableBytes - TABLE_TAGS_BYTES
    // Verify the length first. In a pack without a head, these bytes are user data, and the range
    // of the next request would leak them.
    await verify(length, tagsAt)
    if (tableBytes > DECODED_BYTES_MAX) throw corruptObject(envelope.name)
    const table = await this.#plain(envelope, tagsAt + TABLE_TAGS_BYTES, tableBytes)
    await verify(table, tagsAt + TAG_BYTES)
    return decodeTable(envelope.name, table, tableEnd - tableBytes)
  }

  async #plain(envelope: ObjectEnvelope, start: number, length: number): Promise<Buffer> {
    if (start < 0) throw corruptObject(envelope.name)
    const [from, to] = [Math.floor(start / PART_BYTES), Math.ceil((start + length) / PART_BYTES)]
    const bytes = (await this.parts(envelope, from, to)).subarray(start % PART_BYTES)
    if (bytes.length < length) throw corruptObject(envelope.name)
    return bytes.subarray(0, length)
  }

  /** Reads a byte range, clamped to the end of the object. */
  async #read(start: number, wantedEnd: number): Promise<Buffer> {
    const end = Math.min(wantedEnd, this.#version.sizeBytes)
    if (start >= end) return Buffer.alloc(0)
    const range = `${start} ${end}`
    const reading =
      this.#ranges.get(range) ??
      this.#components.store.read(this.#version, start, end, this.#options)
    this.#ranges.set(range, reading)
    return reading
  }
}
