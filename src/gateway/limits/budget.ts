/** The memory budget for API calls, and each call's share of it. See docs/decisions/0099-fair-shares.md. */
import {
  type AbortOptions,
  DpsError,
  type DpsErrorOptions,
  FairLimit,
  memoryFor,
  OWNER_PARTY,
  type Party,
} from '../../base/index.js'

const KIB = 1024
const MIB = 1024 * KIB

/**
 * Base memory charged to every call. It covers the call's headers and objects, and a request and
 * response of up to this size.
 */
export const CALL_BYTES = 64 * KIB
/**
 * Memory reserved for an upload. It stays in memory until it is complete or exceeds `SMALL_BYTES`.
 * Whatever it keeps beyond that is charged to the intake.
 */
export const UPLOAD_BYTES = 4 * MIB
/**
 * Memory reserved for a listing: one page, both as objects and as text. Listings are also
 * CPU-intensive, so only a few should run at once.
 */
export const LISTING_BYTES = 8 * MIB

/**
 * Returns the memory to reserve for parsing an XML body of the given size. Parsers reject documents
 * with more elements than the maximum reservation can hold.
 */
export function xmlBytes(bodyBytes: number): number {
  return Math.min(32 * bodyBytes, 32 * MIB)
}

/**
 * Stall detection interval. While other calls are waiting for memory, a client that holds memory
 * and transfers nothing for one to two intervals is disconnected.
 */
export const STALL_MS = 15_000
/**
 * Maximum time that one message may take to transfer, as a multiple of the idle timeout. This
 * allows an hour, or 4 MiB at 10 kbit/s.
 */
export const SLOW_MESSAGE_FACTOR = 60
/**
 * Size, in bytes, up to which a response is not charged to the memory budget, because it costs no
 * more than its connection.
 */
const SMALL_ANSWER_BYTES = 16 * KIB

/**
 * Error for a caller that has exceeded a limit. The caller may retry after `retryAfterS` seconds.
 */
export class TooManyError extends DpsError {
  readonly retryAfterS: number

  constructor(
    message: string,
    { retryAfterS, ...options }: DpsErrorOptions & { retryAfterS: number },
  ) {
    super('RESOURCE_EXHAUSTED', message, options)
    this.retryAfterS = retryAfterS
  }
}

export type PartSizes = (part: 'calls' | 'requests' | 'answers') => number

/**
 * The API's memory budget, split into pools for calls, requests and responses. The pools are
 * separate because a client may need all of them to make progress: a client that copies files feeds
 * its uploads from its downloads. Every call acquires them in that order, which prevents deadlocks.
 */
export class MemoryBudget {
  /**
   * Pool for the calls themselves, and for data that arrives without flow control. When it is
   * exhausted, calls are rejected.
   */
  readonly calls: FairLimit
  /** Pool for reading, decoding and processing request bodies. When it is exhausted, calls wait. */
  readonly requests: FairLimit
  /** Pool for responses that their clients have not read yet. When it is exhausted, calls wait. */
  readonly answers: FairLimit
  /** The calls that hold memory beyond {@link CALL_BYTES} and could be stalled by their clients. */
  readonly holders = new Set<CallMemory>()
  #stallTimer: NodeJS.Timeout | undefined

  /**
   * Creates the three pools.
   *
   * @param bytesOf returns the total size of a pool across all users. A single user gets less than
   *   half of it
   */
  constructor(bytesOf: PartSizes = memoryFor) {
    this.calls = new FairLimit(bytesOf('calls'))
    this.requests = new FairLimit(bytesOf('requests'))
    this.answers = new FairLimit(bytesOf('answers'))
  }

  /**
   * Starts checking for stalled clients. Call this when a call starts waiting for memory. Guests
   * and strangers share a party, so one stalled client must not block that party forever.
   */
  watchStalls(): void {
    this.#stallTimer ??= setTimeout(() => {
      this.#stallTimer = undefined
      const { requests, answers } = this
      const waiting = new Set([...requests.waiting, ...answers.waiting].map(({ name }) => name))
      if (waiting.size === 0) return
      for (const holder of [...this.holders]) {
        if (waiting.has(holder.party.name)) holder.endIfStalled()
      }
      this.watchStalls()
    }, STALL_MS).unref()
  }
}

/**
 * Handle to a call's client, used to detect and disconnect a stalled client that is tying up
 * memory.
 */
export interface AwaitedClient {
  /** Returns whether the call is blocked until the client sends or reads data. */
  isAwaited(): boolean
  disconnect(): void
}

/**
 * Tracks the memory that one call holds in the request and response pools. A response is counted
 * even if no memory was reserved for it.
 */
