/**
 * Schedules outgoing chunks so that all peers get an equal share of the upload bandwidth.
 *
 * The scheduler uses deficit round robin (Shreedhar and Varghese, 1995), so a peer that requests a
 * thousand chunks gets no more bandwidth than one that requests ten at the same time. A window
 * limits the bytes that have been granted but not yet handed to the network, so that slow readers
 * can't exhaust memory. A token bucket enforces the user's upload limit.
 */
import type { AbortOptions } from '../base/index.js'

export interface FairInit {
  /**
   * Maximum number of bytes granted and not yet released, across all peers. The total can reach
   * twice this value when many peers hold one chunk each.
   * @default 32 MiB
   */
  windowBytes?: number
  /**
   * Maximum number of bytes granted to a single peer and not yet released.
   * @default 8 MiB
   */
  windowBytesPerPeer?: number
  /**
   * Upload limit in bytes per second, across all peers. 0 means unlimited.
   * @default 0
   */
  rateBytesPerSecondMax?: number
}

/** Permission to send a number of bytes. Releasing a grant more than once has no effect. */
export interface Grant {
  /** Corrects the granted size once the actual size is known. */
  adjust(bytes: number): void
  release(): void
}

interface Waiting {
  bytes: number
  grant: () => void
}

interface Share {
  waiting: Set<Waiting>
  heldBytes: number
  deficitBytes: number
  /** Whether this peer is in the round-robin queue. */
  inTurns: boolean
}

/** Number of bytes that a peer may send in each round, roughly one large chunk. */
const QUANTUM_BYTES = 1024 * 1024
// Unused tokens accumulate for at most this long. This is short enough to keep the rate even, and
// long enough that a late timer does not reduce throughput.
const BURST_MS = 50

/**
 * Shares the upload bandwidth equally between peers. Callers acquire a {@link Grant} before they
 * read and send a chunk, and release it afterwards.
 */
export class FairScheduler {
  readonly #windowBytes: number
  readonly #windowBytesPerPeer: number
  #rate: number
  readonly #shares = new Map<string, Share>()
  /** The round-robin queue of peers that have pending requests. */
  readonly #turns: Share[] = []
  #heldBytes = 0
  #tokens = 0
  #tokensAtMs = performance.now()
  #timer: NodeJS.Timeout | undefined

  constructor(init: FairInit = {}) {
    this.#windowBytes = init.windowBytes ?? 32 * 1024 * 1024
    this.#windowBytesPerPeer = init.windowBytesPerPeer ?? 8 * 1024 * 1024
    this.#rate = init.rateBytesPerSecondMax ?? 0
  }

  /** Number of bytes that have been granted and not yet released. */
  get heldBytes(): number {
    return this.#heldBytes
  }

  /** Changes the upload limit, in bytes per second. 0 means unlimited. */
  setRate(bytesPerSecondMax: number): void {
    this.#rate = bytesPerSecondMax
    this.#tokens = Math.min(0, this.#tokens)
    this.#serve()
  }

