/**
 * Ends all logins of browsers on this node when a member is reported as lost: its browser may have a cookie for any
 * node. A node that was offline does so when it learns of the report.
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

/** The number of lost nodes that the stored sessions take into account. */
const KEY = 'lost-nodes'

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

  /** Call it after the sessions have started, and before the first request. */
  async start(): Promise<void> {
    const { table, people } = this.#components
    this.#lostNodes = Number(Buffer.from((await table.get(KEY)) ?? []).toString())
    this.#unhook = people.onChange(() => this.#check())
    this.#check()
  }

  stop(): Promise<void> {
    this.#unhook()
    return this.#writes.close()
  }

  /** The listener runs after all logins have ended. */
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
    // The number is stored last, so that the next start repeats this after a crash or with a full disk.
    void Promise.all([
      closed,
      this.#writes.run(() => closed.then(() => table.put(KEY, Buffer.from(`${lostNodes}`)))),
    ]).catch((err) => log.warn({ err }, 'could not store that all logins have ended'))
  }
}
