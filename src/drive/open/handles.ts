/** The handles of open files, and the clients that they belong to. */
import { randomInt } from 'node:crypto'
import { DpsError, FairLimit, type Party } from '../../base/index.js'
import type { NamedFile } from './named-file.js'

/** Of all people together. Linux allows a process a similar number. */
const HANDLES_MAX = 65_536
const CLIENTS_MAX = 1024

/** One opening of a file by a client. Handles of the same file share `named`, and so see each other's changes. */
export interface Handle {
  readonly id: number
  readonly named: NamedFile
  readonly canWrite: boolean
  /** Whether each write goes to the end of the file, as with `O_APPEND`. */
  readonly appends: boolean
  readonly client: Client
  /** Whether the client has made changes with it that it has neither closed nor synced. */
  isWriting: boolean
}

export interface Client {
  readonly key: string
  /** No other client of this process has it. */
  readonly number: number
  /** The name of the principal that may use the handles. */
  readonly owner: string
  readonly party: Party
  usedMs: number
  /** The number of its calls that are being answered, and may wait for room. It isn't silent meanwhile. */
  waits: number
  readonly handles: Set<Handle>
}

/** The principal that may use a handle, and the party for which it counts. */
export interface HandleOwner {
  owner: string
  /** @default one with the name of the owner */
  party?: Party
}

export class Handles {
  readonly #clientsLimit = new FairLimit(CLIENTS_MAX)
  readonly #handlesLimit = new FairLimit(HANDLES_MAX)
  readonly #clients = new Map<string, Client>()
  readonly #handles = new Map<number, Handle>()
  #nextClient = 0
  /** Begins at a random number, so that a handle of an earlier process is never one of this process. */
  #next = randomInt(2 ** 30) * 2 ** 22

  /** Also notes that the client still exists. */
  clientOf(name: string, { owner, party = { name: owner } }: HandleOwner): Client {
    const key = `${owner} ${name}`
    let client = this.#clients.get(key)
    if (client === undefined) {
      if (!this.#clientsLimit.fits(party, 1)) {
        throw new DpsError(
          'RESOURCE_EXHAUSTED',
          `too many clients of ${party.name} have open files`,
        )
      }
      this.#clientsLimit.add(party, 1)
      const number = this.#nextClient++
      client = { key, number, owner, party, usedMs: 0, waits: 0, handles: new Set() }
      this.#clients.set(key, client)
    }
    client.usedMs = performance.now()
    return client
  }

  /** @throws RESOURCE_EXHAUSTED if the client can't open another file */
  checkRoom({ party }: Client): void {
    if (this.#handlesLimit.fits(party, 1)) return
    throw new DpsError('RESOURCE_EXHAUSTED', `${party.name} has too many open files`, {
      hint: 'close some of them',
    })
  }

  add(init: Omit<Handle, 'id'>): Handle {
    const handle = { id: this.#next++, ...init }
    this.#handles.set(handle.id, handle)
    handle.client.handles.add(handle)
    this.#handlesLimit.add(handle.client.party, 1)
    return handle
  }

  /** @throws FAILED_PRECONDITION if this owner has no such handle */
  get(id: number, owner: string): Handle {
    const handle = this.#handles.get(id)
    if (handle?.client.owner !== owner) {
      throw new DpsError('FAILED_PRECONDITION', `no file is open with handle ${id}`, {
        hint: 'open the file again',
      })
    }
    handle.client.usedMs = performance.now()
    return handle
  }

  find(id: number): Handle | undefined {
    return this.#handles.get(id)
  }

  /** Returns false if it was closed before. */
  remove(handle: Handle): boolean {
    if (!this.#handles.delete(handle.id)) return false
    handle.client.handles.delete(handle)
    this.#handlesLimit.add(handle.client.party, -1)
    return true
  }

  /** Forgets the clients that were silent for this long. The caller closes their handles. */
  takeSilent(silentMs: number): Client[] {
    const nowMs = performance.now()
    for (const client of this.#clients.values()) if (client.waits > 0) client.usedMs = nowMs
    const silent = [...this.#clients.values()].filter(({ usedMs }) => nowMs - usedMs >= silentMs)
    for (const { key, party } of silent) {
      this.#clients.delete(key)
      this.#clientsLimit.add(party, -1)
    }
    return silent
  }
}
