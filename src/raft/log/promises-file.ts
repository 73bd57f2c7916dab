/**
 * The promises file: a second copy, next to the database, of the state that other members rely on
 * (this replica's term, vote and durable log position).
 *
 * After corruption (a lost table or a truncated log), LevelDB may open in an older state than it
 * had acknowledged, without reporting an error. A replica that lost its vote could vote twice, and
 * a replica that lost entries could help elect a leader that doesn't have them. This file is
 * therefore updated after the database for each new term or vote, and periodically with the last
 * durable entry. If the database is behind this file, it has lost data, and the vote can be
 * recovered from here.
 *
 * The file has two 512-byte slots, at offsets 0 and 4096. They are written alternately, so that an
 * interrupted write leaves the other slot intact:
 *
 * | at | bytes | |
 * |---|---|---|
 * | 0 | 4 | `DPSP` |
 * | 4 | 1 | version: 1 |
 * | 5 | 1 | length of the vote, 0 for none |
 * | 6 | 1 | flags (1: corrupt, 2: the log was closed) |
 * | 7 | 1 | 0 |
 * | 8 | 8 | sequence number: the slot with the higher one is valid |
 * | 16 | 8 | term |
 * | 24 | 8, 8 | index and term of a durable entry that has not been replaced; 0, 0 for none |
 * | 40 | 8 | generation of the state machine's data |
 * | 48 | | vote |
 * | 508 | 4 | CRC-32C of the preceding bytes |
 *
 * A third slot, at offset 8192, records the last entry of the log. It is written after each batch
 * but not synced, so it may be stale after a power loss. It is only used if its sequence number
 * matches that of the valid slot.
 */
