/** The memory that the calls of the API may use, and what one call holds of it. See docs/decisions/0099. */
import {
  type AbortOptions,
  DpsError,
  FairLimit,
  memoryFor,
  OWNER_PARTY,
  type Party,
} from '../../base/index.js'

const KIB = 1024
const MIB = 1024 * KIB

/** What every call counts for: its headers, its objects, and a request and an answer of this size. */
export const CALL_BYTES = 64 * KIB
/** For an upload: a chunk that is being filled, and the bytes that wait to be hashed or read. */
export const UPLOAD_BYTES = 3 * MIB
/** For a listing: one page as objects and as text. Listings also take much CPU time, so few should run at once. */
export const LISTING_BYTES = 8 * MIB

/** For a body of XML and its elements. Parsers refuse more elements than fit into the largest result. */
export function xmlBytes(bodyBytes: number): number {
  return Math.min(32 * bodyBytes, 32 * MIB)
}

/** While calls wait for memory, a client that holds some and moves nothing for one or two of these is disconnected. */
export const STALL_MS = 15_000
/** The message of a call may be on its way for this many times the silence that is allowed: an hour, or 4 MiB at 10 kbit/s. */
export const SLOW_MESSAGE_FACTOR = 60
/** An answer of this size costs no more than its connection. */
const SMALL_ANSWER_BYTES = 16 * KIB

/** The caller has too many of something. It may try again after `retryAfterS` seconds. */
export class TooManyError extends DpsError {
  readonly retryAfterS: number

  constructor(message: string, { hint, retryAfterS }: { hint: string; retryAfterS: number }) {
    super('RESOURCE_EXHAUSTED', message, { hint })
    this.retryAfterS = retryAfterS
  }
}

export type PartSizes = (part: 'calls' | 'requests' | 'answers') => number

/**
 * The parts are separate because a client may need all of them to go on: one that copies files feeds its uploads from
 * its downloads. A call takes them in this order, so no two calls wait for each other.
 */
export class MemoryBudget {
  /** For calls, and for bytes that arrive whether the node wants them or not. Calls beyond it are refused. */
  readonly calls: FairLimit
  /** For bodies that are read and decoded, and for the work on them. Calls beyond it wait. */
  readonly requests: FairLimit
  /** For answers, until their clients have read them. Calls beyond it wait. */
  readonly answers: FairLimit
  /** The calls that hold more than {@link CALL_BYTES} and can wait for their clients. */
  readonly holders = new Set<CallMemory>()
  #stallTimer: NodeJS.Timeout | undefined

  /** @param bytesOf the size of each part, for all people together. One person gets less than half */
  constructor(bytesOf: PartSizes = memoryFor) {
    this.calls = new FairLimit(bytesOf('calls'))
    this.requests = new FairLimit(bytesOf('requests'))
    this.answers = new FairLimit(bytesOf('answers'))
  }

  /** Call it when a call begins to wait. Guests and strangers share a party, so one must not block it for ever. */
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

/** The client of a call, as far as it can keep memory in use. */
export interface AwaitedClient {
  /** Whether the call can't go on until the client sends or reads. */
  isAwaited(): boolean
  disconnect(): void
}

/** What one call holds of the parts for requests and answers. The size of an answer counts even if it wasn't reserved. */
export class CallMemory {
  readonly party: Party
  /** Set it whenever bytes have come from the client or gone to it. */
  hasMoved = true
  readonly #budget: MemoryBudget
  readonly #client: AwaitedClient | undefined
  #requestBytes = 0
  /** The larger one of these two counts. */
  #reservedBytes = 0
  #unsentBytes = 0
  #isAnswered = false

  constructor(budget: MemoryBudget, party: Party, client?: AwaitedClient) {
    this.#budget = budget
    this.party = party
    this.#client = client
  }

  /** Whether answers may keep more than one piece in memory, which makes them faster. */
  get hasPlenty(): boolean {
    const { answers } = this.#budget
    return answers.used < answers.total / 8
  }

  /**
   * Reserves memory until {@link endWork}. Call it before {@link reserveAnswer}. Only the first reservation waits.
   *
   * @returns undefined if there is room at once. The promise rejects with the signal's reason
   */
  reserveRequest(bytes: number, options: AbortOptions): Promise<void> | undefined {
    if (bytes <= Math.max(CALL_BYTES, this.#requestBytes)) return undefined
    const enter = () => this.#setRequest(bytes)
    if (this.#requestBytes > 0) return void enter()
    return this.#acquire(this.#budget.requests, bytes, enter, options)
  }

  /** Like {@link reserveRequest}, until {@link endAnswer}. So an answer that has begun never waits for others. */
  reserveAnswer(bytes: number, options: AbortOptions): Promise<void> | undefined {
    if (bytes <= Math.max(CALL_BYTES, this.#reservedBytes)) return undefined
    const enter = () => this.setReserved(bytes)
    if (this.#reservedBytes > 0) return void enter()
    return this.#acquire(this.#budget.answers, bytes, enter, options)
  }

  get reservedBytes(): number {
    return this.#reservedBytes
  }

  /** Corrects the reservation for the answer. */
  setReserved(bytes: number): void {
    this.#setAnswer(bytes, this.#unsentBytes)
  }

  /** Counts the bytes that wait for the client. Disconnects it if its party has far more than its share. */
  setUnsent(bytes: number): void {
    const hasGrown = bytes > Math.max(SMALL_ANSWER_BYTES, this.#unsentBytes)
    this.hasMoved = true
    this.#setAnswer(this.#reservedBytes, bytes)
    const { answers } = this.#budget
    const { name } = this.party
    if (!hasGrown || name === OWNER_PARTY.name) return
    if (answers.usedBy({ name }) > 0.75 * answers.total) this.#client?.disconnect()
  }

  /** Call it when the handler has returned. That may be long after the call was cancelled. */
  endWork(): void {
    this.#setRequest(0)
  }

  /** Call it when the client has the answer, or is gone. Nothing is counted for the answer afterwards. */
  endAnswer(): void {
    this.#setAnswer(0, 0)
    this.#isAnswered = true
  }

  /** Disconnects the client if it has moved nothing since the last call of this method. */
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
