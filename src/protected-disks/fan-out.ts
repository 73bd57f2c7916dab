/**
 * Runs one call on the host and on the member of every protected disk, so that a command about
 * "this node" covers the whole machine. A disk that fails or hangs never blocks the others, and is
 * reported as skipped.
 */

import type { SkippedDisk } from '../api-protocol/index.js'
import {
  type AbortOptions,
  childController,
  DpsError,
  delay,
  RunningOperations,
  streamEvents,
  toDpsError,
} from '../base/index.js'
import type { ApiClient } from '../client/index.js'

/** The member of a protected disk, or the reason why it can't be called. */
export type DiskConnection = { path: string } & (
  | {
      client: ApiClient
      /** Checks whether the cluster has lost contact with the member. */
      isOffline(): boolean
    }
  | { failure: DpsError }
)

/** A result from the host, where `disk` is empty, or from the member of the disk at that path. */
export interface DiskResult<T> {
  disk: string
  value: T
}

export interface FanOutCall<T> {
  /** Receives all options of the call, such as its request id. */
  own(options: AbortOptions): T
  member(client: ApiClient, options: AbortOptions): T
}

/**
 * A call has no deadline, because it may read terabytes. Instead, a member that has sent nothing
 * for `idleMs` is probed, and must respond within `probeMs`. It is given up after `attempts` failed
 * probes in a row.
 */
interface ProbeTimes {
  idleMs: number
  probeMs: number
  attempts: number
}

const OF_STREAMS: ProbeTimes = { idleMs: 10_000, probeMs: 20_000, attempts: 4 }
/** A person is waiting for these calls, and loses nothing by repeating one. */
const OF_UNARY_CALLS: ProbeTimes = { idleMs: 2_000, probeMs: 5_000, attempts: 1 }

/**
 * Runs a streaming call everywhere at once, and yields the results as they arrive. A disk whose
 * call fails yields a {@link SkippedDisk} after its other results.
 *
 * @throws the host's own error, after all disks have finished
 */
export function fanOutStream<T>(
  disks: readonly DiskConnection[],
  call: FanOutCall<AsyncIterable<T>>,
  { probes = OF_STREAMS, ...options }: AbortOptions & { probes?: ProbeTimes } = {},
): AsyncGenerator<DiskResult<T> | SkippedDisk> {
  return streamEvents<DiskResult<T> | SkippedDisk>(
    async (push, signal) => {
      const own = async () => {
        for await (const value of call.own({ ...options, signal })) await push({ disk: '', value })
      }
      const member = async (disk: DiskConnection) => {
        try {
          for await (const value of callMember(disk, call, probes, signal))
            await push({ disk: disk.path, value })
        } catch (error) {
          const { message, hint = '' } = toDpsError(error)
          if (!signal.aborted) await push({ path: disk.path, reason: message, hint })
        }
      }
      const [outcome] = await Promise.allSettled([own(), ...disks.map(member)])
      signal.throwIfAborted()
      if (outcome.status === 'rejected') throw outcome.reason
    },
    options.signal,
    new RunningOperations(),
  )
}

/**
 * Runs a unary call everywhere at once. The host's result comes first, followed by those of the
 * disks in their given order.
 *
 * @throws the host's own error
 */
export async function fanOut<Own, Member = Own>(
  disks: readonly DiskConnection[],
  call: Pick<FanOutCall<Promise<Own>>, 'own'> & Pick<FanOutCall<Promise<Member>>, 'member'>,
  options: AbortOptions & { probes?: ProbeTimes } = {},
): Promise<{ own: Own; members: DiskResult<Member>[]; skippedDisks: SkippedDisk[] }> {
  async function* once(result: Promise<Own | Member>) {
    yield await result
  }
  const streams: FanOutCall<AsyncIterable<Own | Member>> = {
    own: (options) => once(call.own(options)),
    member: (client, options) => once(call.member(client, options)),
  }
  const values = new Map<string, unknown>()
  const skipped = new Map<string, SkippedDisk>()
  for await (const each of fanOutStream(disks, streams, { probes: OF_UNARY_CALLS, ...options })) {
    if ('value' in each) values.set(each.disk, each.value)
    else skipped.set(each.path, each)
  }
  return {
    own: values.get('') as Own,
    members: disks.flatMap(({ path: disk }) =>
      values.has(disk) ? { disk, value: values.get(disk) as Member } : [],
    ),
    skippedDisks: disks.flatMap(({ path }) => skipped.get(path) ?? []),
  }
}

/**
 * Checks whether a disk's store can't be read. A disk that only fails to write still has a known
 * capacity.
 */
export function isUnreadable(disk: { state: string; capacityBytes: number }): boolean {
  return disk.state === 'missing' || (disk.state === 'failing' && disk.capacityBytes === 0)
}

async function* callMember<T>(
  disk: DiskConnection,
  call: FanOutCall<AsyncIterable<T>>,
  { idleMs, probeMs, attempts }: ProbeTimes,
  parent: AbortSignal,
): AsyncGenerator<T> {
  if ('failure' in disk) throw disk.failure
  const controller = childController(parent)
  const { signal } = controller
  let isIdle = true
  const isWorking = async () => {
    if (disk.isOffline()) return false
    const { disks } = await disk.client.disks.listDisks({}, { signal, timeoutMs: probeMs })
    return !disks.some(isUnreadable)
  }
  const watch = async () => {
    for (let failures = 0; failures < attempts; ) {
      isIdle = true
      await delay(idleMs, { signal })
      failures = !isIdle || (await isWorking().catch(() => false)) ? 0 : failures + 1
    }
  }
  const giveUp = () => controller.abort(new DpsError('UNAVAILABLE', 'it is not responding'))
  watch().then(giveUp, giveUp)
  try {
    for await (const value of call.member(disk.client, { signal })) {
      isIdle = false
      yield value
    }
  } catch (error) {
    // The client's message would show the member's internal address.
    if (toDpsError(error).reason !== 'NODE_UNREACHABLE') throw error
    throw new DpsError('UNAVAILABLE', 'it is not responding', { cause: error })
  } finally {
    controller.abort()
    controller.dispose()
  }
}