import { type FileHandle, open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { crc32c, DpsError, writeFileDurably } from '../../base/index.js'
import { readWholeFile } from '../../leveldb/index.js'
import type { NodeId } from '../core/configuration.js'
import { nodeIdFrom, readUint64, writeUint64 } from './entry-codec.js'

const SLOT_BYTES = 512
/** Distance between the slots, in bytes, chosen so that they never share a disk sector. */
const SLOT_PITCH_BYTES = 4096
const AT_END_SLOT = 2 * SLOT_PITCH_BYTES
const FILE_BYTES = AT_END_SLOT + SLOT_BYTES
const AT_VOTE = 48
const AT_CRC = SLOT_BYTES - 4
const MAGIC = 0x44505350
const VERSION = 1
const VOTE_BYTES_MAX = 255
const FLAG_CORRUPT = 1
const FLAG_CLOSED = 2

export interface Promises {
  term: number
  vote: NodeId | undefined
  /**
   * Position of an entry that must be in the log, unless a snapshot has replaced it. Index 0 means
   * none.
   */
  kept: { index: number; term: number }
  generation: number
  /**
   * Whether the database was found to be corrupt. The database itself may not have recorded that
   * yet.
   */
  corrupt?: boolean
  /** Whether the log was closed cleanly, in which case `kept` is its last entry. */
  isClosed?: boolean
}

/**
 * Reads and writes the promises file, alternating between two slots so that a torn write can't
 * destroy the previous contents.
 */
export class PromisesFile {
  readonly #path: string
  #file: FileHandle | undefined
  #sequence = 0
  /** The pending contents of the third slot, waiting to be written. */
  #nextEnd: Buffer | undefined
  #writingEnd: Promise<void> | undefined

  constructor(path: string) {
    this.#path = path
  }

  /**
   * Opens and reads the file, if it exists.
   *
   * @returns its contents, or undefined if the file doesn't exist or no slot is intact
   * @throws FAILED_PRECONDITION if a newer version wrote it
   */
  async open(): Promise<Promises | undefined> {
    const file = await open(this.#path, 'r+').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined
      throw error
    })
    if (file === undefined) return undefined
    this.#file = file
    const bytes = Buffer.alloc(FILE_BYTES)
    // Read each slot separately, because a longer read would silently stop at a bad sector.
    const slots = [0, SLOT_PITCH_BYTES, AT_END_SLOT].map((at) =>
      file.read(bytes, at, SLOT_BYTES, at),
    )
    await Promise.all(slots).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EIO') throw error
      // A slot in a bad sector can't be written either, so copy the readable slots to a new file.
      await this.close()
      const readable = await readWholeFile(this.#path)
      readable.copy(bytes)
      await writeFileDurably(this.#path, bytes)
      this.#file = await open(this.#path, 'r+')
    })
    let newest: Promises | undefined
    for (const at of [0, SLOT_PITCH_BYTES]) {
      const slot = decodePromises(bytes.subarray(at, at + SLOT_BYTES))
      if (slot === undefined || slot.sequence < this.#sequence) continue
      this.#sequence = slot.sequence
      newest = slot.promises
    }
    const end = decodePromises(bytes.subarray(AT_END_SLOT))
    if (newest === undefined || end?.sequence !== this.#sequence) return newest
    const { kept, isClosed } = end.promises
    return { ...newest, kept, ...(isClosed && { isClosed }) }
  }

  /**
   * Writes the next slot and syncs it to disk. Must not be called again until the returned promise
   * resolves.
   */
  async write(promises: Promises): Promise<void> {
    this.#file ??= await this.#create()
    this.#sequence++
    const slot = encodePromises(this.#sequence, promises)
    const at = (this.#sequence % 2) * SLOT_PITCH_BYTES
    const { bytesWritten } = await this.#file.write(slot, 0, SLOT_BYTES, at)
    if (bytesWritten < SLOT_BYTES) {
      throw new DpsError('RESOURCE_EXHAUSTED', `${this.#path}: the disk is full`)
    }
    await this.#file.datasync()
  }

  /**
   * Records the last durable entry without waiting for the disk. The next {@link write} supersedes
   * it. Failures are ignored.
   */
  noteEnd(kept: Promises['kept'], { isClosed = false } = {}): void {
    const promises = { term: 0, vote: undefined, generation: 0, kept, isClosed }
    this.#nextEnd = encodePromises(this.#sequence, promises)
    this.#writingEnd ??= this.#writeEnd()
  }

  async #writeEnd(): Promise<void> {
    for (let slot = this.#nextEnd; slot !== undefined; slot = this.#nextEnd) {
      this.#nextEnd = undefined
      await this.#file?.write(slot, 0, SLOT_BYTES, AT_END_SLOT).catch(() => {})
    }
    this.#writingEnd = undefined
  }

  /** Waits for any pending write of the third slot, then closes the file. */
  async close(): Promise<void> {
    await this.#writingEnd
    const file = this.#file
    this.#file = undefined
    await file?.close()
  }

  /**
   * Creates the file at its full length. Later writes need no additional space, so a vote can be
   * recorded even if the disk is full.
   */
  async #create(): Promise<FileHandle> {
    const file = await open(this.#path, 'w+', 0o600)
    await file.write(Buffer.alloc(FILE_BYTES), 0, FILE_BYTES, 0)
    await file.sync()
    const directory = await open(dirname(this.#path)).catch(() => undefined)
    await directory?.sync().catch(() => {})
    await directory?.close()
    return file
  }
}

/** Encodes one 512-byte slot of the promises file, including its checksum. */
export function encodePromises(sequence: number, promises: Promises): Buffer {
  const { term, vote, kept, generation, corrupt, isClosed } = promises
  const slot = Buffer.alloc(SLOT_BYTES)
  const id = Buffer.from(vote ?? '')
  if (id.length > VOTE_BYTES_MAX) {
    throw new DpsError('INVALID_ARGUMENT', `raft: the node id is too long: ${id.length} bytes`)
  }
  slot.writeUInt32BE(MAGIC)
  slot[4] = VERSION
  slot[5] = id.length
  slot[6] = corrupt ? FLAG_CORRUPT : isClosed ? FLAG_CLOSED : 0
  writeUint64(slot, sequence, 8)
  writeUint64(slot, term, 16)
  writeUint64(slot, kept.index, 24)
  writeUint64(slot, kept.term, 32)
  writeUint64(slot, generation, 40)
  slot.set(id, AT_VOTE)
  slot.writeUInt32BE(crc32c(slot.subarray(0, AT_CRC)), AT_CRC)
  return slot
}

/**
 * Decodes one slot of the promises file.
 * @returns undefined if the slot is corrupt or unused
 */
export function decodePromises(slot: Buffer): { sequence: number; promises: Promises } | undefined {
  if (slot.length !== SLOT_BYTES || slot.readUInt32BE() !== MAGIC) return undefined
  if (slot.readUInt32BE(AT_CRC) !== crc32c(slot.subarray(0, AT_CRC))) return undefined
  if (slot[4] !== VERSION) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the Raft promises file has an unknown version: ${slot[4]}`,
      {
        hint: 'use the dps-node version that wrote it, or a newer one',
      },
    )
  }
  const voteBytes = slot[5]!
  try {
    return {
      sequence: readUint64(slot, 8),
      promises: {
        term: readUint64(slot, 16),
        vote:
          voteBytes === 0
            ? undefined
            : nodeIdFrom(slot.toString('utf8', AT_VOTE, AT_VOTE + voteBytes)),
        kept: { index: readUint64(slot, 24), term: readUint64(slot, 32) },
        generation: readUint64(slot, 40),
        ...(slot[6] === FLAG_CORRUPT && { corrupt: true }),
        ...(slot[6] === FLAG_CLOSED && { isClosed: true }),
      },
    }
  } catch {
    return undefined
  }
}
