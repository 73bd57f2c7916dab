/** The process of a pin store. It runs the calls of its host, which makes all the decisions. */
import { childController, setMemoryBudget } from '../../base/index.js'
import { onCorruptTable } from '../../leveldb/index.js'
import { type Log, type LogFields, type LogLevel, silentLog } from '../../observability/index.js'
import type { ChunkInfo, CorruptChunk } from '../chunks/chunk-store.js'
import type { LevelChunkStore } from '../chunks/level-chunk-store.js'
import { diskBytesOf, type SharedSpace } from '../data-dir/disk-space.js'
import { StallWatch } from '../data-dir/stall-watch.js'
import { type DiskStore, markPinStore, type OpenDisk, openDisk } from './open-disk.js'
import {
  type HostMessage,
  type MirroredStore,
  type PinProcessSettings,
  type StoreCalls,
  type StoreEvent,
  type StoreListing,
  type StoreMessage,
  toSentError,
} from './process-messages.js'

/** The process's end of the IPC channel. */
export interface HostChannel {
  send(message: StoreMessage): void
  /** Each message comes with the host's next sequence number. */
  onMessage(listener: (message: HostMessage & { nextSequence: number }) => void): void
}

interface RunningCall {
  signal: AbortSignal
  /** Asks the host, and calls `onAnswer` before any later message of the host is handled. */
  ask(chunks: ChunkInfo[], onAnswer?: (answer: boolean[]) => void): Promise<void>
}

type CallHandlers = {
  [Name in keyof StoreCalls]: (
    input: StoreCalls[Name]['input'],
    call: RunningCall,
  ) => Promise<StoreCalls[Name]['output']>
}

const PAGE_CHUNKS = 512
/** A page of a slow listing is cut short, because the host gives up on a step that takes long. */
const PAGE_MS = 1000

