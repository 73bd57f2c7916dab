/** Tracks open file handles and the clients that own them. */
import { randomInt } from 'node:crypto'
import { DpsError, FairLimit, type Party } from '../../base/index.js'
import type { NamedFile } from './named-file.js'

/**
 * Maximum number of open handles across all users. It is similar to the per-process limit on Linux.
 */
const HANDLES_MAX = 65_536
const CLIENTS_MAX = 1024

/**
 * A client's handle on an open file. Handles on the same file share `named`, so they see each
 * other's changes.
 */
export interface Handle {
  readonly id: number
  readonly named: NamedFile
  readonly canWrite: boolean
  /** Whether every write goes to the end of the file, as with `O_APPEND`. */
  readonly appends: boolean
  readonly client: Client
  /** Whether the client has made changes through this handle since it last synced the file. */
  isWriting: boolean
  /** Whether the client has ever made changes through this handle. */
  hasWritten?: boolean
  /** Number of programs that have written through this handle, as last reported by the client. */
  writers?: number
}

export interface Client {
  readonly key: string
  /** Name of the principal that may use the client's handles. */
  readonly owner: string
  readonly party: Party
  usedMs: number
  /**
   * Number of the client's calls that are in progress and may be waiting for free space. The client
   * does not count as idle while there are any.
   */
  waits: number
  readonly handles: Set<Handle>
}

/** The principal that may use a handle, and the party whose limits the handle counts against. */
export interface HandleOwner {
  owner: string
  /**
   * The party whose limits the handle counts against.
   *
   * @default a party named after the owner
   */
  party?: Party
}

/** Returns the key of a client. It includes the owner, so that nobody can pose as another client. */
export function clientKey(name: string, owner: string): string {
  return `${owner} ${name}`
}

/**
 * The table of open file handles and their clients. The limits on handles and clients are shared
 * fairly among parties.
 */
export class Handles {
  readonly #clientsLimit = new FairLimit(CLIENTS_MAX)
  readonly #handlesLimit = new FairLimit(HANDLES_MAX)
  readonly #clients = new Map<string, Client>()
  readonly #handles = new Map<number, Handle>()
  /**
   * The next handle ID. It starts at a random value, so that a handle from before a restart is not
   * mistaken for a current one.
   */
  #next = randomInt(2 ** 30) * 2 ** 22

  /**
   * Returns the named client, registering it if it is new, and records that it is still active.
   *
   * @throws RESOURCE_EXHAUSTED if the party has too many clients
   */
  clientOf(name: string, { owner, party = { name: owner } }: HandleOwner): Client {
    const key = clientKey(name, owner)
    let client = this.#clients.get(key)
    if (client === undefined) {
      if (!this.#clientsLimit.fits(party, 1)) {
        throw new DpsError(
          'RESOURCE_EXHAUSTED',
          `too many clients of ${party.name} have open files`,
        )
      }
      this.#clientsLimit.add(party, 1)
      client = { key, owner, party, usedMs: 0, waits: 0, handles: new Set() }
      this.#clients.set(key, client)
    }
    client.usedMs = performance.now()
    return client
  }

  /**
   * Checks that a client may open another file.
   *
   * @throws RESOURCE_EXHAUSTED if its party has too many open files
   */
  checkHandleLimit({ party }: Client): void {
    if (this.#handlesLimit.fits(party, 1)) return
    throw new DpsError('RESOURCE_EXHAUSTED', `${party.name} has too many open files`, {
      hint: 'close some of them',
    })
  }

  /**
   * Registers a new handle and assigns its ID. It does not enforce the handle limit, so call
   * {@link checkHandleLimit} first.
   */
  add(init: Omit<Handle, 'id'>): Handle {
    const handle = { id: this.#next++, ...init }
    this.#handles.set(handle.id, handle)
    handle.client.handles.add(handle)
    this.#handlesLimit.add(handle.client.party, 1)
    return handle
  }

  /**
   * Returns one of an owner's handles by ID, and records that its client is still active.
   *
   * @throws FAILED_PRECONDITION if the owner has no such handle
   */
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

  /** Returns a handle by ID without checking its owner, or undefined if it is not open. */
  find(id: number): Handle | undefined {
    return this.#handles.get(id)
  }

  /** Unregisters a handle. Returns false if it was already closed. */
  remove(handle: Handle): boolean {
    if (!this.#handles.delete(handle.id)) return false
    handle.client.handles.delete(handle)
    this.#handlesLimit.add(handle.client.party, -1)
    return true
  }

  /**
   * Unregisters and returns the clients that have been idle for at least `silentMs`. The caller
   * must close their handles.
   */
  takeIdle(silentMs: number): Client[] {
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
