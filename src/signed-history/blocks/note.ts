/**
 * Signed notes: a human-readable text followed by its signatures. The format is specified at
 * https://c2sp.org/signed-note and can be read by Go's `golang.org/x/mod/sumdb/note`.
 *
 * A signer is identified by its peer id, which embeds its public key, so signatures can be verified
 * without a list of keys.
 */
import { createPublicKey, hash, type KeyObject, verify } from 'node:crypto'
import { base58btc } from 'multiformats/bases/base58'
import { DpsError } from '../../base/index.js'

export interface NoteSignature {
  /** The peer id of the signer. */
  readonly signer: string
  /** An Ed25519 signature of the text, 64 bytes. */
  readonly signature: Uint8Array
}

export interface Note {
  /** The signed text, which ends with a newline. */
  readonly text: string
  readonly signatures: readonly NoteSignature[]
}

const NOTE_BYTES_MAX = 2 ** 16
/** Maximum number of signatures in one note. A Raft cluster has far fewer voters. */
const SIGNATURES_MAX = 100
const SIGNATURE_BYTES = 64
const KEY_ID_BYTES = 4
const PUBLIC_KEY_BYTES = 32
const ALGORITHM_ED25519 = 1

/**
 * Prefix of an Ed25519 peer id. The peer id is the base58btc encoding of this prefix followed by
 * the public key.
 */
const PEER_ID_PREFIX = Uint8Array.of(0x00, 0x24, 0x08, 0x01, 0x12, 0x20)
const PEER_ID_TEXT_MAX = 64

/**
 * Formats a signed note (https://c2sp.org/signed-note): the text, an empty line, and one line per
 * signature.
 *
 * @throws INVALID_ARGUMENT if a signer is not an Ed25519 peer id
 */
export function formatNote({ text, signatures }: Note): string {
  const lines = signatures.map(({ signer, signature }) => {
    const bytes = Buffer.concat([keyId(signer, publicKeyOf(signer)), signature])
    return `— ${signer} ${bytes.toString('base64')}\n`
  })
  return `${text}\n${lines.join('')}`
}

/**
 * Parses a signed note without verifying its signatures. Only the exact output of `formatNote` is
 * accepted.
 *
 * @throws INVALID_ARGUMENT for any other text
 */
export function parseNote(note: string): Note {
  if (note.length > NOTE_BYTES_MAX) throw invalid(`it is too long (${note.length} characters)`)
  const end = note.lastIndexOf('\n\n') + 1
  if (end === 0) throw invalid('no signatures follow the text')
  const lines = note.slice(end + 1).split('\n')
  if (lines.pop() !== '') throw invalid('it is truncated')
  if (lines.length > SIGNATURES_MAX) throw invalid(`it has too many signatures (${lines.length})`)
  const parsed = { text: note.slice(0, end), signatures: lines.map(parseSignature) }
  if (formatNote(parsed) !== note) throw invalid('it is not in canonical form')
  return parsed
}

function parseSignature(line: string): NoteSignature {
  const [, signer, base64] = /^\u2014 ([^ ]+) ([A-Za-z0-9+/=]+)$/.exec(line) ?? []
  if (signer === undefined) throw invalid('a signature line is malformed')
  const bytes = new Uint8Array(Buffer.from(base64!, 'base64'))
  if (bytes.length !== KEY_ID_BYTES + SIGNATURE_BYTES) {
    throw invalid(`the signature of ${signer} has the wrong length`)
  }
  return { signer, signature: bytes.subarray(KEY_ID_BYTES) }
}

/**
 * Verifies an Ed25519 signature (RFC 8032) of `text`.
 *
 * @throws INVALID_ARGUMENT if the signer is not an Ed25519 peer id
 */
export function isSignedBy(text: string, { signer, signature }: NoteSignature): boolean {
  return verify(null, Buffer.from(text), nodeKeyOf(signer), signature)
}

/**
 * Returns the public key that verifies a node's signatures.
 *
 * @throws INVALID_ARGUMENT if `peerId` is not an Ed25519 peer id
 */
function nodeKeyOf(peerId: string): KeyObject {
  const x = Buffer.from(publicKeyOf(peerId)).toString('base64url')
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
}

/**
 * Computes the key id that precedes a signature. Verifiers that keep a list of keys use it to
 * select the right key.
 */
function keyId(signer: string, publicKey: Uint8Array, algorithm = ALGORITHM_ED25519): Uint8Array {
  const named = Buffer.concat([Buffer.from(`${signer}\n`), Uint8Array.of(algorithm), publicKey])
  return hash('sha256', named, 'buffer').subarray(0, KEY_ID_BYTES)
}

function verifierKey(publicKey: Uint8Array): Uint8Array {
  return Uint8Array.of(ALGORITHM_ED25519, ...publicKey)
}

/**
 * Returns the verifier key, in the form `name+id+key`, that other programs need to verify a peer's
 * signatures.
 *
 * @throws INVALID_ARGUMENT if the signer is not an Ed25519 peer id
 */
export function formatVerifier(signer: string): string {
  const publicKey = publicKeyOf(signer)
  const id = Buffer.from(keyId(signer, publicKey)).toString('hex')
  return `${signer}+${id}+${Buffer.from(verifierKey(publicKey)).toString('base64')}`
}

/**
 * Extracts the raw public key from a peer id.
 *
 * @throws INVALID_ARGUMENT if `peerId` is not an Ed25519 peer id
 */
function publicKeyOf(peerId: string): Uint8Array {
  if (peerId.length <= PEER_ID_TEXT_MAX) {
    const bytes = decodeBase58(peerId)
    const isEd25519 =
      bytes?.length === PEER_ID_PREFIX.length + PUBLIC_KEY_BYTES &&
      PEER_ID_PREFIX.every((byte, at) => bytes[at] === byte)
    if (isEd25519) return bytes.subarray(PEER_ID_PREFIX.length)
  }
  throw invalid(`${JSON.stringify(peerId.slice(0, PEER_ID_TEXT_MAX))} is not an Ed25519 peer id`)
}

function decodeBase58(text: string): Uint8Array | undefined {
  try {
    return base58btc.baseDecode(text)
  } catch {
    return undefined
  }
}

function invalid(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `not a signed note: ${why}`)
}
