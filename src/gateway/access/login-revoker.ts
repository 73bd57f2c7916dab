/**
 * Revokes all browser sessions on this node when a member is reported lost, because a browser on
 * that machine may have a cookie for any node. A node that was offline revokes its sessions when it
 * learns of the report.
 */
import { type Part, SerialQueue, type Table } from '../../base/index.js'
import type { AccessDirectory } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { BrowserSessions } from './browser-sessions.js'

export interface LoginRevokerComponents {
  people: Pick<AccessDirectory, 'lostNodes' | 'onChange'>
  sessions: Pick<BrowserSessions, 'closeAll'>
  table: Pick<Table, 'get' | 'put'>
  log: Log
}

/**
 * Database key for the cluster's count of lost nodes at the time this node last revoked its
 * sessions.
 */
const KEY = 'lost-nodes'

/** Watches the cluster's count of lost nodes and revokes all browser sessions when it changes. */
export class LoginRevoker implements Part {
  readonly serviceId = 'login-revoker'
  readonly #components: LoginRevokerComponents
  readonly #listeners = new Set<() => void>()
  readonly #writes = new SerialQueue()
  #lostNodes = 0
  #unhook = () => {}

  constructor(components: LoginRevokerComponents) {
    this.#components = components
  }

  /**
   * Starts watching for lost nodes. Call this after the sessions have been loaded and before the
   * first request is served.
   */
  async start(): Promise<void> {
    const { table, people } = this.#components
    this.#lostNodes = Number(Buffer.from((await table.get(KEY)) ?? []).toString())
    this.#unhook = people.onChange(() => this.#check())
    this.#check()
  }

  /** Stops watching for lost nodes and closes the write queue. */
  stop(): Promise<void> {
    this.#unhook()
    return this.#writes.close()
  }

  /** Registers a listener that is called after all sessions have been revoked. */
  onEnded(listener: () => void): void {
    this.#listeners.add(listener)
  }

  #check(): void {
    const { people, sessions, table, log } = this.#components
    const lostNodes = people.lostNodes() ?? this.#lostNodes
    if (lostNodes === this.#lostNodes) return
    this.#lostNodes = lostNodes
    const closed = sessions.closeAll()
    for (const listener of this.#listeners) listener()
    // Store the count last, so that the next startup repeats the revocation after a crash or a full
    // disk.
    void Promise.all([
      closed,
      this.#writes.run(() => closed.then(() => table.put(KEY, Buffer.from(`${lostNodes}`)))),
    ]).catch((err) => log.warn({ err }, 'could not save the revocation of all browser sessions'))
  }
}
