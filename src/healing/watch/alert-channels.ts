/**
 * Manages where alerts are sent: at most one email address and one webhook. The channels are stored
 * encrypted in the replicated state, so that any member can report the loss of another. If the
 * state has no channel of a given kind, this node's own settings apply.
 */

import { createHash } from 'node:crypto'
import {
  type AbortOptions,
  DpsError,
  MINUTE_MS,
  PacedWorker,
  type Part,
  SerialQueue,
  toDpsError,
} from '../../base/index.js'
import { describe, type Fact } from '../../health/index.js'
import {
  ALERT_CHANNELS_KEY,
  type Getter,
  type MemberKeys,
  type Metadata,
  readAlertChannels,
} from '../../metadata/index.js'
import { keyIdOf } from '../../signed-history/index.js'
import { type AlertReceiver, AlertSender, type AlertSenderComponents } from './alert-sender.js'

const KINDS = ['mail', 'webhook'] as const
type ChannelKind = (typeof KINDS)[number]

/**
 * Alert destinations, in the same form as the `alerts.*` settings. An empty string means not set.
 * `webhook` and `mailServer` may contain secrets.
 */
export interface AlertAddresses {
  webhook: string
  mail: string
  mailServer: string
  mailSender: string
}

/** Status of an alert channel. The fields are described in `protos/dps/api/v1/monitor.proto`. */
export interface AlertChannel {
  kind: ChannelKind
  target: string
  isShared: boolean
  problem: string
}

export interface AlertChannelsComponents extends Omit<AlertSenderComponents, 'receiver'> {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  /** Returns the state of this node's replica if it is open. Does not require a quorum. */
  state(): Getter | undefined
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
  /**
   * Validates the addresses of an alert channel.
   * @throws INVALID_ARGUMENT if an address is malformed
   */
  check(addresses: AlertAddresses): void
  receiverOf(
    kind: ChannelKind,
    addresses: AlertAddresses,
  ): Required<Pick<AlertReceiver, 'title'>> & AlertReceiver
}

interface OpenChannel extends Omit<AlertChannel, 'problem'> {
  sender: AlertSender
  /** Identifies the channel's configuration. It changes whenever the addresses change. */
  version: string
}

const NOTHING = new Uint8Array(0)

/**
 * Service that manages the cluster's alert channels and runs an {@link AlertSender} for each of
 * them.
 */
export class AlertChannels implements Part {
  readonly serviceId = 'alert-channels'
  readonly #components: AlertChannelsComponents
  readonly #ofSettings: AlertAddresses
  readonly #worker: PacedWorker
  readonly #open = new Map<ChannelKind, OpenChannel>()
  /**
   * For each kind of channel, the error that prevents this node from decrypting the cluster's
   * configuration.
   */
  readonly #unreadable = new Map<ChannelKind, DpsError>()
  readonly #changes = new SerialQueue()
  #isRunning = false

