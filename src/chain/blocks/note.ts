/**
 * Signed notes: a text and signatures below it, all readable. Go's `golang.org/x/mod/sumdb/note` reads the
 * same format. https://c2sp.org/signed-note
 *
 * A signer is named by its peer id, which contains its public key. So a signature can be checked without any
 * list of keys.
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
  /** Ends with a newline. */
  readonly text: string
  readonly signatures: readonly NoteSignature[]
}

const NOTE_BYTES_MAX = 2 ** 16
/** Limits the signatures of one note. A Raft cluster has far fewer voters. */
const SIGNATURES_MAX = 100
const SIGNATURE_BYTES = 64
const KEY_ID_BYTES = 4
const PUBLIC_KEY_BYTES = 32
const ALGORITHM_ED25519 = 1

/** An Ed25519 peer id is these bytes and the public key, in base58btc. */
const PEER_ID_PREFIX = Uint8Array.of(0x00, 0x24, 0x08, 0x01, 0x12, 0x20)
const PEER_ID_TEXT_MAX = 64

/**
 * Writes a signed note (https://c2sp.org/signed-note): the text, an empty line, and one line for each signature.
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
 * Parses a signed note. Accepts only the exact output of `formatNote`. Doesn't check the signatures.
 *
 * @throws INVALID_ARGUMENT for any other text
 */
export function parseNote(note: string): Note {
  if (note.length > NOTE_BYTES_MAX) throw invalid(`it has ${note.length} characters`)
  const end = note.lastIndexOf('\n\n') + 1
  if (end === 0) throw invalid('no signatures follow the text')
  const lines = note.slice(end + 1).split('\n')
  if (lines.pop() !== '') throw invalid('it is cut off')
  if (lines.length > SIGNATURES_MAX) throw invalid(`it has ${lines.length} signatures`)
  const parsed = { text: note.slice(0, end), signatures: lines.map(parseSignature) }
  if (formatNote(parsed) !== note) throw invalid('its form is not canonical')
  return parsed
}

function parseSignature(line: string): NoteSignature {
  const [, signer, base64] = /^\u2014 ([^ ]+) ([A-Za-z0-9+/=]+)$/.exec(line) ?? []
  if (signer === undefined) throw invalid('a line is not a signature')
  const bytes = new Uint8Array(Buffer.from(base64!, 'base64'))
  if (bytes.length !== KEY_ID_BYTES + SIGNATURE_BYTES) {
    throw invalid(`the signature of ${signer} has a wrong length`)
  }
  return { signer, signature: bytes.subarray(KEY_ID_BYTES) }
}

/** Verifies an Ed25519 signature (RFC 8032). @throws INVALID_ARGUMENT if the signer is not an Ed25519 peer id */
export function isSignedBy(text: string, { signer, signature }: NoteSignature): boolean {
  return verify(null, Buffer.from(text), nodeKeyOf(signer), signature)
}

/** The key with which a node signs. @throws INVALID_ARGUMENT */
function nodeKeyOf(peerId: string): KeyObject {
  const x = Buffer.from(publicKeyOf(peerId)).toString('base64url')
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
}

/** The key id at the start of a signature. Programs that have a list of keys use it to find the right key. */
function keyId(signer: string, publicKey: Uint8Array, algorithm = ALGORITHM_ED25519): Uint8Array {
  const named = Buffer.concat([Buffer.from(`${signer}\n`), Uint8Array.of(algorithm), publicKey])
  return hash('sha256', named, 'buffer').subarray(0, KEY_ID_BYTES)
}

function verifierKey(publicKey: Uint8Array): Uint8Array {
  return Uint8Array.of(ALGORITHM_ED25519, ...publicKey)
}

/**
 * The text that other programs need to check the signatures of a peer: `name+id+key`.
 *
 * @throws INVALID_ARGUMENT if the signer is not an Ed25519 peer id
 */
export function formatVerifier(signer: string): string {
  const publicKey = publicKeyOf(signer)
  const id = Buffer.from(keyId(signer, publicKey)).toString('hex')
  return `${signer}+${id}+${Buffer.from(verifierKey(publicKey)).toString('base64')}`
}

/** @throws INVALID_ARGUMENT */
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
