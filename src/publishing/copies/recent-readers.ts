/**
 * Tells whether a peer may still be fetching a version that has been replaced.
 *
 * A request for a block doesn't say which version it belongs to. So every peer that was already reading
 * at that time is assumed to be fetching it, until it pauses.
 */
import { LRUCache } from 'lru-cache'
import { HOUR_MS } from '../../base/index.js'

const READERS_MAX = 10_000
/** No peer can keep a replaced version public for longer than this. */
const LINGER_MS_MAX = 6 * HOUR_MS

export interface RecentReadersInit {
  /** How long a peer that has just resolved a name may take to begin reading. */
  beginMs: number
  /** The pause after which a peer counts as finished. */
  idleMs: number
}

/** Remembers since when each peer has been reading without a pause. All times are monotonic. */
export class RecentReaders {
  readonly #init: RecentReadersInit
  readonly #readers = new LRUCache<string, { sinceMs: number; lastMs: number }>({
    max: READERS_MAX,
  })

  constructor(init: RecentReadersInit) {
    this.#init = init
  }

  /** Records that a peer has asked for blocks. */
  note(peerId: string, nowMs: number): void {
    const reader = this.#readers.get(peerId)
    if (reader !== undefined && nowMs - reader.lastMs < this.#init.idleMs) reader.lastMs = nowMs
    else this.#readers.set(peerId, { sinceMs: nowMs, lastMs: nowMs })
  }

  /** Returns until when a version must be served, unless more reads follow. */
  neededUntil(replacedMs: number): number {
    const { beginMs, idleMs } = this.#init
    let untilMs = replacedMs + beginMs
    for (const { sinceMs, lastMs } of this.#readers.values())
      if (sinceMs <= replacedMs + beginMs) untilMs = Math.max(untilMs, lastMs + idleMs)
    return Math.min(untilMs, replacedMs + LINGER_MS_MAX)
  }
}