  constructor(components: AlertChannelsComponents, ofSettings: AlertAddresses) {
    this.#components = components
    this.#ofSettings = { ...ofSettings }
    // Keys are fetched immediately, because the member that created a key may be the next one to
    // fail.
    const step = async (signal: AbortSignal) => {
      await this.#follow({ signal })
      const [error] = this.#unreadable.values()
      if (error !== undefined) throw error
      return components.state() === undefined ? MINUTE_MS : undefined
    }
    this.#worker = new PacedWorker(components, step, {
      name: this.serviceId,
      follow: (worker) => [
        components.metadata.onApplied(() => worker.wake(), [ALERT_CHANNELS_KEY]),
      ],
      retryMaxMs: MINUTE_MS,
    })
  }

  /** Starts watching the replicated state and opens the configured channels. */
  async start(): Promise<void> {
    this.#isRunning = true
    this.#worker.start()
  }

  /** Stops watching the replicated state and stops all senders. */
  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#worker.stop()
    await this.#changes.close()
    await Promise.all([...this.#open.values()].map(({ sender }) => sender.stop()))
  }

  /** Reports what currently prevents this node from sending alerts. */
  facts(): Fact[] {
    return KINDS.flatMap((kind) => this.#factsOf(kind))
  }

  /** Returns the claims of all senders, for this member's report. */
  claims(): number[] {
    return [...this.#open.values()].flatMap(({ sender }) => sender.claims())
  }

  /**
   * Lists the configured channels according to this node's replica. The result contains no secrets.
   */
  async list(options: AbortOptions = {}): Promise<AlertChannel[]> {
    await this.#follow(options)
    return this.known()
  }

  /** Lists the channels from memory. Unlike {@link list}, it may lag behind a recent change. */
  known(): AlertChannel[] {
    return KINDS.filter((kind) => this.#open.has(kind) || this.#unreadable.has(kind)).map(
      (kind) => {
        const { target = '', isShared = true } = this.#open.get(kind) ?? {}
        const [fact] = this.#factsOf(kind)
        return { kind, target, isShared, problem: fact ? describe(fact).message : '' }
      },
    )
  }

  /**
   * Sends a test message, and saves the channel only if the message is accepted. Replaces any
   * existing channel of the same kind.
   *
   * @param addresses either the mail settings or the webhook
   * @throws INVALID_ARGUMENT if an address is malformed, UNAVAILABLE if the test message is not
   *   accepted
   */
  async set(
    { webhook, mail, mailServer, mailSender }: AlertAddresses,
    options: AbortOptions = {},
  ): Promise<void> {
    const { metadata, memberKeys, check, receiverOf } = this.#components
    const addresses = { webhook, mail, mailServer, mailSender }
    check(addresses)
    const kind = webhook === '' ? 'mail' : 'webhook'
    // Checks for a quorum first, so that nobody gets a test message for a channel that cannot be
    // saved.
    await metadata.read(options)
    const receiver = receiverOf(kind, addresses)
    await new AlertSender({ ...this.#components, receiver }).test(signalOf(options))
    // A new key is always used, because a lost or stolen machine has the earlier ones.
    const sealed = (await memberKeys.createSecret()).encrypt(Buffer.from(JSON.stringify(addresses)))
    await metadata.execute({ type: 'setAlertChannels', [kind]: sealed }, options)
  }

  /**
   * Sends a test message from this node.
   * @throws NOT_FOUND if there is no such channel, UNAVAILABLE if the message is not accepted
   */
  async test(kind: ChannelKind, options: AbortOptions = {}): Promise<void> {
    await this.#follow(options)
    const open = this.#open.get(kind)
    if (open === undefined || this.#unreadable.has(kind))
      throw this.#unreadable.get(kind) ?? notSet(kind)
    await open.sender.test(signalOf(options))
  }

  /**
   * Removes the cluster's alert channel of the given kind.
   * @throws NOT_FOUND if there is no such channel, FAILED_PRECONDITION if it comes from this node's
   *   settings
   */
  async remove(kind: ChannelKind, options: AbortOptions = {}): Promise<void> {
    const { metadata } = this.#components
    if (readAlertChannels(await metadata.read(options))[kind].length > 0) {
      await metadata.execute({ type: 'setAlertChannels', [kind]: NOTHING }, options)
      return
    }
    if (this.#ofSettings[kind] === '') throw notSet(kind)
    throw new DpsError(
      'FAILED_PRECONDITION',
      `alerts.${kind} is configured in this node's settings`,
      {
        hint: 'remove it from the settings, then restart the node',
      },
    )
  }

  #factsOf(kind: ChannelKind): Fact[] {
    const cause = this.#unreadable.get(kind)
    if (cause === undefined) return this.#open.get(kind)?.sender.facts() ?? []
    return [{ code: 'alerts-unreadable', subject: this.serviceId, channel: kind, cause }]
  }

  /**
   * Ensures that exactly one sender runs for each configured channel. A new sender also reports
   * alerts that were raised before it started.
   */
  #follow(options: AbortOptions): Promise<void> {
    return this.#changes.run(async () => {
      const state = this.#components.state()
      for (const kind of KINDS) {
        // The channel stays open if the replica has stopped, because that is itself worth an alert.
        if (state === undefined && this.#open.has(kind)) continue
        try {
          await this.#use(kind, state ? readAlertChannels(state)[kind] : NOTHING, options)
          this.#unreadable.delete(kind)
        } catch (error) {
          options.signal?.throwIfAborted()
          this.#unreadable.set(kind, toDpsError(error))
        }
      }
    })
  }

  async #use(kind: ChannelKind, sealed: Uint8Array, options: AbortOptions): Promise<void> {
    const { memberKeys, receiverOf } = this.#components
    const version = keyIdOf(sealed) ?? ''
    const before = this.#open.get(kind)
    if (before?.version === version) return
    const isShared = version !== ''
    const key = isShared ? await memberKeys.find(version, options) : undefined
    const addresses: AlertAddresses = key
      ? JSON.parse(Buffer.from(key.decrypt(sealed)).toString())
      : this.#ofSettings
    this.#open.delete(kind)
    await before?.sender.stop()
    if (addresses[kind] === '') return
    const receiver = receiverOf(kind, addresses)
    const channel = createHash('sha256').update(addresses[kind]).digest('base64url')
    const sender = new AlertSender({ ...this.#components, receiver }, { channel })
    this.#open.set(kind, { kind, target: receiver.title, isShared, sender, version })
    if (this.#isRunning) await sender.start()
  }
}

function signalOf({ signal }: AbortOptions): AbortSignal {
  return signal ?? new AbortController().signal
}

function notSet(kind: ChannelKind): DpsError {
  return new DpsError('NOT_FOUND', `${kind} alerts are not set up`, {
    hint: `to set them up, see: dps-node alerts ${kind} --help`,
  })
}
