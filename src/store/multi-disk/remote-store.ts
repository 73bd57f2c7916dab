/**
 * A pin store that runs in another process, behind the interface of a local one. Leases and the
 * decision what is garbage stay in this process.
 */
import {
  type AbortOptions,
  batches,
  type DpsError,
  raceSignal,
  SerialQueue,
} from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type {
  BarrierOptions,
  ChunkCollectOptions,
  ChunkInfo,
  ChunkPutOptions,
  CorruptChunk,
  NewChunk,
  PartOfChunk,
  ReclaimOptions,
  RecountOptions,
} from '../chunks/chunk-store.js'
import type { DiskStore, OpenDisk, OpenDiskComponents, OpenDiskInit } from './open-disk.js'
import type { MirroredStore, StoreListing } from './process-messages.js'
import type { StoreProcess } from './store-process.js'

/** Puts wait while this many bytes are on their way, because the channel buffers without limit. */
const SENT_BYTES_MAX = 16 * 2 ** 20
const COLLECT_BATCH = 65_536

/** Like `openDisk`, in a process that has been started. Closing the disk ends that process. */
export async function openRemoteDisk(
  remote: StoreProcess,
  { sequence, onCorruption }: Pick<OpenDiskComponents, 'sequence' | 'onCorruption'>,
  init: OpenDiskInit,
): Promise<OpenDisk> {
  const reportsCorruption = onCorruption !== undefined
  const { exposure, ...label } = await remote.call('open', { ...init, reportsCorruption })
  return {
    ...label,
    exposure: exposure && remote.errorOf(exposure),
    store: new RemoteStore(remote, sequence),
    check: () => remote.call('check', undefined),
    async close(options = {}) {
      try {
        await remote.call('close', options)
      } catch (error) {
        // A store whose process has failed recovers when it is next opened, as after a crash.
        if (options.erases || remote.problem() === undefined) throw error
      } finally {
        await remote.end()
      }
    },
  }
}

class RemoteStore implements DiskStore {
  readonly #remote: StoreProcess
  readonly #sequence: OpenDiskComponents['sequence']
  /** Sends the puts in order. */
  readonly #sending = new SerialQueue()
  #sentBytes = 0
  #onPutEnded: (() => void) | undefined
  #lastCursor = 0

  constructor(remote: StoreProcess, sequence: OpenDiskComponents['sequence']) {
    this.#remote = remote
    this.#sequence = sequence
  }

