/**
 * The relay's side of serving invited households. It authorises the target of a circuit, and not the
 * caller, because devices and fetchers have a new identity in each process.
 *
 * Callers are therefore told apart only by their IP address. Each address has a limit of circuits,
 * and the addresses take turns at the household's bandwidth. When a household has too many circuits,
 * the address with the most loses one, so strangers can't lock out its own devices.
 */
import { setMaxListeners } from 'node:events'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import {
  BandwidthLimit,
  DpsError,
  SerialQueue,
  systemClock,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { networkOf } from '../../parsing/index.js'
import { messagesOf } from '../frames/messages.js'
import { hostOf, largestGroup } from '../host/admission.js'
import { InboundLimiter } from '../host/limits.js'
import {
  ATTACH_BYTES_MAX,
  ATTACH_PROTOCOL,
  type AttachRequest,
  type AttachVerdict,
  decodeAttach,
  encodeVerdict,
} from './attach-codec.js'
import { RELAY_STATUS } from './codec.js'
import type { Circuit } from './forward.js'
import type { Household, HouseholdStore } from './household-store.js'

/** Maximum number of concurrent circuits to one household. */
export const HOUSEHOLD_CIRCUITS_MAX = 128
/** The same for the callers at one IP address, who may be a whole classroom. */
const ADDRESS_CIRCUITS_MAX = 32
/** Maximum number of attached machines and temporary publishers of one household. */
const MACHINES_MAX = 32
/** Maximum size, in bytes, of the data that waits for slow receivers in all circuits together. */
const BUFFERED_BYTES_MAX = 32 * 2 ** 20
/** Interval at which revocations and the buffers are checked, while a household is attached. */
const SWEEP_MS = 1_000
const REQUEST_TIMEOUT_MS = 10_000

/** One side of a circuit. A libp2p stream is one. */
export type CircuitEnd = Pick<Stream, 'abort' | 'readBufferLength' | 'writeBufferLength'>

/** A circuit to a household, which counts against its limits until `release` is called. */
export interface HouseholdCircuit extends Required<Circuit> {
  /** Adds a stream whose buffers count, and which is aborted if the circuit is cut. */
  onOpen(end: CircuitEnd): void
  release(): void
}

interface OpenCircuit {
  address: string
  /** The caller's side, and later the target's. */
  streams: CircuitEnd[]
}

interface Caller {
  /** Its circuits, including closed ones whose bytes are still waiting to be counted. */
  circuits: number
  /** The queue in which they wait for bandwidth. */
  turn: SerialQueue
}

interface Attached extends Household {
  /** The credential that each machine has presented, by its connection. */
  machines: Map<Connection, Uint8Array>
  /** Oldest first. */
  circuits: Set<OpenCircuit>
  bandwidth: BandwidthLimit
  /** By address. */
  callers: Map<string, Caller>
  /** Aborted when its last machine has left. */
  left: AbortController
}

/** Accepts the machines of invited households, and admits circuits to them within their limits. */
export class HouseholdRelay {
  readonly #store: HouseholdStore
  readonly #log: Log
  readonly #households = new Map<string, Attached>()
  /** The newest attachment of each machine, by peer id. */
  readonly #machines = new Map<string, { connection: Connection; household: Attached }>()
  readonly #limiter = new InboundLimiter(systemClock)
  #sweeping: NodeJS.Timeout | undefined

  constructor(store: HouseholdStore, log: Log) {
    this.#store = store
    this.#log = log
  }

  /** Starts accepting the machines of households. */
  serve(node: Pick<Libp2p, 'handle'>): Promise<void> {
    const limits = { maxInboundStreams: 1, maxOutboundStreams: 1 }
    return node.handle(ATTACH_PROTOCOL, (...args) => this.#onRequest(...args), limits)
  }

  /** Checks whether a machine is attached on this connection. */
  has(connection: Connection): boolean {
    return this.householdOn(connection) !== undefined
  }

  /** Returns the id of the household whose machine is attached on this connection, if there is one. */
  householdOn(connection: Connection): string | undefined {
    const attached = this.#machines.get(connection.remotePeer.toString())
    return attached?.connection === connection ? attached.household.id : undefined
  }

  /**
   * Admits a circuit from anybody to an attached machine.
   *
   * @param host the caller's IP address
   * @param target the machine's peer id
   * @returns the circuit, or the status with which to refuse it
   */
  admit(end: CircuitEnd, host: string, target: string): HouseholdCircuit | number {
    const attached = this.#machines.get(target)
    if (attached === undefined) return RELAY_STATUS.permissionDenied
    const { connection: next, household } = attached
    const { circuits, callers, bandwidth, left } = household
    const address = networkOf(host)
    const caller = callers.get(address) ?? { circuits: 0, turn: new SerialQueue() }
    if (!this.#limiter.admit(host) || caller.circuits >= ADDRESS_CIRCUITS_MAX)
      return RELAY_STATUS.resourceLimitExceeded
    if (circuits.size >= HOUSEHOLD_CIRCUITS_MAX)
      cut(household, largestGroup([...circuits], (each) => each.address)[0]!, 'too many circuits')
    const circuit = { address, streams: [end] }
    circuits.add(circuit)
    callers.set(address, caller)
    caller.circuits++
    const release = async () => {
      circuits.delete(circuit)
      // Otherwise a caller could send a burst on each new circuit, and leave the waiting to others.
      await caller.turn.settled()
      if (--caller.circuits === 0) callers.delete(address)
    }
    return {
      next,
      release,
      // A revocation closes `next`, and the circuit with it.
      isAllowed: () => true,
      onOpen: (onward) => circuit.streams.push(onward),
      throttle: (bytes) => caller.turn.run(() => bandwidth.take(bytes, left)),
    }
  }

  async #onRequest(stream: Stream, connection: Connection): Promise<void> {
    if (!this.#limiter.admit(hostOf(connection.remoteAddr)))
      return stream.abort(new DpsError('RESOURCE_EXHAUSTED', 'too many requests'))
    const messages = messagesOf(stream, ATTACH_BYTES_MAX)
    await withDeadline(REQUEST_TIMEOUT_MS, 'the request to a relay', async (signal) => {
      const request = decodeAttach(await messages.read({ signal }))
      await messages.write(encodeVerdict(await this.#decide(request, connection)), { signal })
      await stream.close({ signal })
    }).catch((error) => stream.abort(toDpsError(error)))
  }

  /**
   * Checks a request. If it has changed the household's credential, the machines that are attached
   * with an earlier one are disconnected, which also ends their claims.
   *
   * @returns the household, or the reason for refusing it
   */
  async authenticate(request: AttachRequest): Promise<Household | AttachVerdict> {
    const found = await this.#store.authenticate(request).catch((err) => {
      this.#log.error({ err }, "could not read or write the relay's list of households")
      return 'failed' as const
    })
    if (typeof found === 'string' || request.credential.length === 0) return found
    for (const [connection, credential] of [...(this.#households.get(found.id)?.machines ?? [])]) {
      if (Buffer.compare(credential, request.credential) === 0) continue
      connection.abort(new DpsError('PERMISSION_DENIED', 'the household has changed its secret'))
    }
    return found
  }

  async #decide(request: AttachRequest, connection: Connection): Promise<AttachVerdict> {
    const found = await this.authenticate(request)
    if (typeof found === 'string') return found
    if (request.credential.length === 0) return 'accepted'
    if (!connection.direct || connection.status !== 'open') return 'failed'
    return this.#attach(found, connection, request.credential) ? 'accepted' : 'full'
  }

  #attach(invited: Household, connection: Connection, credential: Uint8Array): boolean {
    const peerId = connection.remotePeer.toString()
    const household = this.#households.get(invited.id) ?? {
      ...invited,
      machines: new Map(),
      circuits: new Set(),
      bandwidth: new BandwidthLimit(invited.bytesPerSecond),
      callers: new Map(),
      left: new AbortController(),
    }
    const { id, name, machines } = household
    if (machines.has(connection)) return true
    if (machines.size >= MACHINES_MAX) return false
    // Each address that waits for bandwidth listens to it.
    setMaxListeners(0, household.left.signal)
    machines.set(connection, credential)
    this.#households.set(id, household)
    this.#machines.set(peerId, { connection, household })
    this.#sweeping ??= setInterval(() => this.#sweep(), SWEEP_MS).unref()
    this.#log.info({ peer: peerId }, `a machine of ${name} has connected to the relay`)
    connection.addEventListener('close', () => {
      if (this.has(connection)) this.#machines.delete(peerId)
      machines.delete(connection)
      if (machines.size > 0) return
      household.left.abort()
      this.#households.delete(id)
      if (this.#households.size > 0) return
      clearInterval(this.#sweeping)
      this.#sweeping = undefined
    })
    return true
  }

  #sweep(): void {
    for (const { id, name, machines } of this.#households.values()) {
      if (this.#store.has(id)) continue
      this.#log.info(`disconnecting ${name}, which was revoked`)
      const reason = new DpsError('PERMISSION_DENIED', 'the household was revoked')
      for (const connection of [...machines.keys()]) connection.abort(reason)
    }
    const all = [...this.#households.values()]
    const bufferedFor = ({ circuits }: Attached) => sumOf(circuits, bufferedIn)
    while (sumOf(all, bufferedFor) > BUFFERED_BYTES_MAX) {
      const household = maxOf(all, bufferedFor)
      const crowd = largestGroup([...household.circuits].filter(bufferedIn), (it) => it.address)
      cut(household, maxOf(crowd, bufferedIn), 'too much data is waiting for slow receivers')
    }
  }
}

function cut({ circuits }: Attached, circuit: OpenCircuit, why: string): void {
  circuits.delete(circuit)
  for (const stream of circuit.streams) stream.abort(new DpsError('RESOURCE_EXHAUSTED', why))
}

function bufferedIn({ streams }: OpenCircuit): number {
  return sumOf(streams, (stream) => stream.readBufferLength + stream.writeBufferLength)
}

function sumOf<T>(items: Iterable<T>, amountOf: (item: T) => number): number {
  return [...items].reduce((sum, item) => sum + amountOf(item), 0)
}

function maxOf<T>(items: readonly T[], amountOf: (item: T) => number): T {
  return items.reduce((a, b) => (amountOf(b) > amountOf(a) ? b : a))
}
