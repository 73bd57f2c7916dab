/**
 * The host's end of a pin store's process. If the process exits or its disk hangs, it is killed and
 * all calls fail with UNAVAILABLE. It is never restarted: the store is opened again in a new one.
 * See docs/internals/healing.md#the-process-of-a-pin-store.
 */
import type { ChildProcess } from 'node:child_process'
import { setMaxListeners } from 'node:events'
import { type AbortOptions, DpsError, memoryBudget, withDeadline } from '../../base/index.js'
import type { ChunkInfo } from '../chunks/chunk-store.js'
import { StallWatch } from '../data-dir/stall-watch.js'
import type { OpenDiskComponents } from './open-disk.js'
import {
  fromSentError,
  type HostMessage,
  type MirroredStore,
  type PinProcessSettings,
  type SentError,
  type StoreCalls,
  type StoreEvent,
  type StoreMessage,
} from './process-messages.js'

export interface StoreProcessComponents extends Omit<OpenDiskComponents, 'stalls'> {
  /** Starts the process with an IPC channel that uses advanced serialization, and sends `settings`. */
  spawn(settings: PinProcessSettings): ChildProcess
  onCorruptTable(path: string): void
  /** Called if the process hangs, or exits without being asked to. */
  onFailure(): void
}

interface StoreCallOptions extends AbortOptions {
  /** Answers a question of the process. Unless it returns a promise, the answer is sent at once. */
  answer?(chunks: ChunkInfo[]): boolean[] | Promise<void>
}

interface PendingStoreCall extends Pick<StoreCallOptions, 'answer'> {
  resolve(output: unknown): void
  reject(error: unknown): void
  /** Aborts the call. It is rejected with `reason` once the process has stopped working on it. */
  abort(reason: unknown): void
}

/** The calls that depend on the space that the disk's member needs. */
const NEED_SPACE: readonly (keyof StoreCalls)[] = ['open', 'put', 'stats', 'collect', 'reclaim']
/** The id under which the start of the process is awaited. */
const READY = 0
const EXIT_MS = 5_000

