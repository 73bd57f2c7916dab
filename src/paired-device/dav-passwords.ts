/**
 * The passwords with which WebDAV programs log in to a device's listener.
 *
 * A password works only at that listener, which replaces it with a token. Normally that is a token
 * of its own, created by the device: the node enforces its limits, and revokes it together with the
 * device. A read-only device can't create tokens, so its passwords use the device's token, and the
 * listener enforces their limits.
 *
 * Each password is a file, so commands can add and remove them without involving the daemon.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, MirroredFile } from '../base/index.js'
import type { DavGrant } from '../gateway/index.js'
import { secretHashOf, tokenFrom } from '../metadata/index.js'
import { loginsFolderOf, readDeviceFile } from './file.js'

export interface DavPassword {
  /** The id of its token, or a random id in the same format if it has none. */
  id: string
  /** The folder that it was created for. */
  folder: string
  createdAtMs: number
  /** Its own token. Undefined if it uses the device's. */
  token?: string | undefined
}

interface Stored extends DavPassword {
  /** The SHA-256 of the password's secret, in hexadecimal. */
  hash: string
}

const PASSWORD = /^dps_([a-z0-9]{8,32})_([\w-]{43})$/
const FILE_NAME = /^webdav-([a-z0-9]{8,32})\.json$/
/** The same limit as that of a user's tokens. */
const PASSWORDS_MAX = 1000

/** Creates, checks and removes the WebDAV passwords of the device in a data directory. */
export class DavPasswords {
  readonly #folder: string
  readonly #deviceToken: string

  /** @throws the errors of {@link readDeviceFile} */
  constructor(dataDir: string) {
    const { id, token } = readDeviceFile(dataDir)
    this.#folder = loginsFolderOf(dataDir, id)
    this.#deviceToken = token
  }

  /**
   * Creates a password and stores its hash.
   *
   * @param own the token that the password stands for. Without one, it allows reading `folder`
   * @throws RESOURCE_EXHAUSTED if there are too many passwords
   */
  async add(
    folder: string,
    own?: { id: string; token: string },
  ): Promise<{ id: string; password: string }> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    if ((await this.list()).length >= PASSWORDS_MAX) {
      throw new DpsError(
        'RESOURCE_EXHAUSTED',
        `this device already has ${PASSWORDS_MAX} WebDAV passwords`,
        {
          hint: 'remove the ones you no longer need; to list them, run: dps-node token ls',
        },
      )
    }
    const id = own?.id ?? randomBytes(5).toString('hex')
    const { text: password, secretHash } = tokenFrom(id, randomBytes(32))
    const hash = Buffer.from(secretHash).toString('hex')
    const stored: Stored = { id, folder, createdAtMs: Date.now(), token: own?.token, hash }
    await this.#fileOf(id).write(`${JSON.stringify(stored)}\n`)
    return { id, password }
  }

  /** Returns what a password allows, or undefined if it is not one of this device's. */
  async grantOf(password: string): Promise<DavGrant | undefined> {
    const [, id, secret = ''] = PASSWORD.exec(password) ?? []
    const stored = id === undefined ? undefined : (await this.#fileOf(id).read()).value
    if (
      stored === undefined ||
      !timingSafeEqual(Buffer.from(stored.hash, 'hex'), secretHashOf(secret))
    )
      return undefined
    const { token, folder } = stored
    return token === undefined ? { token: this.#deviceToken, readsOnly: folder } : { token }
  }

  /** Lists the passwords, oldest first. */
  async list(): Promise<DavPassword[]> {
    const names = await readdir(this.#folder).catch((error) => {
      if (error.code === 'ENOENT') return []
      throw error
    })
    return names
      .flatMap((name) => FILE_NAME.exec(name)?.[1] ?? [])
      .flatMap((id) => this.#fileOf(id).readSync().value ?? [])
      .sort((a, b) => a.createdAtMs - b.createdAtMs)
  }

  /** Removes a password that {@link list} has returned. Its token, if it has one, stays valid. */
  remove({ id }: Pick<DavPassword, 'id'>): void {
    this.#fileOf(id).remove()
  }

  #fileOf(id: string): MirroredFile<Stored> {
    return new MirroredFile(join(this.#folder, `webdav-${id}.json`), (bytes) => {
      const stored: Stored = JSON.parse(bytes.toString())
      const isWhole =
        stored.id === id && stored.folder.startsWith('/') && /^[0-9a-f]{64}$/.test(stored.hash)
      return isWhole ? stored : undefined
    })
  }
}