  get #state(): MirroredStore {
    return this.#remote.store!
  }

  get nextSequence(): number {
    return this.#sequence.next
  }

  get ownSequence(): number {
    return this.#state.ownSequence
  }

  get isUnmeasured(): boolean {
    return this.#state.isUnmeasured
  }

  get losses(): number {
    return this.#state.losses
  }

  get quarantinedCount(): number {
    return this.#state.quarantinedCount
  }

  problem(): DpsError | undefined {
    const { problem } = this.#state
    if (problem === undefined) return this.#remote.problem()
    // Like a local store, it tries to reopen its databases when it is asked.
    void this.#remote.probe()
    return this.#remote.problem() ?? this.#remote.errorOf(problem)
  }

  corruptVolumes(): DpsError[] {
    return this.#state.corruptVolumes.map((error) => this.#remote.errorOf(error))
  }

  unerased(): DpsError | undefined {
    const { unerased } = this.#state
    return unerased && this.#remote.errorOf(unerased)
  }

  async put(chunks: readonly NewChunk[], options: ChunkPutOptions = {}) {
    const { lease, signal, isLast = false, isCache = false, reserveShare } = options
    signal?.throwIfAborted()
    const digests = chunks.map(({ digest }) => digest)
    lease?.protect(digests)
    const sizeBytes = chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
    // Callers may pass objects with further fields.
    const plain = chunks.map(({ digest, kind, bytes }) => ({ digest, kind, bytes }))
    const input = { chunks: plain, isLast, isCache, reserveShare }
    const { sent } = await this.#sending.run(async () => {
      while (this.#sentBytes >= SENT_BYTES_MAX)
        await new Promise<void>((resolve) => {
          this.#onPutEnded = resolve
        })
      this.#sentBytes += sizeBytes
      const sent = this.#remote.call('put', input, { signal })
      const ended = () => {
        this.#sentBytes -= sizeBytes
        this.#onPutEnded?.()
      }
      sent.then(ended, ended)
      return { sent }
    })
    const results = await sent
    lease?.markNew(digests.filter((_, i) => results[i]!.stored))
    return results
  }

  barrier({ signal, maxDelayMs = 0 }: BarrierOptions = {}): Promise<void> {
    const send = () => this.#remote.call('barrier', { maxDelayMs })
    return raceSignal(this.#sending.settled().then(send), signal)
  }

  async has(digests: readonly Digest[], { lease, signal }: ChunkPutOptions = {}) {
    signal?.throwIfAborted()
    lease?.protect(digests)
    const present = await raceSignal(this.#remote.call('has', digests), signal)
    lease?.markNew(digests.filter((_, i) => !present[i]))
    return present
  }

  info(digests: readonly Digest[], { signal }: AbortOptions = {}) {
    return raceSignal(this.#remote.call('info', digests), signal)
  }

  get(digest: Digest, { signal }: AbortOptions = {}) {
    return raceSignal(this.#remote.call('get', digest), signal)
  }

  getPart(digest: Digest, { offset, length }: PartOfChunk) {
    return this.#remote.call('getPart', { digest, range: { offset, length } })
  }

  list({ after, signal }: AbortOptions & { after?: Digest } = {}) {
    return this.#list({ of: 'list', ...(after && { after }) }, signal)
  }

  listStored({ from, to, signal }: AbortOptions & { from: number; to: number }) {
    return this.#list({ of: 'listStored', from, to }, signal)
  }

  corruptChunks({ signal }: AbortOptions = {}) {
    return this.#list({ of: 'corruptChunks' }, signal) as AsyncGenerator<CorruptChunk>
  }

  async *#list(listing: StoreListing, signal?: AbortSignal): AsyncGenerator<ChunkInfo> {
    const cursor = ++this.#lastCursor
    await this.#sending.settled()
    try {
      for (;;) {
        const page = await this.#remote.call('page', { cursor, listing }, { signal })
        if (page.length === 0) return
        yield* page
      }
    } finally {
      this.#remote.call('endListing', cursor).catch(() => {})
    }
  }

  async quarantine(digest: Digest, reason: string, { signal }: AbortOptions = {}) {
    await this.#sending.settled()
    await this.#remote.call('quarantine', { digest, reason }, { signal })
  }

  async collect(candidates: AsyncIterable<Digest>, options: ChunkCollectOptions) {
    const { signal, erases = false } = options
    const answer = (chunks: ChunkInfo[]) => chunks.map((chunk) => options.isGarbage(chunk))
    const freed = { chunks: 0, bytes: 0 }
    await this.#sending.settled()
    for await (const digests of batches(candidates, COLLECT_BATCH)) {
      const some = await this.#remote.call('collect', { digests, erases }, { signal, answer })
      freed.chunks += some.chunks
      freed.bytes += some.bytes
    }
    return freed
  }

  reclaim({ signal, enoughBytes, isThorough }: ReclaimOptions = {}) {
    return this.#remote.call('reclaim', { enoughBytes, isThorough }, { signal })
  }

  recount(options: RecountOptions) {
    return this.#remote.call('recount', undefined, { answer: () => options.pace() })
  }

  stats({ signal }: AbortOptions = {}) {
    return raceSignal(this.#remote.call('stats', undefined), signal)
  }

  volumeBytes() {
    return this.#remote.call('volumeBytes', undefined)
  }
}
