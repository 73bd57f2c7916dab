/**
 * The promises file: a second copy of the promises that this replica made to others, beside its
 * database.
 *
 * After damage (a lost table, a truncated log) LevelDB may open in an older state than it had
 * acknowledged, and report no error. A replica that forgot its vote could vote twice. One that
 * forgot entries could help to elect a leader without them. So this file is updated after the
 * database for each new term or vote, and from time to time with the last durable entry. If the
 * database is behind this file, it has lost data; the vote can then be read from here.
 *
 * The file has two slots of 512 bytes, at 0 and 4096. They are written in turn, so that an
 * interrupted write leaves the other one intact:
 *
 * | at | bytes | |
 * |---|---|---|
 * | 0 | 4 | `DPSP` |
 * | 4 | 1 | version: 1 |
 * | 5 | 1 | length of the vote, 0 for none |
 * | 6 | 1 | flags (1: damaged, 2: the log was closed) |
 * | 7 | 1 | 0 |
 * | 8 | 8 | sequence: the slot with the higher one is valid |
 * | 16 | 8 | term |
 * | 24 | 8, 8 | index and term of an entry that is durable and was not replaced since; 0, 0 for none |
 * | 40 | 8 | generation of the state machine's data |
 * | 48 | | vote |
 * | 508 | 4 | CRC-32C of the bytes before it |
 *
 * A third slot, at 8192, names the last entry of the log. It is written after each batch, but not synced, so after a power
 * cut it may be outdated. It counts only while its sequence is that of the valid slot. Version 0.2.0 ignores it.
 */
import { type FileHandle, open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { crc32c, DpsError, writeFileDurably } from '../../base/index.js'
import { readWholeFile } from '../../leveldb/index.js'
import type { NodeId } from '../core/configuration.js'
import { nodeIdFrom, readUint64, writeUint64 } from './entry-codec.js'

const SLOT_BYTES = 512
/** Distance between the slots, so that no disk sector contains both. */
const SLOT_PITCH_BYTES = 4096
const AT_END_SLOT = 2 * SLOT_PITCH_BYTES
const FILE_BYTES = AT_END_SLOT + SLOT_BYTES
const AT_VOTE = 48
const AT_CRC = SLOT_BYTES - 4
const MAGIC = 0x44505350
const VERSION = 1
const VOTE_BYTES_MAX = 255
const FLAG_DAMAGED = 1
const FLAG_CLOSED = 2

export interface Promises {
  term: number
  vote: NodeId | undefined
  /** An entry that must be in the log, unless a snapshot replaced it; index 0: none. */
  kept: { index: number; term: number }
  generation: number
  /** True when the database was found damaged, but may not have recorded that itself yet. */
  damaged?: boolean
  /** True if the log was closed normally, and `kept` is its last entry. */
  isClosed?: boolean
}

export class PromisesFile {
  readonly #path: string
  #file: FileHandle | undefined
  #sequence = 0
  /** The content of the third slot that is not written yet. */
  #nextEnd: Buffer | undefined
  #writingEnd: Promise<void> | undefined

  constructor(path: string) {
    this.#path = path
  }

  /**
   * Opens the file if it exists.
   *
   * @returns its contents; undefined when the file doesn't exist or no slot is intact
   * @throws FAILED_PRECONDITION when a newer version wrote it
   */
  async open(): Promise<Promises | undefined> {
    const file = await open(this.#path, 'r+').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined
      throw error
    })
    if (file === undefined) return undefined
    this.#file = file
    const bytes = Buffer.alloc(FILE_BYTES)
    // One slot at a time, because a longer read would just end before a bad sector.
    const slots = [0, SLOT_PITCH_BYTES, AT_END_SLOT].map((at) =>
      file.read(bytes, at, SLOT_BYTES, at),
    )
    await Promise.all(slots).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EIO') throw error
      // A slot in a bad sector could not be written either, so the readable ones move to a new file.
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

  /** Resolves when the contents are durable. Call it again only after that. */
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

  /** Records the last durable entry without waiting for the disk. The next {@link write} replaces it. Failures are ignored. */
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

  async close(): Promise<void> {
    await this.#writingEnd
    const file = this.#file
    this.#file = undefined
    await file?.close()
  }

  /**
   * Creates the file in its full length. Later writes need no more space, so a vote can be written
   * even if the disk is full.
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

export function encodePromises(sequence: number, promises: Promises): Buffer {
  const { term, vote, kept, generation, damaged, isClosed } = promises
  const slot = Buffer.alloc(SLOT_BYTES)
  const id = Buffer.from(vote ?? '')
  if (id.length > VOTE_BYTES_MAX) {
    throw new DpsError('INVALID_ARGUMENT', `raft: the node id is too long: ${id.length} bytes`)
  }
  slot.writeUInt32BE(MAGIC)
  slot[4] = VERSION
  slot[5] = id.length
  slot[6] = damaged ? FLAG_DAMAGED : isClosed ? FLAG_CLOSED : 0
  writeUint64(slot, sequence, 8)
  writeUint64(slot, term, 16)
  writeUint64(slot, kept.index, 24)
  writeUint64(slot, kept.term, 32)
  writeUint64(slot, generation, 40)
  slot.set(id, AT_VOTE)
  slot.writeUInt32BE(crc32c(slot.subarray(0, AT_CRC)), AT_CRC)
  return slot
}

/** @returns undefined for a damaged or unused slot */
export function decodePromises(slot: Buffer): { sequence: number; promises: Promises } | undefined {
  if (slot.length !== SLOT_BYTES || slot.readUInt32BE() !== MAGIC) return undefined
  if (slot.readUInt32BE(AT_CRC) !== crc32c(slot.subarray(0, AT_CRC))) return undefined
  if (slot[4] !== VERSION) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the Raft promises file has the unknown version ${slot[4]}`,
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
        ...(slot[6] === FLAG_DAMAGED && { damaged: true }),
        ...(slot[6] === FLAG_CLOSED && { isClosed: true }),
      },
    }
  } catch {
    return undefined
  }
}
