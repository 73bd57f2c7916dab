/**
 * CIDs, the content identifiers of chunks and manifests. All are CIDv1 with a sha2-256 hash. Chunks
 * use the `raw` codec (0x55), so a chunk has the same CID as a raw leaf in IPFS. Manifests use the
 * `protobuf` codec (0x50).
 *
 * Spec: https://github.com/multiformats/cid
 */
import { hash } from 'node:crypto'
import { bases } from 'multiformats/basics'
import { CID } from 'multiformats/cid'
import * as MultihashDigest from 'multiformats/hashes/digest'
import { DpsError } from '../base/index.js'

/** A sha2-256 hash (SHA-256, FIPS 180-4), 32 bytes long. */
export type Digest = Uint8Array
export type ChunkKind = 'chunk' | 'manifest'

export const DIGEST_BYTES = 32
/**
 * The multicodec code `raw`, used in the CIDs of chunks. See
 * https://github.com/multiformats/multicodec.
 */
export const CODEC_RAW = 0x55
/**
 * The multicodec code `protobuf`, used in the CIDs of manifests and therefore of published files
 * and folders.
 */
export const CODEC_MANIFEST = 0x50
/** The multihash code of sha2-256. */
export const CODE_SHA256 = 0x12
/**
 * Length, in bytes, of every binary CID in this project: one byte each for the version, codec, hash
 * function and digest length, followed by the digest.
 */
export const CID_BYTES = 4 + DIGEST_BYTES

// The longest text form of a CID (base2) has 289 characters. Input above this limit is rejected
// before decoding.
const CID_TEXT_MAX = 320

const ACCEPTED = 'a CIDv1 with codec raw (0x55) or protobuf (0x50) and a sha2-256 hash'

/**
 * Parses a CID (https://github.com/multiformats/cid) in any multibase encoding. Accepts a bare CID,
 * `/ipfs/<cid>` and `ipfs://<cid>`.
 *
 * @throws INVALID_ARGUMENT unless it is a CIDv1 with a sha2-256 hash and the codec of a chunk or
 *   manifest. In particular, the CIDs of IPFS UnixFS nodes (`Qm…`, `bafybei…`) are rejected
 */
export function parseCid(text: string): CID {
  const bare = text.replace(/^(?:\/ipfs\/|ipfs:\/\/)/, '')
  if (bare.length > CID_TEXT_MAX) throw badCid(`${bare.slice(0, 20)}…`, 'it is too long')
  if (/^Qm[1-9A-HJ-NP-Za-km-z]{44}$/.test(bare)) {
    throw badCid(text, 'it is a CIDv0, which identifies an IPFS UnixFS file')
  }
  const base = Object.values(bases).find((each) => bare.startsWith(each.prefix))
  if (base === undefined) throw badCid(text, 'its multibase prefix is unknown')
  let cid: CID
  try {
    cid = CID.decode(base.decode(bare))
  } catch (cause) {
    throw badCid(text, 'it is not a CID', cause)
  }
  return checkCid(cid, text)
}

/**
 * Validates a CID and returns it unchanged.
 * @throws INVALID_ARGUMENT unless it has the form that {@link cidOf} creates
 */
function checkCid(cid: CID, text?: string): CID {
  const why = faultOf(cid)
  if (why !== undefined) throw badCid(text ?? cid.toString(), why)
  return cid
}

function faultOf({ version, code, multihash, byteLength }: CID): string | undefined {
  if (version !== 1) return `version ${version} is not supported`
  if (code !== CODEC_RAW && code !== CODEC_MANIFEST)
    return `codec 0x${code.toString(16)} is not supported`
  if (multihash.code !== CODE_SHA256 || multihash.digest.byteLength !== DIGEST_BYTES) {
    return `its hash (code 0x${multihash.code.toString(16)}) is not supported`
  }
  // Padded varints would give the same chunk a second CID.
  return byteLength === CID_BYTES ? undefined : 'its encoding is not canonical'
}

function badCid(text: string, why: string, cause?: unknown): DpsError {
  return new DpsError('INVALID_ARGUMENT', `CID ${JSON.stringify(text)}: ${why}`, {
    cause,
    hint: `use ${ACCEPTED}`,
  })
}

/**
 * Formats a CID in the base58btc multibase encoding (`z…`), the form that commands and the API
 * display.
 */
export function formatCid(cid: CID): string {
  return `z${base58(cid.bytes)}`
}

const BASE58 = '123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz'
const GROUP_DIGITS = 3
const GROUP = 58 ** GROUP_DIGITS

/**
 * Encodes bytes as base58. It computes three digits at a time for speed, because a listing formats
 * thousands of CIDs.
 *
 * @param bytes must not start with a zero byte, which holds for every CID
 */
function base58(bytes: Uint8Array): string {
  // The groups are stored least significant first.
  const groups: number[] = []
  for (let at = 0; at < bytes.length; at++) {
    let carry = bytes[at]!
    for (let i = 0; i < groups.length; i++) {
      const value = (groups[i]! << 8) + carry
      carry = (value / GROUP) | 0
      groups[i] = value - carry * GROUP
    }
    if (carry > 0) groups.push(carry)
  }
  const codes: number[] = []
  for (let group of groups) {
    for (let i = 0; i < GROUP_DIGITS; i++) {
      codes.push(BASE58.charCodeAt(group % 58))
      group = (group / 58) | 0
    }
  }
  while (codes.at(-1) === BASE58.charCodeAt(0)) codes.pop()
  return String.fromCharCode(...codes.reverse())
}

