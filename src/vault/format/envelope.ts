/**
 * The encryption of packs and snapshots: AES-256-GCM in parts of equal length, so that a range can be read alone, and
 * so that neither an object nor a read shows where a chunk ends. See docs/internals/formats.md#vaults.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  hkdfSync,
  randomBytes,
} from 'node:crypto'
import { DpsError, freeEach, yieldEvery } from '../../base/index.js'
import type { HistoryKey } from '../../chain/index.js'
import type { NewObject } from '../stores/store.js'

export const PART_BYTES = 64 * 1024
export const TAG_BYTES = 16
export const SEALED_PART_BYTES = PART_BYTES + TAG_BYTES
const MARK = Buffer.from('dpv1')
const KEY_ID_BYTES = 4
const SALT_BYTES = 32
export const TRAILER_BYTES = MARK.length + KEY_ID_BYTES + SALT_BYTES
/** The header repeats the trailer and adds the number of parts, which the size of a truncated object no longer tells. */
export const HEADER_BYTES = TRAILER_BYTES + 4
/** Encrypting and hashing this many parts takes about two milliseconds. */
const TURN_PARTS = 16

export const VAULT_FOLDERS = ['keys', 'packs', 'snapshots', 'catalogs'] as const
/** The folder of an object. */
export type VaultFolder = (typeof VAULT_FOLDERS)[number]

/** All that is needed to decrypt an object, besides the secret. */
export interface ObjectEnvelope {
  name: string
  keyId: string
  /** In hexadecimal digits. */
  salt: string
  parts: number
}

/** Packs are spread over 256 folders, because FAT allows only about 10,000 such names in one. */
export function objectName(folder: VaultFolder, sha256: string): string {
  return folder === 'packs' ? `packs/${sha256.slice(0, 2)}/${sha256}` : `${folder}/${sha256}`
}

/** The sha2-256 that an object with this name must have, in hexadecimal digits. */
export function hashInName(name: string): string {
  return name.slice(-64)
}

export function isObjectName(folder: VaultFolder, name: string): boolean {
  return /^[0-9a-f]{64}$/.test(hashInName(name)) && name === objectName(folder, hashInName(name))
}

/** Rounds up by Padmé (Nikitin et al., PETS 2019), and to whole parts. A full pack grows by 3 % at most. */
export function paddedBytes(sizeBytes: number): number {
  const exponent = Math.floor(Math.log2(Math.max(2, sizeBytes)))
  const step = Math.max(PART_BYTES, 2 ** (exponent - Math.floor(Math.log2(exponent)) - 1))
  return Math.ceil(sizeBytes / step) * step
}

/**
 * Encrypts an object with a new salt.
 *
 * @param plain pieces of any length, which add up to whole parts
 * @param options.hasHeader replaces the first {@link HEADER_BYTES} of the first piece, so that the object begins with its header
 */
export async function sealObject(
  folder: Exclude<VaultFolder, 'keys'>,
  key: HistoryKey,
  plain: readonly Uint8Array[],
  { hasHeader = false } = {},
): Promise<{ object: NewObject; envelope: ObjectEnvelope }> {
  const salt = randomBytes(SALT_BYTES)
  const secret = objectSecret(key, salt, folder)
  const parts = plain.reduce((sum, { length }) => sum + length, 0) / PART_BYTES
  const trailer = Buffer.concat([MARK, Buffer.from(key.id, 'hex'), salt])
  const pieces: Uint8Array[] = []
  const hash = createHash('sha256')
  const add = (piece: Uint8Array) => {
    hash.update(piece)
    pieces.push(piece)
  }
  const turn = yieldEvery(TURN_PARTS)
  let number = 0
  for (const part of partsOf(hasHeader ? withHeader(plain, secret, trailer, parts) : plain)) {
    const cipher = createCipheriv('aes-256-gcm', secret, nonceOf(parts, number++))
    const encrypted = part.map((piece) => cipher.update(piece))
    add(Buffer.concat([...encrypted, cipher.final(), cipher.getAuthTag()]))
    // Otherwise they would wait for the garbage collector, as a second copy of the object.
    freeEach(encrypted)
    await turn()
  }
  add(trailer)
  const sha256 = hash.digest('hex')
  const name = objectName(folder, sha256)
  return {
    object: { name, pieces, sizeBytes: sealedBytes({ parts }), sha256 },
    envelope: { name, keyId: key.id, salt: salt.toString('hex'), parts },
  }
}

/**
 * Replaces the first plain bytes by those that encrypt to the header. GCM is a stream cipher, so they are the header
 * XOR the key stream. The header is then readable without a key, and yet an ordinary piece of the first part: no offset
 * moves, and a program that doesn't know headers reads the object correctly.
 */
function withHeader(
  [first, ...others]: readonly Uint8Array[],
  secret: Buffer,
  trailer: Buffer,
  parts: number,
): Uint8Array[] {
  const header = Buffer.concat([trailer], HEADER_BYTES)
  header.writeUInt32BE(parts, TRAILER_BYTES)
  const plainHeader = createCipheriv('aes-256-gcm', secret, nonceOf(parts, 0)).update(header)
  return [plainHeader, first!.subarray(HEADER_BYTES), ...others]
}

function* partsOf(plain: readonly Uint8Array[]): Generator<Uint8Array[]> {
  let part: Uint8Array[] = []
  let room = PART_BYTES
  for (let rest of plain) {
    while (rest.length >= room) {
      yield [...part, rest.subarray(0, room)]
      rest = rest.subarray(room)
      part = []
      room = PART_BYTES
    }
    part.push(rest)
    room -= rest.length
  }
}