export class CallMemory {
  readonly party: Party
  /**
   * Progress flag for stall detection. Set it whenever data is received from or sent to the client.
   */
  hasMoved = true
  readonly #budget: MemoryBudget
  readonly #client: AwaitedClient | undefined
  #requestBytes = 0
  /** Reserved and unsent response bytes. The larger of the two is charged. */
  #reservedBytes = 0
  #unsentBytes = 0
  #isAnswered = false

  constructor(budget: MemoryBudget, party: Party, client?: AwaitedClient) {
    this.#budget = budget
    this.party = party
    this.#client = client
  }

  /**
   * Whether enough memory is free to let a response queue more than one buffer, which improves
   * throughput.
   */
  get hasPlenty(): boolean {
    const { answers } = this.#budget
    return answers.used < answers.total / 8
  }

  /**
   * Reserves request memory until {@link endWork} is called. Call this before
   * {@link reserveResponse}. Only the first reservation can wait.
   *
   * @returns undefined if the memory is available immediately, and otherwise a promise that rejects
   *   with the signal's reason on abort
   */
  reserveRequest(bytes: number, options: AbortOptions): Promise<void> | undefined {
    if (bytes <= Math.max(CALL_BYTES, this.#requestBytes)) return undefined
    const enter = () => this.#setRequest(bytes)
    if (this.#requestBytes > 0) return void enter()
    return this.#acquire(this.#budget.requests, bytes, enter, options)
  }

  /**
   * Reserves response memory until {@link releaseResponse} is called. As with
   * {@link reserveRequest}, only the first reservation can wait, so a response that has started
   * never waits for others.
   */
  reserveResponse(bytes: number, options: AbortOptions): Promise<void> | undefined {
    if (bytes <= Math.max(CALL_BYTES, this.#reservedBytes)) return undefined
    const enter = () => this.setReserved(bytes)
    if (this.#reservedBytes > 0) return void enter()
    return this.#acquire(this.#budget.answers, bytes, enter, options)
  }

  /** Number of bytes currently reserved for the response. */
  get reservedBytes(): number {
    return this.#reservedBytes
  }

  /** Adjusts the memory reserved for the response, without waiting. */
  setReserved(bytes: number): void {
    this.#setAnswer(bytes, this.#unsentBytes)
  }

  /**
   * Records how many bytes are waiting to be sent to the client. Disconnects the client if its
   * party uses far more than its share.
   */
  setUnsent(bytes: number): void {
    const hasGrown = bytes > Math.max(SMALL_ANSWER_BYTES, this.#unsentBytes)
    this.hasMoved = true
    this.#setAnswer(this.#reservedBytes, bytes)
    const { answers } = this.#budget
    const { name } = this.party
    if (!hasGrown || name === OWNER_PARTY.name) return
    if (answers.usedBy({ name }) > 0.75 * answers.total) this.#client?.disconnect()
  }

  /**
   * Releases the request memory. Call this when the handler returns, which may be long after the
   * call was cancelled.
   */
  endWork(): void {
    this.#setRequest(0)
  }

  /**
   * Releases the response memory and stops counting it. Call this when the client has received the
   * response or disconnected.
   */
  releaseResponse(): void {
    this.#setAnswer(0, 0)
    this.#isAnswered = true
  }

  /**
   * Disconnects the client if the call is waiting for it and no data was transferred since the
   * previous check.
   */
  endIfStalled(): void {
    if (!this.hasMoved && this.#client?.isAwaited()) this.#client.disconnect()
    this.hasMoved = false
  }

  #acquire(limit: FairLimit, amount: number, enter: () => void, options: AbortOptions) {
    const waiting = limit.acquire({ party: this.party, amount, enter }, options)
    if (waiting !== undefined) this.#budget.watchStalls()
    return waiting
  }

  #setRequest(bytes: number): void {
    const change = bytes - this.#requestBytes
    this.#requestBytes = bytes
    this.#count(this.#budget.requests, change)
  }

  #setAnswer(reservedBytes: number, unsentBytes: number): void {
    if (this.#isAnswered) return
    const before = this.#answerBytes
    this.#reservedBytes = reservedBytes
    this.#unsentBytes = unsentBytes
    this.#count(this.#budget.answers, this.#answerBytes - before)
  }

  get #answerBytes(): number {
    const bytes = Math.max(this.#reservedBytes, this.#unsentBytes)
    return bytes > SMALL_ANSWER_BYTES ? bytes : 0
  }

  #count(limit: FairLimit, change: number): void {
    if (change === 0) return
    const { holders } = this.#budget
    if (this.#requestBytes + this.#answerBytes > 0) holders.add(this)
    else holders.delete(this)
    limit.add(this.party, change)
  }
}