/**
 * Builds the CID of a chunk or manifest from its digest.
 * @param digest the SHA-256 of its bytes
 * @throws INVALID_ARGUMENT unless the digest is 32 bytes long
 */
export function cidOf(kind: ChunkKind, digest: Digest): CID {
  if (digest.length !== DIGEST_BYTES) {
    throw new DpsError('INVALID_ARGUMENT', `a digest must be 32 bytes long, got ${digest.length}`)
  }
  const bytes = new Uint8Array(CID_BYTES)
  bytes.set([1, codecOf(kind), CODE_SHA256, DIGEST_BYTES])
  bytes.set(digest, CID_BYTES - DIGEST_BYTES)
  return cidOver(bytes)
}

/**
 * Wraps a binary CID in a `CID` object without copying it, because a directory can have thousands
 * of entries. The bytes must be a valid CID and must not be modified afterwards.
 * @internal
 */
export function cidOver(bytes: Uint8Array<ArrayBuffer>): CID {
  const digest = bytes.subarray(CID_BYTES - DIGEST_BYTES)
  const multihash = new MultihashDigest.Digest(CODE_SHA256, DIGEST_BYTES, digest, bytes.subarray(2))
  return new CID(1, bytes[1] as number, multihash, bytes)
}

/**
 * Decodes a binary CID.
 * @throws INVALID_ARGUMENT unless it has the form that {@link cidOf} creates
 */
export function cidOfBytes(bytes: Uint8Array): CID {
  // Fast path: the general decoder takes five times as long.
  if (isOwnForm(bytes)) return cidOver(new Uint8Array(bytes))
  try {
    return checkCid(CID.decode(bytes))
  } catch (cause) {
    if (cause instanceof DpsError) throw cause
    throw badCid(`${bytes.length} bytes`, 'they are not a CID', cause)
  }
}

function isOwnForm(bytes: Uint8Array): boolean {
  return (
    bytes.length === CID_BYTES &&
    bytes[0] === 1 &&
    (bytes[1] === CODEC_RAW || bytes[1] === CODEC_MANIFEST) &&
    bytes[2] === CODE_SHA256 &&
    bytes[3] === DIGEST_BYTES
  )
}

/** Returns the multicodec code used in the CID of a chunk or manifest. */
export function codecOf(kind: ChunkKind): number {
  return kind === 'chunk' ? CODEC_RAW : CODEC_MANIFEST
}

/**
 * Returns whether a CID identifies a chunk or a manifest, based on its codec.
 * @throws INVALID_ARGUMENT for any other codec
 */
export function kindOf(cid: CID): ChunkKind {
  if (cid.code === CODEC_RAW) return 'chunk'
  if (cid.code === CODEC_MANIFEST) return 'manifest'
  throw badCid(cid.toString(), `codec 0x${cid.code.toString(16)} is not supported`)
}

/**
 * Returns the digest inside a CID without copying it. For a manifest CID, this is the hash of the
 * manifest, not of the file's contents.
 */
export function digestOf(cid: CID): Digest {
  return cid.multihash.digest
}

/** Formats a digest as 64 lowercase hexadecimal digits. */
export function digestHex(digest: Digest): string {
  return bufferOver(digest).toString('hex')
}

/**
 * Converts a digest to a 32-character latin1 string for use as a key in maps and sets. To print a
 * digest, use {@link digestHex}.
 */
export function digestKey(digest: Digest): string {
  if (digest.length !== DIGEST_BYTES) return bufferOver(digest).toString('latin1')
  keyBytes ??= Buffer.alloc(DIGEST_BYTES)
  keyBytes.set(digest)
  return keyBytes.toString('latin1')
}

/**
 * Scratch buffer for `digestKey`. Copying a digest into it is much cheaper than creating a view,
 * for which V8 must first move a small array off its heap. It is allocated lazily, because the web
 * app also loads this file and has no `Buffer`.
 */
let keyBytes: Buffer | undefined

/** Converts a key from {@link digestKey} back into a digest. */
export function digestOfKey(key: string): Digest {
  return new Uint8Array(Buffer.from(key, 'latin1'))
}

/** Compares two digests bytewise, returning a negative number, zero or a positive number. */
export function compareDigests(a: Digest, b: Digest): number {
  return Buffer.compare(a, b)
}

/**
 * Computes the SHA-256 of `bytes` on the calling thread, which takes 0.6 ms per MiB. Use the
 * `HashPool` to hash many chunks.
 */
export function sha256(bytes: Uint8Array): Digest {
  return new Uint8Array(hash('sha256', bytes, 'buffer'))
}

/**
 * Verifies that the bytes of a single chunk or manifest match the given CID or digest, hashing
 * synchronously on the calling thread. It can't verify a whole file, because a file's CID is the
 * hash of its manifest.
 *
 * @throws DATA_LOSS if the bytes don't match the CID or digest
 */
export function verifyChunk(name: CID | Digest, bytes: Uint8Array): void {
  const expected = name instanceof Uint8Array ? name : digestOf(name)
  const actual = sha256(bytes)
  if (compareDigests(actual, expected) !== 0) {
    throw new DpsError(
      'DATA_LOSS',
      `bytes do not match their digest: expected ${digestHex(expected)}, got ${digestHex(actual)}`,
    )
  }
}

function bufferOver(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer as ArrayBuffer, bytes.byteOffset, bytes.byteLength)
}
