/**
 * Encrypts packs and snapshots with AES-256-GCM. An object is encrypted in parts of equal length,
 * so that any range can be decrypted on its own, and so that neither the object nor a ranged read
 * reveals chunk boundaries. See docs/internals/formats.md#vaults.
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
import type { HistoryKey } from '../../signed-history/index.js'
import type { NewObject } from '../stores/store.js'

export const PART_BYTES = 64 * 1024
export const TAG_BYTES = 16
export const SEALED_PART_BYTES = PART_BYTES + TAG_BYTES
const MARK = Buffer.from('dpv1')
const KEY_ID_BYTES = 4
const SALT_BYTES = 32
export const TRAILER_BYTES = MARK.length + KEY_ID_BYTES + SALT_BYTES
/**
 * Size of an object's header, in bytes. The header repeats the trailer and adds the number of
 * parts, because that number can't be derived from the size of a truncated object.
 */
export const HEADER_BYTES = TRAILER_BYTES + 4
/**
 * Number of 64 KiB parts to encrypt and hash before yielding to the event loop. This takes about
 * two milliseconds.
 */
const TURN_PARTS = 16

export const VAULT_FOLDERS = ['keys', 'packs', 'snapshots', 'catalogs'] as const
/** The top-level folder in which a vault object is stored. */
export type VaultFolder = (typeof VAULT_FOLDERS)[number]

/** The parameters that are needed to decrypt an object, apart from the secret key. */
export interface ObjectEnvelope {
  name: string
  keyId: string
  /** The salt from which the object's key is derived, in hex. */
  salt: string
  parts: number
}

/**
 * Returns the name under which an object with this hash is stored. Packs are spread over 256
 * subfolders, because FAT allows only about 10,000 names of this length in one folder.
 */
export function objectName(folder: VaultFolder, sha256: string): string {
  return folder === 'packs' ? `packs/${sha256.slice(0, 2)}/${sha256}` : `${folder}/${sha256}`
}

/**
 * Extracts the SHA-256 hash, in hex, from an object's name. The data of an intact object matches
 * this hash.
 */
export function hashInName(name: string): string {
  return name.slice(-64)
}

/** Checks whether `name` is a well-formed name for an object in `folder`. */
export function isObjectName(folder: VaultFolder, name: string): boolean {
  return /^[0-9a-f]{64}$/.test(hashInName(name)) && name === objectName(folder, hashInName(name))
}

/**
 * Rounds a size up according to the Padmé scheme (Nikitin et al., PETS 2019), and to a whole number
 * of parts. A full pack grows by at most 3%.
 */
export function paddedBytes(sizeBytes: number): number {
  const exponent = Math.floor(Math.log2(Math.max(2, sizeBytes)))
  const step = Math.max(PART_BYTES, 2 ** (exponent - Math.floor(Math.log2(exponent)) - 1))
  return Math.ceil(sizeBytes / step) * step
}

/**
 * Encrypts an object with a fresh random salt.
 *
 * @param plain the plaintext, in pieces of any length that add up to a whole number of parts
 * @param options.hasHeader if true, the object starts with its header, which replaces the first
 *   {@link HEADER_BYTES} of the first piece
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
    // Free the buffers now. Otherwise a second copy of the object would stay in memory until
    // garbage collection.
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
 * Replaces the first bytes of the plaintext with bytes whose ciphertext is the header. GCM is a
 * stream cipher, so these are the header XORed with the key stream. The header is then readable
 * without a key, but is still an ordinary piece of the first part. No offsets change, and a version
 * that doesn't know about headers still reads the object correctly.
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

/** Returns the stored size, in bytes, of an encrypted object with this number of parts. */
export function sealedBytes({ parts }: Pick<ObjectEnvelope, 'parts'>): number {
  return parts * SEALED_PART_BYTES + TRAILER_BYTES
}

/**
 * Checks whether a size is valid for an encrypted object. This detects nearly all truncated
 * objects.
 */
export function isObjectSize(sizeBytes: number): boolean {
  return sizeBytes > TRAILER_BYTES && (sizeBytes - TRAILER_BYTES) % SEALED_PART_BYTES === 0
}

/**
 * Returns the number of encrypted parts in an object, based on its size.
 *
 * @throws DATA_LOSS if the size is not valid for an object
 */
export function partsIn({ name, sizeBytes }: { name: string; sizeBytes: number }): number {
  if (!isObjectSize(sizeBytes)) throw corruptObject(name)
  return (sizeBytes - TRAILER_BYTES) / SEALED_PART_BYTES
}

/**
 * Returns the id of the key that encrypts an object, or undefined if the object has no valid
 * trailer.
 *
 * @param end the whole object, or its last bytes
 */
export function keyIdInTrailer(end: Buffer): string | undefined {
  const trailer = end.subarray(-TRAILER_BYTES)
  if (!trailer.subarray(0, MARK.length).equals(MARK)) return undefined
  return trailer.toString('hex', MARK.length, MARK.length + KEY_ID_BYTES)
}

/**
 * Reads an object's decryption parameters from its trailer.
 *
 * @throws DATA_LOSS if the trailer is not valid
 */
export function envelopeOf(name: string, parts: number, trailer: Buffer): ObjectEnvelope {
  const keyId = keyIdInTrailer(trailer)
  if (keyId === undefined) throw corruptObject(name)
  return { name, parts, keyId, salt: trailer.toString('hex', MARK.length + KEY_ID_BYTES) }
}

/**
 * Reads an object's decryption parameters from the header in its first bytes.
 *
 * @throws DATA_LOSS if the bytes are not a valid header
 */
export function envelopeInHeader(name: string, beginning: Buffer): ObjectEnvelope {
  if (beginning.length < HEADER_BYTES) throw corruptObject(name)
  return envelopeOf(
    name,
    beginning.readUInt32BE(TRAILER_BYTES),
    beginning.subarray(0, TRAILER_BYTES),
  )
}

/**
 * Decrypts and authenticates consecutive parts of an object.
 *
 * @param first the index of the first part in `sealed`
 * @returns the plaintext of each part, or undefined for a part that fails authentication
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
 * Decrypts consecutive parts without checking their authentication tags. The caller must verify any
 * bytes that it uses against a digest or a {@link tableTag}.
 *
 * @param first the index of the first part in `sealed`. The last part may be incomplete.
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
 * Returns the tag that authenticates a pack's table, or the table's length, when the tags of the
 * encrypted parts can't be checked. The tag is HMAC-SHA-256, truncated to 16 bytes. A plain hash
 * would not be enough: with a stream cipher, a store that guesses the table could replace both the
 * table and its hash.
 */
export function tableTag({ secret }: Pick<HistoryKey, 'secret'>, bytes: Uint8Array): Buffer {
  const key = Buffer.from(hkdfSync('sha256', secret, '', 'dps-node/vault/tables', 32))
  return createHmac('sha256', key).update(bytes).digest().subarray(0, TAG_BYTES)
}

/**
 * Returns the smallest size to which an encrypted object can be truncated while still containing
 * the first `plainBytes` bytes of its plaintext.
 */
export function sealedBytesFor(plainBytes: number): number {
  return plainBytes + TAG_BYTES * Math.max(0, Math.ceil(plainBytes / PART_BYTES) - 1)
}

/** Creates the DATA_LOSS error for a corrupt object. */
export function corruptObject(name: string, cause?: unknown): DpsError {
  return new DpsError('DATA_LOSS', `${name} is damaged`, { cause })
}

/**
 * Derives the encryption key of one object. The folder is an input, so that the store can't pass
 * off a pack that contains a user's file as a snapshot.
 */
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
