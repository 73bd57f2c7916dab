/** Keeps this machine connected to its household's relays, so that others can reach it there. */
import { randomBytes } from 'node:crypto'
import type { Connection } from '@libp2p/interface'
import {
  type AbortOptions,
  DpsError,
  type ErrorCode,
  PacedWorker,
  raceSignal,
  systemTime,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import type { Log } from '../../observability/index.js'
import { type RelayAddress, relayName } from '../../parsing/index.js'
import { messagesOf } from '../frames/messages.js'
import type { RaceComponents } from '../host/address-race.js'
import { hangUp } from '../host/reserved.js'
import {
  ATTACH_BYTES_MAX,
  ATTACH_PROTOCOL,
  type AttachRequest,
  type AttachVerdict,
  decodeVerdict,
  encodeAttach,
  SECRET_BYTES,
} from './attach-codec.js'
import { dialRelay } from './dial.js'

/** A relay, and the secrets with which the machines of a household attach to it. */
export type RelayGrant = RelayAddress & AttachRequest
/** The content of a code from `relay invite`, with its credential if it was redeemed here. */
export type RelayCode = Omit<RelayGrant, 'credential'> & Partial<RelayGrant>

/** The state of this machine's connection to a relay. */
export interface RelayStatus {
  name: string
  peerId: string
  isConnected: boolean
  /** Why the latest attempt failed. Empty if it has succeeded, or none has ended yet. */
  problem: string
}

export interface AttachmentsComponents {
  /** This machine's peer id. A member that is a relay itself doesn't attach. */
  peerId: string
  connector(): RaceComponents
  /** Called when {@link RelayAttachments.addrs} may have changed. */
  onChange(): void
  /** Called when a relay has accepted a new connection. */
  onAttached(): void
  /** Presents a grant to the relay that this machine is itself. */
  presentLocally(grant: RelayGrant): Promise<unknown> | undefined
  log: Log
}

const ATTACH_TIMEOUT_MS = 15_000
const RETRY = { retryMinMs: 1_000, retryMaxMs: 20_000 }

const ASK_AGAIN = "ask the relay's operator for a new code, and run: dps-node relay add CODE"
const REFUSALS: Record<Exclude<AttachVerdict, 'accepted'>, [ErrorCode, string, string]> = {
  unknown: ['NOT_FOUND', 'has revoked this code, or never issued it', ASK_AGAIN],
  used: ['NOT_FOUND', 'reports that this code has already been used', ASK_AGAIN],
  expired: ['NOT_FOUND', 'reports that this code has expired', ASK_AGAIN],
  full: ['RESOURCE_EXHAUSTED', 'serves too many of your machines', 'stop a temporary publisher'],
  failed: [
    'UNAVAILABLE',
    "can't read or write its list of households",
    "tell the relay's operator",
  ],
}

const NOT_CHANGED = [
  'NOT_FOUND',
  "refuses the drive's new secret, so a removed machine may still be using it",
  "ask the relay's operator to update dps-node, or else to revoke your code and send a new one",
] as const

interface Attachment {
  grant: RelayGrant
  worker: PacedWorker
  connection?: Connection | undefined
  error?: DpsError | undefined
}

/** Attaches this machine to each of the given relays, and retries for as long as one fails. */
export class RelayAttachments {
  readonly #parts: AttachmentsComponents
  /** By the relay's peer id. */
  readonly #attachments = new Map<string, Attachment>()

  constructor(parts: AttachmentsComponents) {
    this.#parts = parts
  }

  /** Replaces the list of relays. It disconnects from the others, which ends their circuits. */
  async use(grants: readonly RelayGrant[]): Promise<void> {
    const ended = [...this.#attachments.values()].filter(
      ({ grant }) => !grants.some((each) => isSameGrant(each, grant)),
    )
    for (const { grant } of ended) this.#attachments.delete(grant.peerId)
    const before = this.#attachments.size
    for (const grant of grants) {
      if (grant.peerId === this.#parts.peerId || this.#attachments.has(grant.peerId)) continue
      const step = (signal: AbortSignal) => this.#attach(attachment, signal)
      const worker = new PacedWorker({ ...systemTime, log: {} }, step, { name: 'relay', ...RETRY })
      const attachment: Attachment = { grant, worker }
      this.#attachments.set(grant.peerId, attachment)
      worker.start()
    }
    if (ended.length > 0 || this.#attachments.size > before) this.#parts.onChange()
    for (const attachment of ended) {
      await attachment.worker.stop()
      attachment.connection?.abort(new DpsError('CANCELLED', 'the relay is no longer used'))
    }
    // The drive may have no other machine that would tell this relay of a changed credential.
    const own = grants.find(({ peerId, changes }) => changes && peerId === this.#parts.peerId)
    if (own !== undefined) await this.#parts.presentLocally(own)
  }

  /** Resolves once the running attempts to attach have succeeded or failed. */
  async settled(options: AbortOptions = {}): Promise<void> {
    const workers = [...this.#attachments.values()].map(({ worker }) => worker)
    await raceSignal(Promise.all(workers.map((worker) => worker.settled())), options.signal)
  }

  /** Retries at once. Call it when the machine has joined a different network. */
  retryNow(): void {
    for (const { worker } of this.#attachments.values()) worker.wake()
  }

  /**
   * Returns this machine's multiaddrs at its relays, without its peer id. A relay that is down is
   * included, because a code or ticket outlives the outage. One that has revoked it is not.
   */
  addrs(): string[] {
    return [...this.#attachments.values()]
      .filter(({ error }) => error?.code !== 'NOT_FOUND')
      .map(({ grant }) => `${grant.addr}/p2p/${grant.peerId}/p2p-circuit`)
  }

  /** Returns the open connection on which this machine has asked a relay to attach it. */
  connectionTo(relayId: string): Connection | undefined {
    const connection = this.#attachments.get(relayId)?.connection
    return connection?.status === 'open' ? connection : undefined
  }

  /** Returns the relays to which this machine is connected, by their names. */
  connected(): { name: string; connection: Connection }[] {
    return [...this.#attachments.values()].flatMap(({ grant, error }) => {
      const connection = this.connectionTo(grant.peerId)
      return connection && !error ? [{ name: relayName(grant), connection }] : []
    })
  }

  /** Returns the state of the connection to a relay. */
  statusOf(relay: RelayAddress): RelayStatus {
    const { peerId } = relay
    const error = this.#attachments.get(peerId)?.error
    const isConnected = peerId === this.#parts.peerId || (!error && !!this.connectionTo(peerId))
    return { name: relayName(relay), peerId, isConnected, problem: error?.message ?? '' }
  }

  /** Reports the relays at which this machine can't be reached. */
  facts(): Fact[] {
    return [...this.#attachments.values()].flatMap(({ grant, error: cause }) =>
      cause ? [{ code: 'relay-unreachable' as const, subject: relayName(grant), cause }] : [],
    )
  }

  /**
   * Asks a relay whether it accepts a code, without using the code up.
   *
   * @throws NOT_FOUND if the code is wrong, used, expired or revoked; UNAVAILABLE if the relay
   *   doesn't respond; FAILED_PRECONDITION if this machine is that relay
   */
  async check(code: RelayCode, options: AbortOptions = {}): Promise<void> {
    if (code.peerId === this.#parts.peerId) {
      throw new DpsError('FAILED_PRECONDITION', 'this code was made by this machine', {
        hint: 'use it on the machine that is behind the router',
      })
    }
    const connection = await this.#ask({ credential: new Uint8Array(0), ...code }, options)
    await hangUp(connection, new DpsError('CANCELLED', 'the code has been checked'))
  }

  /**
   * Uses up a code that has passed {@link check}. The grant is saved before the relay hears of its
   * credential, so that a crash can't waste the code.
   *
   * @param save durably replaces the household's grant for this relay, and passes all to {@link use}
   * @param previous the grant that is restored if the relay refuses the code after all
   * @throws NOT_FOUND in that case, and the errors of `save`
   */
  async redeem(
    code: RelayCode,
    save: (grant: RelayGrant | undefined) => Promise<void>,
    previous: RelayGrant | undefined,
  ): Promise<RelayStatus> {
    await save({ credential: randomBytes(SECRET_BYTES), ...code })
    const attachment = this.#attachments.get(code.peerId)
    await attachment?.worker.settled()
    if (attachment?.error?.code !== 'NOT_FOUND') return this.statusOf(code)
    await save(previous)
    throw attachment.error
  }

  async #attach(attachment: Attachment, signal: AbortSignal): Promise<undefined> {
    if (attachment.connection?.status === 'open') return
    const { grant, worker, error: before } = attachment
    const { log, onChange, onAttached } = this.#parts
    try {
      // A circuit can arrive before the verdict does.
      const connection = await this.#ask(grant, { signal }, (open) => {
        attachment.connection = open
      })
      attachment.error = undefined
      const reattach = () => worker.wakeWithin(RETRY.retryMinMs)
      connection.addEventListener('close', reattach)
      if (connection.status !== 'open') reattach()
      log.info({ peer: grant.peerId }, `connected to the relay ${relayName(grant)}`)
      onAttached()
    } catch (thrown) {
      signal.throwIfAborted()
      attachment.error = toDpsError(thrown)
      if (attachment.error.code !== before?.code) log.warn(attachment.error.message)
      throw thrown
    } finally {
      if (attachment.error?.code !== before?.code) onChange()
    }
  }

  /** Sends a request on a new connection, and returns that if the relay has accepted the request. */
  async #ask(
    grant: RelayGrant,
    options: AbortOptions,
    onConnected?: (connection: Connection) => void,
  ): Promise<Connection> {
    const relay = `the relay ${relayName(grant)}`
    let connection: Connection | undefined
    const ask = async (signal: AbortSignal) => {
      connection = await dialRelay(this.#parts.connector(), grant, signal)
      onConnected?.(connection)
      const stream = await connection.newStream(ATTACH_PROTOCOL, { signal })
      const messages = messagesOf(stream, ATTACH_BYTES_MAX)
      await messages.write(encodeAttach(grant), { signal })
      const verdict = decodeVerdict(await messages.read({ signal }))
      await stream.close({ signal })
      return verdict
    }
    const verdict = await withDeadline(ATTACH_TIMEOUT_MS, 'connecting', ask, options).catch(
      (cause) => {
        connection?.abort(toDpsError(cause))
        options.signal?.throwIfAborted()
        throw new DpsError('UNAVAILABLE', `can't reach ${relay}: ${toDpsError(cause).message}`, {
          cause,
          hint: 'check that the relay is running, that its address is right, and that its port is open',
        })
      },
    )
    if (verdict === 'accepted') return connection!
    const [code, what, hint] = verdict === 'used' && grant.changes ? NOT_CHANGED : REFUSALS[verdict]
    const error = new DpsError(code, `${relay} ${what}`, { hint })
    connection!.abort(error)
    throw error
  }
}

function isSameGrant(a: RelayGrant, b: RelayGrant): boolean {
  return a.peerId === b.peerId && Buffer.compare(a.credential, b.credential) === 0
}
