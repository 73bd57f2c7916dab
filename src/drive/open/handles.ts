/** The handles of open files, and the clients that they belong to. */
import { randomInt } from 'node:crypto'
import { DpsError } from '../../base/index.js'
import type { NamedFile } from './named-file.js'

/** Linux allows a process a similar number. */
const HANDLES_MAX = 65_536
const CLIENTS_MAX = 1024

export interface Handle {
  readonly id: number
  readonly named: NamedFile
  /** Where the file was when it was opened. */
  readonly openedPath: string
  readonly canWrite: boolean
  readonly appends: boolean
  readonly client: Client
  /** Whether the client has made changes with it that it has neither closed nor synced. */
  isWriting: boolean
}

export interface Client {
  readonly key: string
  /** The name of the principal that may use the handles. */
  readonly owner: string
  usedMs: number
  readonly handles: Set<Handle>
}

export class Handles {
  readonly #clients = new Map<string, Client>()
  readonly #handles = new Map<number, Handle>()
  /** Begins at a random number, so that a handle of an earlier process is never one of this process. */
  #next = randomInt(2 ** 30) * 2 ** 22

  /** Also notes that the client still exists. */
  clientOf(name: string, owner: string): Client {
    const key = `${owner} ${name}`
    const client = this.#clients.get(key) ?? { key, owner, usedMs: 0, handles: new Set<Handle>() }
    if (!this.#clients.has(key) && this.#clients.size >= CLIENTS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `more than ${CLIENTS_MAX} clients have open files`)
    }
    this.#clients.set(key, client)
    client.usedMs = performance.now()
    return client
  }

  /** @throws RESOURCE_EXHAUSTED if the client can't open another file */
  checkRoom({ handles }: Client): void {
    if (handles.size < HANDLES_MAX) return
    throw new DpsError('RESOURCE_EXHAUSTED', `more than ${HANDLES_MAX} open files`, {
      hint: 'close some of them',
    })
  }

  add(init: Omit<Handle, 'id'>): Handle {
    const handle = { id: this.#next++, ...init }
    this.#handles.set(handle.id, handle)
    handle.client.handles.add(handle)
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

  /** Returns false if it was closed before. */
  remove(handle: Handle): boolean {
    handle.client.handles.delete(handle)
    return this.#handles.delete(handle.id)
  }

  /** Forgets the clients that were silent for this long. The caller closes their handles. */
  takeSilent(silentMs: number): Client[] {
    const nowMs = performance.now()
    const silent = [...this.#clients.values()].filter(({ usedMs }) => nowMs - usedMs >= silentMs)
    for (const { key } of silent) this.#clients.delete(key)
    return silent
  }
}
