/** Runs on the leader: removes tokens and links that expired long ago. */
import { type Clock, confirmedNow, PacedWorker, type Part, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import { type AccessToken, listTokens, TOKENS_REMOVED_MAX } from '../users/index.js'

export interface TokenSweeperComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute'>
  clock: Clock
  timers: Pick<Timers, 'after'>
  log: Log
}

const INTERVAL_MS = 60 * 60_000
/** For so long, lists show that a token has expired, and a link can be extended. */
const KEPT_MS = 30 * 24 * 60 * 60_000

export class TokenSweeper implements Part {
  readonly serviceId = 'token-sweeper'
  readonly #components: TokenSweeperComponents
  readonly #worker: PacedWorker

  constructor(components: TokenSweeperComponents) {
    this.#components = components
    this.#worker = new PacedWorker(components, (signal) => this.#sweep({ signal }), {
      name: 'token-expiry',
      retryMinMs: INTERVAL_MS,
      onError: (err) =>
        components.log.debug({ component: 'metadata', err }, 'could not remove expired tokens'),
    })
  }

  async start(): Promise<void> {
    this.#worker.start(INTERVAL_MS)
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  async #sweep(options: { signal: AbortSignal }): Promise<number> {
    const { metadata, clock } = this.#components
    if (!isLeading(metadata)) return INTERVAL_MS
    const tokens = await listTokens(await metadata.read(options), options)
    const ids = unneededTokens(tokens, confirmedNow(clock) - KEPT_MS).slice(0, TOKENS_REMOVED_MAX)
    if (ids.length > 0) await metadata.execute({ type: 'removeTokens', ids }, options)
    return INTERVAL_MS
  }
}

/** The ids of the tokens that expired before this time. A token that was created with another one needs it to work. */
export function unneededTokens(tokens: readonly AccessToken[], beforeMs: number): string[] {
  const byId = new Map(tokens.map((token) => [token.id, token]))
  const hasExpired = ({ expiresAtMs }: AccessToken) => expiresAtMs !== 0 && expiresAtMs < beforeMs
  const needed = new Set<string>()
  for (const token of tokens) {
    if (hasExpired(token)) continue
    for (let at = byId.get(token.parent); at !== undefined && !needed.has(at.id); ) {
      needed.add(at.id)
      at = byId.get(at.parent)
    }
  }
  return tokens.filter((token) => hasExpired(token) && !needed.has(token.id)).map(({ id }) => id)
}
