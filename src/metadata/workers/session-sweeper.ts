/** Runs on the leader: expires unused sessions. */
import {
  type AbortOptions,
  type Clock,
  confirmedNow,
  PacedWorker,
  type Part,
  type Timers,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import { PREFIX, rangeOf, readU64, SESSION_TTL_MS, SESSIONS } from '../machine/index.js'

export interface SessionSweeperComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute'>
  clock: Clock
  timers: Pick<Timers, 'after'>
  log: Log
}

const INTERVAL_MS = SESSION_TTL_MS / 12
/** The number of sessions in one command. */
const BATCH = 64

export class SessionSweeper implements Part {
  readonly serviceId = 'session-sweeper'
  readonly #components: SessionSweeperComponents
  readonly #sweeping: PacedWorker

  constructor(components: SessionSweeperComponents) {
    this.#components = components
    this.#sweeping = new PacedWorker(components, (signal) => this.#sweep({ signal }), {
      name: 'session-expiry',
      retryMinMs: INTERVAL_MS,
      onError: (err) =>
        components.log.debug({ component: 'metadata', err }, 'could not delete expired sessions'),
    })
  }

  async start(): Promise<void> {
    this.#sweeping.start(INTERVAL_MS)
  }

  stop(): Promise<void> {
    return this.#sweeping.stop()
  }

  async #sweep(options: { signal: AbortSignal }): Promise<number> {
    const { metadata } = this.#components
    // A step that fails is repeated, here or by the next leader.
    if (!isLeading(metadata)) return INTERVAL_MS
    let idle: number[] = []
    const expire = async () => {
      const sessions = idle
      idle = []
      await metadata.execute({ type: 'expireSessions', sessions }, options)
    }
    for await (const session of this.#idle(options)) {
      idle.push(session)
      if (idle.length === BATCH) await expire()
    }
    if (idle.length > 0) await expire()
    return INTERVAL_MS
  }

  /** Finds candidates by this node's clock. The command checks them again by the state's time. */
  async *#idle(options: AbortOptions): AsyncGenerator<number, void, undefined> {
    const view = await this.#components.metadata.read({ stale: true })
    const { clock } = this.#components
    for await (const rows of view.range(rangeOf(PREFIX.sessions), options)) {
      for (const [key, value] of rows) {
        const { activeMs } = SESSIONS.decode(value)
        if (confirmedNow(clock, activeMs) - activeMs < SESSION_TTL_MS) continue
        yield readU64(key, PREFIX.sessions.length)
      }
    }
  }
}
