/**
 * Reads what is left of a pack that is corrupt or truncated. Authentication covers parts of 64 KiB, so it can't tell the
 * intact bytes of a damaged part from the wrong ones. This module therefore decrypts without it, and verifies the
 * results instead: a table has its own tag, and the caller must compare each blob with its digest. See decision 167.
 */
import { timingSafeEqual } from 'node:crypto'
import { type AbortOptions, toDpsError } from '../../base/index.js'
import type { HistoryKey } from '../../chain/index.js'
import {
  damagedObject,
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

interface DamagedPackComponents {
  store: Pick<ObjectStore, 'read'>
  /** @throws DATA_LOSS if the vault has no such key */
  keyOf(envelope: ObjectEnvelope): Promise<HistoryKey>
}

/** One version of a pack, during one attempt to read it. Methods throw DATA_LOSS, and the errors of the store. */
export class DamagedPack {
  readonly #components: DamagedPackComponents
  readonly #version: StoredVersion
  readonly #options: AbortOptions
  /** The responses of the store by their range, so that no range is requested twice. */
  readonly #ranges = new Map<string, Promise<Buffer>>()

  constructor(components: DamagedPackComponents, version: StoredVersion, options: AbortOptions) {
    this.#components = components
    this.#version = version
    this.#options = options
  }

  /**
   * Finds an intact copy of the envelope and of the table. Each is stored at both ends, and the corruption may have hit
   * one of each, so all combinations are tried. It fails for a pack of feature level 1, whose table has no tag.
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
    throw damagedObject(this.#version.name)
  }

  /**
   * Returns the unverified plain bytes of the parts from `from` up to `to` (exclusive). There are fewer of them if the
   * pack is truncated. Whole parts are requested, because the store must not learn where a blob ends.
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
      if (!timingSafeEqual(tag, tableTag(key, bytes))) throw damagedObject(envelope.name)
    }
    const tableBytes = length.readUInt32BE()
    const tagsAt =
      end === 'front' ? lengthAt + TABLE_LENGTH_BYTES : lengthAt - tableBytes - TABLE_TAGS_BYTES
    // First, because a pack without a head has a user's bytes here, and the range of the next request would reveal them.
    await verify(length, tagsAt)
    if (tableBytes > DECODED_BYTES_MAX) throw damagedObject(envelope.name)
    const table = await this.#plain(envelope, tagsAt + TABLE_TAGS_BYTES, tableBytes)
    await verify(table, tagsAt + TAG_BYTES)
    return decodeTable(envelope.name, table, tableEnd - tableBytes)
  }

  async #plain(envelope: ObjectEnvelope, start: number, length: number): Promise<Buffer> {
    if (start < 0) throw damagedObject(envelope.name)
    const [from, to] = [Math.floor(start / PART_BYTES), Math.ceil((start + length) / PART_BYTES)]
    const bytes = (await this.parts(envelope, from, to)).subarray(start % PART_BYTES)
    if (bytes.length < length) throw damagedObject(envelope.name)
    return bytes.subarray(0, length)
  }

  /** Stops at the end of the object. */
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
