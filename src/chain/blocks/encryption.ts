/** Encrypts the pages and files of a history with a key that only the members of the cluster have. */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from 'node:crypto'
import { assert, DpsError, MirroredFile, SerialQueue } from '../../base/index.js'

export const HISTORY_KEY_BYTES = 32
/** The first byte of everything that is encrypted. Text and compressed pages never begin with it. */
const MARK = 0x07
const ID_BYTES = 4
const NONCE_BYTES = 12
const TAG_BYTES = 16
const HEAD_BYTES = 1 + ID_BYTES + NONCE_BYTES

/**
 * Deterministic encryption with AES-256-GCM (NIST SP 800-38D). The keys are derived from the secret with HKDF-SHA-256
 * (RFC 5869). The nonce is an HMAC of the content, so equal pages stay equal and are stored once. Two encrypted copies
 * only reveal whether their contents are equal.
 */
export class HistoryKey {
  /** 32 bytes. */
  readonly secret: Uint8Array
  /** Names the key without revealing it: 8 hexadecimal digits. */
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

  /** Returns the byte 0x07, the key's id (4 bytes), the nonce (12), the ciphertext, and the tag (16). */
  encrypt(bytes: Uint8Array): Uint8Array {
    const nonce = createHmac('sha256', this.#nonces).update(bytes).digest().subarray(0, NONCE_BYTES)
    const cipher = createCipheriv('aes-256-gcm', this.#encryption, nonce)
    const parts = [Uint8Array.of(MARK), Buffer.from(this.id, 'hex'), nonce, cipher.update(bytes)]
    return new Uint8Array(Buffer.concat([...parts, cipher.final(), cipher.getAuthTag()]))
  }

  /** @throws DATA_LOSS if the bytes were changed */
  decrypt(bytes: Uint8Array): Uint8Array {
    try {
      const nonce = bytes.subarray(1 + ID_BYTES, HEAD_BYTES)
      const cipher = createDecipheriv('aes-256-gcm', this.#encryption, nonce)
      cipher.setAuthTag(bytes.subarray(-TAG_BYTES))
      const text = cipher.update(bytes.subarray(HEAD_BYTES, -TAG_BYTES))
      return new Uint8Array(Buffer.concat([text, cipher.final()]))
    } catch (cause) {
      throw new DpsError('DATA_LOSS', 'encrypted bytes are damaged', { cause })
    }
  }
}

/** The id of the key with which these bytes are encrypted. Undefined if they are not encrypted. */
export function keyIdOf(bytes: Uint8Array): string | undefined {
  if (bytes[0] !== MARK || bytes.length < HEAD_BYTES + TAG_BYTES) return undefined
  return Buffer.from(bytes.subarray(1, 1 + ID_BYTES)).toString('hex')
}

/** Returns the file with the secrets of {@link HistoryKeys}: one on each line, in hexadecimal. It is never empty. */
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

/** The keys that a node knows, stored in a file that only its owner can read. */
export class HistoryKeys {
  readonly #path: string
  readonly #keys = new Map<string, HistoryKey>()
  /** One after the other: each write replaces the whole file. */
  readonly #writing = new SerialQueue()

  /** @throws DATA_LOSS if the file is corrupt and has no intact copy */
  constructor(path: string) {
    this.#path = path
    const file = historyKeysFile(path)
    const { value: secrets = [], isCorrupt } = file.readSync()
    if (isCorrupt) {
      throw file.corruptError(
        `restore it from a backup, or set it aside with: ${file.setAsideCommand()}; other members then send the keys, and on a single node you add the key of the history with: dps-node history key add`,
      )
    }
    for (const secret of secrets) this.#put(new HistoryKey(secret))
  }

  #put(key: HistoryKey): void {
    this.#keys.set(key.id, key)
  }

  find(id: string): HistoryKey | undefined {
    return this.#keys.get(id)
  }

  /** Saves the file with one more key. @param write must store the text so that only the owner can read it */
  add(key: HistoryKey, write: (path: string, text: string) => Promise<void>): Promise<void> {
    return this.#writing.run(async () => {
      const keys = new Map(this.#keys).set(key.id, key)
      const lines = [...keys.values()].map(({ secret }) => Buffer.from(secret).toString('hex'))
      await write(this.#path, `${lines.join('\n')}\n`)
      this.#put(key)
    })
  }

  /** @throws FAILED_PRECONDITION if the key is not known, DATA_LOSS if the bytes are damaged */
  decrypt(bytes: Uint8Array): Uint8Array {
    const id = keyIdOf(bytes)
    const key = id && this.#keys.get(id)
    if (key) return key.decrypt(bytes)
    throw new DpsError('FAILED_PRECONDITION', `the key ${id} of the history is not known here`, {
      hint: 'add it with: dps-node history key add',
    })
  }
}
