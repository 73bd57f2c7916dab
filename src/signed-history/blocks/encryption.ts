/** Encrypts the pages and files of the history with a key that only cluster members have. */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from 'node:crypto'
import { assert, DpsError, MirroredFile, SerialQueue } from '../../base/index.js'

export const HISTORY_KEY_BYTES = 32
/**
 * Marker byte at the start of all encrypted data. Text and compressed pages never start with this
 * byte.
 */
const MARK = 0x07
const ID_BYTES = 4
const NONCE_BYTES = 12
const TAG_BYTES = 16
const HEAD_BYTES = 1 + ID_BYTES + NONCE_BYTES

/**
 * A key for deterministic encryption with AES-256-GCM (NIST SP 800-38D). Subkeys are derived from
 * the secret with HKDF-SHA-256 (RFC 5869). The nonce is an HMAC of the plaintext, so identical
 * pages have identical ciphertexts and can still be deduplicated. Comparing two ciphertexts reveals
 * only whether their plaintexts are equal.
 */
export class HistoryKey {
  /** The 32-byte secret from which the subkeys are derived. */
  readonly secret: Uint8Array
  /** Identifier of the key, as 8 hexadecimal digits. It reveals nothing about the secret. */
  readonly id: string
  readonly #encryption: Uint8Array
  readonly #nonces: Uint8Array

  constructor(secret: Uint8Array) {
    assert(secret.length === HISTORY_KEY_BYTES, 'a key of the history has 32 bytes')
    const derived = (use: string, length: number) =>
      new Uint8Array(hkdfSync('sha256', secret, '', `dps-node/history/${use}`, length))
    this.secret = secret
    this.id = Buffer.from(derived('id', ID_BYTES)).toString('hex')
    this.#encryption = derived('encryption', HISTORY_KEY_BYTES)
    this.#nonces = derived('nonce', HISTORY_KEY_BYTES)
  }

  /**
   * Encrypts `bytes`. The result consists of the marker 0x07, the key id (4 bytes), the nonce (12
   * bytes), the ciphertext and the authentication tag (16 bytes).
   */
  encrypt(bytes: Uint8Array): Uint8Array {
    const nonce = createHmac('sha256', this.#nonces).update(bytes).digest().subarray(0, NONCE_BYTES)
    const cipher = createCipheriv('aes-256-gcm', this.#encryption, nonce)
    const parts = [Uint8Array.of(MARK), Buffer.from(this.id, 'hex'), nonce, cipher.update(bytes)]
    return new Uint8Array(Buffer.concat([...parts, cipher.final(), cipher.getAuthTag()]))
  }

  /**
   * Authenticates and decrypts the output of `encrypt`.
   *
   * @throws DATA_LOSS if the data has been modified
   */
  decrypt(bytes: Uint8Array): Uint8Array {
    try {
      const nonce = bytes.subarray(1 + ID_BYTES, HEAD_BYTES)
      const cipher = createDecipheriv('aes-256-gcm', this.#encryption, nonce)
      cipher.setAuthTag(bytes.subarray(-TAG_BYTES))
      const text = cipher.update(bytes.subarray(HEAD_BYTES, -TAG_BYTES))
      return new Uint8Array(Buffer.concat([text, cipher.final()]))
    } catch (cause) {
      throw new DpsError('DATA_LOSS', 'the encrypted data is damaged', { cause })
    }
  }
}

/**
 * Returns the id of the key that `bytes` were encrypted with, or undefined if they are not
 * encrypted.
 */
export function keyIdOf(bytes: Uint8Array): string | undefined {
  if (bytes[0] !== MARK || bytes.length < HEAD_BYTES + TAG_BYTES) return undefined
  return Buffer.from(bytes.subarray(1, 1 + ID_BYTES)).toString('hex')
}

/**
 * Returns the file that stores the secrets of {@link HistoryKeys}, hex-encoded and one per line. A
 * valid file is never empty.
 */
export function historyKeysFile(path: string): MirroredFile<Uint8Array[]> {
  return new MirroredFile(path, (bytes) => {
    const lines = bytes
      .toString()
      .split('\n')
      .filter((line) => line !== '')
    const isValid = lines.length > 0 && lines.every((line) => /^[0-9a-f]{64}$/.test(line))
    return isValid ? lines.map((line) => Buffer.from(line, 'hex')) : undefined
  })
}

/** The history keys known to this node. They are stored in a file that only its owner can read. */
export class HistoryKeys {
  readonly #path: string
  readonly #keys = new Map<string, HistoryKey>()
  /** Serializes writes, because each write replaces the whole file. */
  readonly #writing = new SerialQueue()

  /**
   * Loads the keys from the file at `path`.
   *
   * @throws DATA_LOSS if the file is corrupt and has no intact copy
   */
  constructor(path: string) {
    this.#path = path
    const file = historyKeysFile(path)
    const { value: secrets = [], isCorrupt } = file.readSync()
    if (isCorrupt) {
      throw file.corruptError(
        `restore it from a backup, or set it aside with: ${file.setAsideCommand()}; the other members will then send the keys; if this is the only node, add the history key with: dps-node history key add`,
      )
    }
    for (const secret of secrets) this.#put(new HistoryKey(secret))
  }

  #put(key: HistoryKey): void {
    this.#keys.set(key.id, key)
  }

  /** Returns the key with the given id, or undefined if this node doesn't have it. */
  find(id: string): HistoryKey | undefined {
    return this.#keys.get(id)
  }

  /**
   * Adds a key and rewrites the key file.
   *
   * @param write writes the file, and must make it readable only by its owner
   */
  add(key: HistoryKey, write: (path: string, text: string) => Promise<void>): Promise<void> {
    return this.#writing.run(async () => {
      const keys = new Map(this.#keys).set(key.id, key)
      const lines = [...keys.values()].map(({ secret }) => Buffer.from(secret).toString('hex'))
      await write(this.#path, `${lines.join('\n')}\n`)
      this.#put(key)
    })
  }

  /**
   * Decrypts `bytes` with the key whose id is in their header.
   *
   * @throws FAILED_PRECONDITION if the key is unknown
   * @throws DATA_LOSS if the data is corrupt
   */
  decrypt(bytes: Uint8Array): Uint8Array {
    const id = keyIdOf(bytes)
    const key = id && this.#keys.get(id)
    if (key) return key.decrypt(bytes)
    throw new DpsError('FAILED_PRECONDITION', `this node does not have the history key ${id}`, {
      hint: 'add it with: dps-node history key add',
    })
  }
}
