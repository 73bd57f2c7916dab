/**
 * Stores the households that a relay has invited, as small files in its folder.
 *
 * Commands write and delete `ID.json` and `ID.web`, and only the running relay writes `ID.key`, so
 * neither needs a lock, and a revocation can't be undone by a code that is redeemed at the same
 * moment.
 */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { MirroredFile, SerialQueue, syncFolder } from '../../base/index.js'
import { type AttachRequest, type AttachVerdict, SECRET_BYTES } from './attach-codec.js'

/** An invited household. */
export interface Household {
  id: string
  name: string
  /** The limit of its traffic, in both directions together. 0 means no limit. */
  bytesPerSecond: number
  /** The time until which its code can be redeemed, in milliseconds since the epoch. */
  expiresAtMs: number
}

/** `damaged` means that its files are corrupt, so that it is refused until it is invited again. */
export type HouseholdState = 'invited' | 'expired' | 'active' | 'damaged'

interface Invitation extends Omit<Household, 'id'> {
  secretHash: string
}

const ID = /^[0-9a-f]{16}$/
const HASH = /^[0-9a-f]{64}$/

/** Reads and changes the households of a relay. Any number of processes may use the same folder. */
export class HouseholdStore {
  readonly #folder: string
  readonly #redeeming = new SerialQueue()

  /** @param relayFolder the folder `relay` in a data directory. It need not exist yet */
  constructor(relayFolder: string) {
    this.#folder = join(relayFolder, 'households')
  }

  /** Adds a household, and returns the id and the secret for its code. Only a hash is stored. */
  async invite(household: Omit<Household, 'id'>): Promise<{ id: string; secret: Uint8Array }> {
    const [id, secret] = [randomBytes(8).toString('hex'), randomBytes(SECRET_BYTES)]
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    const invitation: Invitation = { ...household, secretHash: hashOf(secret) }
    await this.#invitation(id).write(`${JSON.stringify(invitation)}\n`)
    return { id, secret }
  }

  /** Lists the households by name. One whose record is corrupt is named after its id. */
  async list(): Promise<(Household & { state: HouseholdState; webName: string })[]> {
    const files = await readdir(this.#folder).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return []
      throw error
    })
    const ids = new Set(files.map((file) => file.split('.')[0]!).filter((id) => ID.test(id)))
    const found = []
    for (const id of ids) {
      if (!this.has(id)) continue
      const [{ value }, key] = [await this.#invitation(id).read(), await this.#key(id).read()]
      const { name = id, bytesPerSecond = 0, expiresAtMs = 0 } = value ?? {}
      const unused = expiresAtMs > Date.now() ? 'invited' : 'expired'
      const state = !value || key.isCorrupt ? 'damaged' : key.value ? 'active' : unused
      const webName = await this.webNameOf(id)
      found.push({ id, name, bytesPerSecond, expiresAtMs, state, webName } as const)
    }
    return found.sort((a, b) => a.name.localeCompare(b.name))
  }

  /** Checks whether a household has been invited and not revoked. */
  has(id: string): boolean {
    return this.#invitation(id).exists()
  }

  /** Returns the server name that a household may claim. It is empty if it has none. */
  async webNameOf(id: string): Promise<string> {
    return (await this.#webName(id).read()).value ?? ''
  }

  /**
   * Allows a household one server name in place of any earlier one, or none if `name` is empty. A
   * running relay follows within a few seconds.
   */
  async allowWebName(id: string, name: string): Promise<void> {
    if (name !== '') return this.#webName(id).write(`${JSON.stringify({ name })}\n`)
    this.#webName(id).remove()
    await syncFolder(this.#folder)
  }

  /** Removes a household. A running relay disconnects it within a few seconds. */
  async revoke(id: string): Promise<void> {
    this.#invitation(id).remove()
    // The key must outlive the invitation, or a power cut could make the code usable again.
    await syncFolder(this.#folder)
    this.#key(id).remove()
    this.#webName(id).remove()
  }

  /**
   * Checks an untrusted request. If the code is unused, or is bound to one of the request's former
   * credentials, it is bound to the request's credential.
   *
   * @returns the household, or the reason for refusing it
   * @throws if the household's files can't be read or written
   */
  authenticate(request: AttachRequest): Promise<Household | AttachVerdict> {
    const { householdId: id, secret, credential, changes } = request
    // Strangers must not be able to fill the queue.
    if (!ID.test(id) || !this.has(id)) return Promise.resolve('unknown')
    return this.#redeeming.run(async () => {
      const { value, isCorrupt } = await this.#invitation(id).read()
      if (isCorrupt) return 'failed'
      if (value === undefined || !matches(secret, value.secretHash)) return 'unknown'
      const { secretHash: _, ...household } = { ...value, id }
      const key = await this.#key(id).read()
      if (key.isCorrupt) return 'failed'
      const bound = key.value
      if (bound === undefined) {
        if (value.expiresAtMs <= Date.now()) return 'expired'
      } else if (matches(credential, bound)) return household
      else if (!changes?.former.some((each) => matches(each, bound))) return 'used'
      if (credential.length > 0) await this.#key(id).write(hashOf(credential))
      return household
    })
  }

  #invitation(id: string): MirroredFile<Invitation> {
    return new MirroredFile(join(this.#folder, `${id}.json`), (bytes) => {
      const { name, bytesPerSecond, expiresAtMs, secretHash } = JSON.parse(bytes.toString())
      const isValid =
        typeof name === 'string' && bytesPerSecond >= 0 && expiresAtMs > 0 && HASH.test(secretHash)
      return isValid ? { name, bytesPerSecond, expiresAtMs, secretHash } : undefined
    })
  }

  #webName(id: string): MirroredFile<string> {
    return new MirroredFile(join(this.#folder, `${id}.web`), (bytes) => {
      const { name } = JSON.parse(bytes.toString())
      return typeof name === 'string' ? name : undefined
    })
  }

  #key(id: string): MirroredFile<string> {
    const parse = (bytes: Buffer) => HASH.exec(bytes.toString())?.[0]
    return new MirroredFile(join(this.#folder, `${id}.key`), parse)
  }
}

function hashOf(secret: Uint8Array): string {
  return createHash('sha256').update(secret).digest('hex')
}

function matches(secret: Uint8Array, hash: string): boolean {
  return timingSafeEqual(Buffer.from(hashOf(secret)), Buffer.from(hash))
}