  /**
   * Waits until `bytes` may be sent to the peer. Rejects with the signal's reason if the signal is
   * aborted.
   */
  acquire(peer: string, bytes: number, options: AbortOptions = {}): Promise<Grant> {
    const { signal } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    const share = this.#share(peer)
    if (this.#turns.length === 0 && this.#fits(share, bytes) && this.#hasTokens()) {
      return Promise.resolve(this.#grant(peer, share, bytes))
    }
    return new Promise((resolve, reject) => {
      const onAbort = () => {
        share.waiting.delete(waiting)
        this.#forget(peer, share)
        reject(signal!.reason)
      }
      const waiting: Waiting = {
        bytes,
        grant: () => {
          signal?.removeEventListener('abort', onAbort)
          resolve(this.#grant(peer, share, bytes))
        },
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      if (!share.inTurns) this.#turns.push(share)
      share.inTurns = true
      share.waiting.add(waiting)
      this.#serve()
    })
  }

  /** Cancels the rate limiter's timer. Pending requests are not rejected. */
  stop(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  #grant(peer: string, share: Share, asked: number): Grant {
    let bytes = asked
    let released = false
    this.#take(share, bytes)
    return {
      adjust: (actual) => {
        if (released) return
        this.#take(share, actual - bytes)
        share.deficitBytes -= actual - bytes
        bytes = actual
        this.#serve()
      },
      release: () => {
        if (released) return
        released = true
        share.heldBytes -= bytes
        this.#heldBytes -= bytes
        this.#forget(peer, share)
        this.#serve()
      },
    }
  }

  #take(share: Share, bytes: number): void {
    share.heldBytes += bytes
    this.#heldBytes += bytes
    if (this.#rate > 0) this.#tokens -= bytes
  }

  #serve(): void {
    let idle = 0
    // Stop after a full round in which no peer could send. The next release resumes scheduling.
    while (this.#turns.length > 0 && idle < this.#turns.length) {
      const share = this.#turns[0]!
      const [next] = share.waiting
      if (next === undefined) {
        share.deficitBytes = 0
        share.inTurns = false
        this.#turns.shift()
        continue
      }
      if (!this.#fits(share, next.bytes)) {
        // A peer that is blocked by its window does not accumulate credit.
        this.#rotate()
        idle++
        continue
      }
      if (!this.#hasTokens()) return
      if (share.deficitBytes < next.bytes) {
        share.deficitBytes += QUANTUM_BYTES
        if (share.deficitBytes < next.bytes || this.#turns.length > 1) this.#rotate()
        idle = 0
        continue
      }
      share.deficitBytes -= next.bytes
      share.waiting.delete(next)
      next.grant()
      idle = 0
    }
  }

  #rotate(): void {
    if (this.#turns.length > 1) this.#turns.push(this.#turns.shift()!)
  }

  /**
   * Checks whether the peer's window allows granting `bytes` more. A peer may hold at most as many
   * bytes as are still free (dynamic thresholds, Choudhury and Hahne 1998). A peer's first chunk
   * may use a second window of the same size, so that peers that have stopped reading can't block
   * the others while they remain connected.
   */
  #fits(share: Share, bytes: number): boolean {
    if (this.#heldBytes === 0) return true
    if (share.heldBytes === 0) return this.#heldBytes + bytes <= 2 * this.#windowBytes
    const free = this.#windowBytes - this.#heldBytes
    return share.heldBytes + bytes <= Math.min(this.#windowBytesPerPeer, free)
  }

  /**
   * Checks whether the upload limit allows sending now. If not, starts a timer that resumes
   * scheduling once it does.
   */
  #hasTokens(): boolean {
    if (this.#rate <= 0) return true
    const now = performance.now()
    const burst = (this.#rate * BURST_MS) / 1000
    const earned = ((now - this.#tokensAtMs) * this.#rate) / 1000
    this.#tokens = Math.min(burst, this.#tokens + earned)
    this.#tokensAtMs = now
    if (this.#tokens > 0) return true
    if (this.#timer === undefined) {
      const waitMs = Math.max(1, Math.ceil((-this.#tokens * 1000) / this.#rate))
      this.#timer = setTimeout(() => {
        this.#timer = undefined
        this.#serve()
      }, waitMs)
      this.#timer.unref()
    }
    return false
  }

  #share(peer: string): Share {
    let share = this.#shares.get(peer)
    if (share === undefined) {
      share = { waiting: new Set(), heldBytes: 0, deficitBytes: 0, inTurns: false }
      this.#shares.set(peer, share)
    }
    return share
  }

  #forget(peer: string, share: Share): void {
    if (share.heldBytes > 0 || share.waiting.size > 0) return
    if (this.#shares.get(peer) === share) this.#shares.delete(peer)
  }
}
