/** Stores the relays that the temporary publishers of a data directory use. */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { MirroredFile } from '../../base/index.js'
import type { RelayGrant } from './attachments.js'

type Row = Record<Exclude<keyof RelayGrant, 'changes'>, string> & { former?: string[] }

/**
 * A list of relays in the folder `relay` of a data directory. `own.json` has those that were added
 * while the machine had no drive, and a node keeps a copy of its drive's relays in `drive.json`.
 */
export class GrantFile {
  readonly #folder: string
  readonly #file: MirroredFile<RelayGrant[]>

  constructor(relayFolder: string, owner: 'own' | 'drive') {
    this.#folder = relayFolder
    this.#file = new MirroredFile(join(relayFolder, `${owner}.json`), parse)
  }

  /**
   * Returns the relays, or an empty list if there is no file.
   *
   * @throws DATA_LOSS if the file and its copy are corrupt
   */
  async read(): Promise<RelayGrant[]> {
    const { value = [], isCorrupt } = await this.#file.read()
    if (!isCorrupt) return value
    throw this.#file.corruptError(`add the relays again, after: ${this.#file.setAsideCommand()}`)
  }

  /** Durably replaces the list. It writes nothing if the list is unchanged. */
  async write(grants: readonly RelayGrant[]): Promise<void> {
    const before = await this.read().catch(() => undefined)
    if (before !== undefined && textOf(before) === textOf(grants)) return
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    await this.#file.write(textOf(grants))
  }
}

function textOf(grants: readonly RelayGrant[]): string {
  const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex')
  const rows = grants.map(({ peerId, addr, householdId, secret, credential, changes }) => {
    const secrets = { secret: hex(secret), credential: hex(credential) }
    return { peerId, addr, householdId, ...secrets, former: changes?.former.map(hex) }
  })
  return `${JSON.stringify(rows, null, 2)}\n`
}

function parse(bytes: Buffer): RelayGrant[] {
  const rows: Row[] = JSON.parse(bytes.toString())
  return rows.map(({ former, ...row }) => ({
    ...row,
    ...(former && { changes: { former: former.map((each) => Buffer.from(each, 'hex')) } }),
    secret: Buffer.from(row.secret, 'hex'),
    credential: Buffer.from(row.credential, 'hex'),
  }))
}