/** Serves the calls of a host for as long as this process runs. */
export function servePinStore(channel: HostChannel, settings: PinProcessSettings): void {
  const { pinsAt: path, hangAfterMs } = settings
  setMemoryBudget(settings.memoryBytes)
  const stalls = new StallWatch({ path, hangAfterMs })
  const sequence = { next: 1 }
  const cursors = new Map<number, { items: AsyncIterator<ChunkInfo>; stop: AbortController }>()
  const running = new Map<number, { stop: AbortController; onAnswer?(answer: boolean[]): void }>()
  let shared: SharedSpace = { keptBytes: 0, capacityBytes: 0 }
  let diskBytes = Number.POSITIVE_INFINITY
  let disk: OpenDisk | undefined
  const store = () => disk!.store as LevelChunkStore

  const send = (event: StoreEvent) => {
    const hang = stalls.problem()
    const state = { hang: hang && toSentError(hang), store: disk && mirrorOf(disk.store) }
    channel.send({ event, nextSequence: sequence.next, diskBytes, ...state })
  }

  const handlers: CallHandlers = {
    async probe() {
      await stalls.probe()
      diskBytes = await diskBytesOf(path)
    },
    mark: (owner) => markPinStore(path, owner),
    async open({ reportsCorruption, ...init }) {
      const onCorruption = (chunk: CorruptChunk) => send({ type: 'corruption', chunk })
      disk = await openDisk(
        {
          log: forwardingLog(send),
          stalls,
          sequence,
          shared: () => shared,
          onDiskError: (place, digest) => send({ type: 'diskError', place, digest }),
          ...(reportsCorruption && { onCorruption }),
        },
        init,
      )
      const { store: _, check: _check, close: _close, exposure, ...label } = disk
      return { ...label, exposure: exposure && toSentError(exposure) }
    },
    check: () => disk!.check(),
    close: (options) => disk!.close(options),
    put: ({ chunks, ...options }, { signal }) => store().put(chunks, { ...options, signal }),
    barrier: (options, { signal }) => store().barrier({ ...options, signal }),
    has: (digests) => store().has(digests),
    info: (digests) => store().info(digests),
    get: (digest) => store().get(digest),
    getPart: ({ digest, range }) => store().getPart(digest, range),
    async page({ cursor, listing }, { signal }) {
      if (!cursors.has(cursor)) {
        const stop = childController()
        cursors.set(cursor, { items: listingOf(store(), listing, stop.signal), stop })
      }
      const { items, stop } = cursors.get(cursor)!
      signal.addEventListener('abort', () => stop.abort())
      const page: ChunkInfo[] = []
      const endMs = performance.now() + PAGE_MS
      for (let next = await items.next(); !next.done; next = await items.next())
        if (page.push(next.value) === PAGE_CHUNKS || performance.now() > endMs) break
      return page
    },
    async endListing(cursor) {
      const items = cursors.get(cursor)?.items
      cursors.delete(cursor)
      await items?.return?.()
    },
    quarantine: ({ digest, reason }, { signal }) => store().quarantine(digest, reason, { signal }),
    collect: ({ digests, erases }, { signal, ask }) =>
      store().collectWith(digests, ask, { erases, signal }),
    reclaim: (options, { signal }) => store().reclaim({ ...options, signal }),
    recount: (_, { ask }) => store().recount({ pace: () => ask([]) }),
    stats: () => store().stats(),
    volumeBytes: () => store().volumeBytes(),
  }

  const run = async (id: number, name: keyof StoreCalls, input: unknown) => {
    const call: NonNullable<ReturnType<typeof running.get>> = { stop: childController() }
    const { signal } = call.stop
    const ask: RunningCall['ask'] = (chunks, onAnswer) =>
      new Promise((resolve, reject) => {
        signal.throwIfAborted()
        signal.onabort = () => reject(signal.reason)
        call.onAnswer = (answer) => resolve(onAnswer?.(answer))
        send({ type: 'question', id, chunks })
      })
    running.set(id, call)
    try {
      send({ type: 'result', id, output: await handlers[name](input as never, { signal, ask }) })
    } catch (error) {
      send({ type: 'result', id, error: toSentError(error) })
    } finally {
      running.delete(id)
    }
  }

  onCorruptTable((table) => send({ type: 'corruptTable', path: table }))
  channel.onMessage((message) => {
    sequence.next = Math.max(sequence.next, message.nextSequence)
    if ('call' in message) {
      shared = message.shared ?? shared
      return void run(message.id, message.call, message.input)
    }
    const call = running.get(message.id)
    if ('aborts' in message) call?.stop.abort()
    else if (!call?.stop.signal.aborted) call?.onAnswer?.(message.answer)
  })
  send({ type: 'ready' })
}

function listingOf(store: LevelChunkStore, listing: StoreListing, signal: AbortSignal) {
  if (listing.of === 'listStored') return store.listStored({ ...listing, signal })
  return store[listing.of]({ ...listing, signal })
}

function mirrorOf(store: DiskStore): MirroredStore {
  const { isUnmeasured, losses, quarantinedCount, ownSequence } = store
  const [problem, unerased] = [store.problem(), store.unerased()]
  return {
    problem: problem && toSentError(problem),
    unerased: unerased && toSentError(unerased),
    corruptVolumes: store.corruptVolumes().map(toSentError),
    isUnmeasured,
    losses,
    quarantinedCount,
    ownSequence,
  }
}

/** Returns a logger whose lines the host writes. */
function forwardingLog(send: (event: StoreEvent) => void, bindings: LogFields = {}): Log {
  const at =
    (level: Exclude<LogLevel, 'silent'>) =>
    (first: LogFields | string, message = first as string) => {
      const fields = { ...bindings, ...(typeof first === 'string' ? {} : first) }
      if (fields.err !== undefined) fields.err = toSentError(fields.err)
      send({ type: 'log', level, fields, message })
    }
  return {
    ...silentLog,
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    fatal: at('fatal'),
    child: (fields) => forwardingLog(send, { ...bindings, ...fields }),
  }
}