/** Runs the process of one pin store, and makes calls to it. */
export class StoreProcess {
  readonly path: string
  /** The state of the store as of the last message. Undefined until it is open. */
  store: MirroredStore | undefined
  /** True once the process is gone, which a hung disk can delay without limit. */
  hasExited = false
  readonly #components: StoreProcessComponents
  readonly #child: ChildProcess
  readonly #stalls: StallWatch
  readonly #exited: Promise<void>
  readonly #ready: Promise<unknown>
  readonly #pending = new Map<number, PendingStoreCall>()
  #lastId = READY
  #diskBytes = Number.POSITIVE_INFINITY
  #failure: DpsError | undefined
  #probing: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(
    components: StoreProcessComponents,
    init: { path: string; hangAfterMs?: number | undefined },
  ) {
    this.#components = components
    this.path = init.path
    this.#stalls = new StallWatch(init)
    const { hangAfterMs } = this
    const child = components.spawn({ pinsAt: init.path, memoryBytes: memoryBudget(), hangAfterMs })
    this.#child = child
    this.#ready = new Promise((resolve, reject) => {
      this.#await(READY, { resolve, reject, abort: reject })
    })
    this.#stalls.track(this.#ready)
    this.#exited = new Promise((resolve) => {
      const ended = (how: string) => {
        this.hasExited = true
        this.#fail(new DpsError('UNAVAILABLE', `the process for ${this.path} ${how}`))
        resolve()
      }
      child.on('exit', (code, signal) => ended(`exited with ${signal ?? code}`))
      child.on('error', ({ message }) => child.pid ?? ended(`could not start: ${message}`))
    })
    child.on('message', (message: StoreMessage) => this.#receive(message))
  }

  get hangAfterMs(): number {
    return this.#stalls.hangAfterMs
  }

  /** Returns the reason why the process takes no more calls, if there is one. */
  problem(): DpsError | undefined {
    return this.#failure
  }

  /**
   * Waits until the process has started and its disk has responded. Call it before any other call.
   *
   * @param timeoutMs the time that the disk gets, which doesn't include the start
   */
  async start(timeoutMs: number): Promise<void> {
    await this.#ready
    await withDeadline(timeoutMs, 'a disk', () => this.call('probe', undefined)).catch(() => {
      this.#fail(new DpsError('UNAVAILABLE', `${this.path} is not responding`))
      throw this.#failure
    })
  }

  /** Checks that the process and its disk respond, and updates {@link store}. Never rejects. */
  probe(): Promise<void> {
    this.#probing ??= this.#stalls
      .track(this.#ready.then(() => this.call('probe', undefined)))
      .catch(() => {})
      .finally(() => {
        this.#probing = undefined
      })
    return this.#probing
  }

  /** Sends a call at once. It may take any time, as long as the process and its disk respond. */
  call<Name extends keyof StoreCalls>(
    call: Name,
    input: StoreCalls[Name]['input'],
    { signal, answer }: StoreCallOptions = {},
  ): Promise<StoreCalls[Name]['output']> {
    const id = ++this.#lastId
    const onAbort = () => this.#pending.get(id)?.abort(signal!.reason)
    return new Promise<StoreCalls[Name]['output']>((resolve, reject) => {
      signal?.throwIfAborted()
      if (this.#failure !== undefined) throw this.#failure
      const { shared } = this.#components
      const space = NEED_SPACE.includes(call) ? shared?.(this.#diskBytes) : undefined
      this.#send({ id, call, input, shared: space })
      const pending: PendingStoreCall = {
        resolve,
        reject,
        ...(answer && { answer }),
        abort: (reason) => {
          pending.reject = () => reject(reason)
          this.#send({ id, aborts: true })
        },
      }
      this.#await(id, pending)
      if (signal === undefined) return
      // Many calls often share one signal. Without this, Node.js warns about a leak.
      setMaxListeners(0, signal)
      signal.addEventListener('abort', onAbort)
    }).finally(() => signal?.removeEventListener('abort', onAbort))
  }

  /** Kills the process, and waits for its exit unless it hangs. */
  async end(): Promise<void> {
    if (this.#failure !== undefined) return
    this.#kill(new DpsError('UNAVAILABLE', 'the chunk store is closed'))
    await withDeadline(EXIT_MS, 'a disk', () => this.#exited).catch(() => {})
  }

  /** Restores an error that the process has sent. */
  errorOf(sent: SentError): DpsError {
    return fromSentError(sent, this.path)
  }

  /** Registers a call, and watches the process for as long as any call is pending. */
  #await(id: number, call: PendingStoreCall): void {
    this.#pending.set(id, call)
    this.#timer ??= setInterval(() => {
      const hang = this.#stalls.problem()
      if (hang !== undefined) this.#fail(hang)
      else if (this.#pending.size > 0) void this.probe()
      else this.#stopWatching()
    }, this.hangAfterMs / 10).unref()
  }

  #stopWatching(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #send(message: HostMessage): void {
    if (this.#failure !== undefined) return
    this.#child.send({ ...message, nextSequence: this.#components.sequence.next }, (cause) => {
      if (!cause) return
      const what = `the process for ${this.path} can't be reached`
      this.#fail(new DpsError('UNAVAILABLE', what, { cause }))
    })
  }

  #receive({ event, nextSequence, diskBytes, hang, store }: StoreMessage): void {
    const { sequence } = this.#components
    sequence.next = Math.max(sequence.next, nextSequence)
    if (hang !== undefined) this.#fail(this.errorOf(hang))
    if (this.#failure !== undefined) return
    this.#diskBytes = diskBytes
    this.store = store
    this.#handle(event)
  }

  #handle(event: StoreEvent): void {
    const { log, onCorruption, onDiskError, onCorruptTable } = this.#components
    if (event.type === 'ready') this.#take(READY)?.resolve(undefined)
    else if (event.type === 'result') {
      const call = this.#take(event.id)
      if (event.error === undefined) call?.resolve(event.output)
      else call?.reject(this.errorOf(event.error))
    } else if (event.type === 'question') void this.#answer(event.id, event.chunks)
    else if (event.type === 'corruption') onCorruption?.(event.chunk)
    else if (event.type === 'diskError') onDiskError?.(event.place, event.digest)
    else if (event.type === 'corruptTable') onCorruptTable(event.path)
    else {
      const { err, ...fields } = event.fields
      if (err !== undefined) fields.err = this.errorOf(err as SentError)
      log[event.level](fields, event.message)
    }
  }

  #take(id: number): PendingStoreCall | undefined {
    const call = this.#pending.get(id)
    this.#pending.delete(id)
    return call
  }

  async #answer(id: number, chunks: ChunkInfo[]): Promise<void> {
    const call = this.#pending.get(id)
    try {
      const answer = call?.answer?.(chunks)
      // Don't `await` a verdict on garbage, or a later put of the same chunk could overtake it.
      if (!Array.isArray(answer)) await answer
      this.#send({ id, answer: Array.isArray(answer) ? answer : [] })
    } catch (error) {
      call?.abort(error)
    }
  }

  #fail(failure: DpsError): void {
    if (this.#failure !== undefined) return
    this.#kill(failure)
    this.#components.onFailure()
  }

  #kill(failure: DpsError): void {
    this.#failure = failure
    this.#stopWatching()
    for (const id of [...this.#pending.keys()]) this.#take(id)!.reject(failure)
    this.#child.kill('SIGKILL')
    // A process that waits for a hung disk outlives the signal, and must not keep this one running.
    this.#child.unref()
    this.#child.channel?.unref()
  }
}