export function sealedBytes({ parts }: Pick<ObjectEnvelope, 'parts'>): number {
  return parts * SEALED_PART_BYTES + TRAILER_BYTES
}

/** False for nearly every object that was cut. */
export function isObjectSize(sizeBytes: number): boolean {
  return sizeBytes > TRAILER_BYTES && (sizeBytes - TRAILER_BYTES) % SEALED_PART_BYTES === 0
}

/** The number of parts of an object. @throws DATA_LOSS if no object has this size */
export function partsIn({ name, sizeBytes }: { name: string; sizeBytes: number }): number {
  if (!isObjectSize(sizeBytes)) throw damagedObject(name)
  return (sizeBytes - TRAILER_BYTES) / SEALED_PART_BYTES
}

/** @param end an object, or its last bytes. @returns undefined if it has no trailer */
export function keyIdInTrailer(end: Buffer): string | undefined {
  const trailer = end.subarray(-TRAILER_BYTES)
  if (!trailer.subarray(0, MARK.length).equals(MARK)) return undefined
  return trailer.toString('hex', MARK.length, MARK.length + KEY_ID_BYTES)
}

/** @throws DATA_LOSS */
export function envelopeOf(name: string, parts: number, trailer: Buffer): ObjectEnvelope {
  const keyId = keyIdInTrailer(trailer)
  if (keyId === undefined) throw damagedObject(name)
  return { name, parts, keyId, salt: trailer.toString('hex', MARK.length + KEY_ID_BYTES) }
}

/** Reads the envelope from the first bytes of an object. @throws DATA_LOSS if they are not a header */
export function envelopeInHeader(name: string, beginning: Buffer): ObjectEnvelope {
  if (beginning.length < HEADER_BYTES) throw damagedObject(name)
  return envelopeOf(
    name,
    beginning.readUInt32BE(TRAILER_BYTES),
    beginning.subarray(0, TRAILER_BYTES),
  )
}

/**
 * Decrypts consecutive parts.
 *
 * @param first the number of the first part in `sealed`
 * @returns undefined for each part that was changed
 */
export function openParts(
  { name, salt, parts }: ObjectEnvelope,
  key: Pick<HistoryKey, 'secret'>,
  first: number,
  sealed: Uint8Array,
): (Buffer | undefined)[] {
  const secret = objectSecret(key, Buffer.from(salt, 'hex'), name.slice(0, name.indexOf('/')))
  return Array.from({ length: Math.floor(sealed.length / SEALED_PART_BYTES) }, (_, at) => {
    const part = sealed.subarray(at * SEALED_PART_BYTES, (at + 1) * SEALED_PART_BYTES)
    const cipher = createDecipheriv('aes-256-gcm', secret, nonceOf(parts, first + at))
    const plain = cipher.setAuthTag(part.subarray(PART_BYTES)).update(part.subarray(0, PART_BYTES))
    try {
      cipher.final()
      return plain
    } catch {
      return undefined
    }
  })
}

/**
 * Decrypts consecutive parts without checking their tags, so the caller must verify whatever it uses by a digest or a {@link tableTag}.
 *
 * @param first the number of the first part in `sealed`. The last part may be incomplete
 */
export function decryptUnverified(
  { name, salt, parts }: ObjectEnvelope,
  key: Pick<HistoryKey, 'secret'>,
  first: number,
  sealed: Uint8Array,
): Buffer {
  const secret = objectSecret(key, Buffer.from(salt, 'hex'), name.slice(0, name.indexOf('/')))
  const plain: Buffer[] = []
  for (let at = 0; at < sealed.length; at += SEALED_PART_BYTES) {
    const cipher = createDecipheriv('aes-256-gcm', secret, nonceOf(parts, first + plain.length))
    plain.push(cipher.update(sealed.subarray(at, at + PART_BYTES)))
  }
  return Buffer.concat(plain)
}

/**
 * Returns the tag that authenticates a pack's table, or its length, where the tags of the parts can't be checked. It is
 * HMAC-SHA-256, truncated to 16 bytes. A plain hash wouldn't do, because a stream cipher lets a store that guesses a
 * table replace both the table and its hash.
 */
export function tableTag({ secret }: Pick<HistoryKey, 'secret'>, bytes: Uint8Array): Buffer {
  const key = Buffer.from(hkdfSync('sha256', secret, '', 'dps-node/vault/tables', 32))
  return createHmac('sha256', key).update(bytes).digest().subarray(0, TAG_BYTES)
}

/** Returns the size to which an object can be truncated without losing any of its first `plainBytes`. */
export function sealedBytesFor(plainBytes: number): number {
  return plainBytes + TAG_BYTES * Math.max(0, Math.ceil(plainBytes / PART_BYTES) - 1)
}

export function damagedObject(name: string, cause?: unknown): DpsError {
  return new DpsError('DATA_LOSS', `${name} is damaged`, { cause })
}

/** The folder is part of it, so that the store can't pass a pack with a user's file off as a snapshot. */
function objectSecret(
  { secret }: Pick<HistoryKey, 'secret'>,
  salt: Uint8Array,
  folder: string,
): Buffer {
  return Buffer.from(hkdfSync('sha256', secret, salt, `dps-node/vault/${folder}`, 32))
}

function nonceOf(parts: number, number: number): Buffer {
  const nonce = Buffer.alloc(12)
  nonce.writeUInt32BE(parts, 4)
  nonce.writeUInt32BE(number, 8)
  return nonce
}
