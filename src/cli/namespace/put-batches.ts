/** Groups the entries of an upload into `SyncService.ApplyChanges` calls. */

import {
  type Chunker,
  type Init,
  type PutEntry,
  type PutOutcome,
  type PutSummary,
  UPLOAD_IDLE_TIMEOUT_MS,
} from '../../api-protocol/index.js'
import { Batcher, DpsError, firstUpTo, toDpsError } from '../../base/index.js'
import { type ApiClient, errorOfFailure } from '../../client/index.js'
import type { CommandContext } from '../api/context.js'
import { isInterruption, type RetryingNode } from '../api/retrying-node.js'

/** Maximum size, in bytes, of a file in a batch. It is the node's limit for the data of one call. */
export const BATCHED_BYTES_MAX = 4 * 1024 * 1024
/** Size, in bytes, at which a batch is full. A larger file is a batch of its own. */
const BATCH_BYTES = 2 * 1024 * 1024
/** The node's limit for the entries of one call. */
const BATCH_ENTRIES = 1000
/** Upper bound, in bytes, on an encoded entry without its path, target and data. */
const ENTRY_BYTES = 160

export type PutRedundancy = Pick<PutSummary, 'copies' | 'copiesWanted' | 'members' | 'erasureCode'>

export interface PutBatchesInit {
  storage: { policy: string; chunkSizeBytes: number; chunker: Chunker }
  /** A random name that makes all entries one change for `undo`, or empty. */
  pass: string
  /** Receives the redundancy of the files that a call has stored. */
  onRedundancy?(redundancy: PutRedundancy): void
}

interface QueuedEntry {
  entry: Init<PutEntry>
  sizeBytes: number
}

/**
 * Sends entries in batches, and repeats them after an outage. The caller limits how many bytes it
 * hands over at a time.
 */
export class PutBatches {
  /** The numbers of the changes for `undo` so far. A restart of the node begins a new one. */
  readonly changes = new Set<number>()
  readonly #context: CommandContext
  readonly #node: RetryingNode
  readonly #init: PutBatchesInit
  readonly #signal: AbortSignal
  /** Number of unordered batches in flight. */
  #running = 0
  // As in Nagle's algorithm, a partial batch waits while another one is in flight.
  readonly #unordered = new Batcher<QueuedEntry, PutOutcome>({
    concurrency: Infinity,
    choose: (waiting) => {
      const batch = firstBatch(waiting)
      const isFull = batch.length < waiting.length || batch[0]!.sizeBytes >= BATCH_BYTES
      return isFull || this.#running === 0 ? batch : []
    },
    handle: async (batch) => {
      this.#running++
      return await this.#sendAll(batch).finally(() => this.#running--)
    },
  })
  readonly #ordered = new Batcher<QueuedEntry, PutOutcome>({
    choose: firstBatch,
    handle: (batch) => this.#sendAll(batch),
  })

  /** @param signal keeps further batches from being sent. Those in flight still get their result */
  constructor(
    context: CommandContext,
    node: RetryingNode,
    init: PutBatchesInit,
    signal: AbortSignal,
  ) {
    this.#context = context
    this.#node = node
    this.#init = init
    this.#signal = signal
  }

  /** Sends an entry, and rejects with its error if it has one. */
  send(entry: Init<PutEntry>): Promise<PutOutcome> {
    return this.#unordered.add(queued(entry))
  }

  /** Like {@link send}, but the entry is stored after those of earlier calls to this method. */
  sendInOrder(entry: Init<PutEntry>): Promise<PutOutcome> {
    return this.#ordered.add(queued(entry))
  }

  async #sendAll(batch: readonly QueuedEntry[]): Promise<Promise<PutOutcome>[]> {
    const outcomes = new Map<QueuedEntry, PutOutcome>()
    let failure: unknown
    try {
      await this.#node.call((client) => this.#attempt(client, batch, outcomes))
    } catch (error) {
      failure = error
    }
    return batch.map(async (each) => {
      const outcome = outcomes.get(each)
      if (outcome?.failure) throw errorOfFailure(outcome.failure)
      if (outcome === undefined) throw failure
      return outcome
    })
  }

  /**
   * Sends the entries that have no outcome yet, and adds the final ones to `outcomes`.
   *
   * @throws the error of the call, or of an entry that an outage has interrupted
   */
  async #attempt(
    client: ApiClient,
    batch: readonly QueuedEntry[],
    outcomes: Map<QueuedEntry, PutOutcome>,
  ): Promise<void> {
    this.#signal.throwIfAborted()
    const { storage, pass, onRedundancy } = this.#init
    const open = batch.filter((each) => !outcomes.has(each))
    const entries = open.map(({ entry }) => entry)
    const request = { pass, put: { ...storage, since: this.#node.since, entries } }
    const call = { signal: this.#context.signal, timeoutMs: UPLOAD_IDLE_TIMEOUT_MS }
    const { put, change } = await client.sync.applyChanges(request, call).catch((error) => {
      throw timeoutAsOutage(error)
    })
    if (put?.outcomes.length !== open.length)
      throw new DpsError('INTERNAL', 'the node did not report on every entry of a request')
    if (change > 0) this.changes.add(change)
    if (put.members > 0) onRedundancy?.(put)
    let outage: unknown
    for (const [at, outcome] of put.outcomes.entries()) {
      const error = outcome.failure && timeoutAsOutage(errorOfFailure(outcome.failure))
      if (error && (isInterruption(error) || toDpsError(error).code === 'UNAVAILABLE'))
        outage ??= error
      else outcomes.set(open[at]!, outcome)
    }
    if (outage !== undefined) throw outage
  }
}

function queued(entry: Init<PutEntry>): QueuedEntry {
  const { path = '', target = '', data } = entry
  return { entry, sizeBytes: ENTRY_BYTES + Buffer.byteLength(path + target) + (data?.length ?? 0) }
}

function firstBatch(waiting: readonly QueuedEntry[]): QueuedEntry[] {
  return firstUpTo(BATCH_BYTES, waiting.slice(0, BATCH_ENTRIES))
}

/** Makes a timeout count as a lost connection, as it does for a streamed file. */
function timeoutAsOutage(error: unknown): unknown {
  const { code, message } = toDpsError(error)
  if (code !== 'DEADLINE_EXCEEDED') return error
  return new DpsError('UNAVAILABLE', message, { reason: 'NODE_UNREACHABLE', cause: error })
}
