/** Delivers the notifications of one channel, and remembers them across restarts. */

import { createHash } from 'node:crypto'
import {
  type Clock,
  type DpsError,
  PacedWorker,
  type Part,
  SerialQueue,
  type Table,
  toDpsError,
  WorkerPart,
  withDeadline,
} from '../../base/index.js'
import { type Alert, type Fact, subjectOf } from '../../health/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { AlertTurns } from './alert-turns.js'
import { type Notification, Notifications } from './notifications.js'

export interface AlertMessage extends Alert {
  event: 'raised' | 'cleared' | 'test'
  /** A short subject without hashes. */
  title: string
  /** The whole notification as plain text: the message, the disk, the hint and the consequences. */
  text: string
  /** Model and serial number of the disk concerned. Absent if they are not known. */
  hardware?: string
  /** Time at which the message was sent, in ISO 8601 format. */
  time: string
  /** Id of the cluster that the alert is about. */
  cluster: string
  /** Consequences of the problem, which get no message of their own. Absent if there are none. */
  related?: Alert[]
}

/** A destination for alerts, such as a webhook. */
export interface AlertReceiver {
  /**
   * Key of the setting that configures this kind of receiver. It is also used as the worker's name.
   */
  setting: string
  /**
   * Name of the receiver in messages. It must not contain secrets.
   * @default `setting`
   */
  title?: string
  /**
   * Verifies the settings, and rejects if messages cannot be sent with them. Called once, before
   * the first alert.
   */
  check?(signal: AbortSignal): Promise<void>
  /** Delivers a message, and rejects if the receiver does not accept it. */
  send(message: AlertMessage, signal: AbortSignal): Promise<void>
}

export interface AlertSenderComponents extends WorkerComponents {
  turns: Pick<AlertTurns, 'clusterId' | 'situation' | 'exchange'>
  /** Persists which problems this member has raised. */
  table: Pick<Table, 'get' | 'put'>
  receiver: AlertReceiver
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

const POLL_MS = 10_000
const RETRY_MS_MAX = 10 * 60_000
/** Maximum time to wait for the saved notifications, because the disk may be the problem. */
const LOAD_MS = 5_000

/** Maximum size of a message's text. ntfy rejects more than 4,096 bytes. */
const TEXT_BYTES_MAX = 4_000

const TEST: Alert = {
  id: 'test',
  code: 'test',
  level: 'warning',
  message: 'This is a test. Alerts about your drive will be sent here',
  hint: '',
  node: '',
}

/** Service that polls the list of problems, and notifies one receiver when they begin and end. */
export class AlertSender extends WorkerPart implements Part {
  readonly serviceId = 'alert-sender'
  readonly #components: AlertSenderComponents
  protected readonly worker: PacedWorker
  /** Identifies the channel's addresses. It is the same on all members that use the channel. */
  readonly #channel: string
  readonly #saving = new SerialQueue()
  /** Undefined until the saved notifications have been loaded. */
  #notifications: Notifications | undefined
  #isChecked = false
  #failure: DpsError | undefined
  /**
   * Failure of the last test message. Unlike alerts, tests are not retried, so this stays set until
   * a message is accepted.
   */
  #testFailure: DpsError | undefined

  constructor(components: AlertSenderComponents, { channel = '' } = {}) {
    super()
    this.#components = components
    this.#channel = channel
    const { setting, title = setting } = components.receiver
    const log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#poll(signal), {
      name: setting.replace('.', '-'),
      retryMinMs: POLL_MS,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err, { retryMs }) => {
        this.#failure = toDpsError(err)
        log.warn({ err, retry_ms: retryMs }, `can't send alerts to ${title}`)
      },
    })
  }

  /** Reports whether the last message could not be sent. */
  facts(): Fact[] {
    const { setting, title: target = setting } = this.#components.receiver
    const cause = this.#failure ?? this.#testFailure
    if (cause === undefined) return []
    return [{ code: 'alerts-undeliverable', subject: this.worker.serviceId, target, cause }]
  }

  /** Returns the claims for this member's report, which stop others from raising a problem. */
  claims(): number[] {
    return this.#notifications?.claimsForOthers().map((id) => this.#claimOf(id)) ?? []
  }

  /**
   * Sends a test message. If it fails, {@link facts} reports the failure until a later message is
   * accepted.
   * @throws the receiver's error if the message is not accepted
   */
  async test(signal: AbortSignal): Promise<void> {
    try {
      await this.#send(
        { event: 'test', ...TEST, title: 'Test alert from dps-node', text: `${TEST.message}.` },
        signal,
      )
    } catch (error) {
      if (!signal.aborted) this.#testFailure = toDpsError(error)
      throw error
    }
    this.worker.wake()
  }

  /** Sends the notifications that are due. A failed one is retried, so it may arrive twice. */
  async #poll(signal: AbortSignal): Promise<number> {
    const { clock, turns, receiver } = this.#components
    this.#notifications ??= await this.#load(signal)
    const notifications = this.#notifications
    if (!this.#isChecked) await receiver.check?.(signal)
    this.#isChecked = true
    const next = () =>
      notifications.next(
        turns.situation((id) => this.#claimOf(id)),
        clock.monotonicMs(),
      )
    // Another member may have sent it since the last reports.
    const isDue = next() !== undefined
    if (isDue) await turns.exchange({ signal })
    for (let due = isDue && next(); due; due = next()) {
      await this.#send(messageOf(due), signal)
      notifications.delivered(due, clock.monotonicMs())
      this.#save(notifications)
      await turns.exchange({ signal })
    }
    this.#failure = undefined
    return POLL_MS
  }

  #claimOf(id: string): number {
    return createHash('sha256').update(`${this.#channel} ${id}`).digest().readUInt32BE()
  }

  /** Loads what was raised before a restart. If that fails, those problems are raised again. */
  async #load(signal: AbortSignal): Promise<Notifications> {
    const { table, receiver, log } = this.#components
    try {
      const read = () => table.get(receiver.setting)
      const bytes = await withDeadline(LOAD_MS, 'the disk', read, { signal })
      const saved = bytes && JSON.parse(Buffer.from(bytes).toString())
      return new Notifications(saved?.channel === this.#channel ? saved.raised : [])
    } catch (err) {
      signal.throwIfAborted()
      log.warn({ err }, 'could not read which alerts have been sent')
      return new Notifications()
    }
  }

  /** Saves in the background, so that a hung disk does not hold up the notifications about it. */
  #save({ raised }: Notifications): void {
    const { table, receiver, log } = this.#components
    const bytes = Buffer.from(JSON.stringify({ channel: this.#channel, raised }))
    this.#saving
      .run(() => table.put(receiver.setting, bytes))
      .catch((err) => log.warn({ err }, 'could not record which alerts have been sent'))
  }

  async #send(message: Omit<AlertMessage, 'time' | 'cluster'>, signal: AbortSignal): Promise<void> {
    const { clock, receiver, turns } = this.#components
    const time = new Date(clock.now()).toISOString()
    await receiver.send({ ...message, time, cluster: turns.clusterId }, signal)
    this.#failure = undefined
    this.#testFailure = undefined
  }
}

/** Builds the message for a notification. It is as urgent as the worst problem that it includes. */
function messageOf(notification: Notification) {
  const { event, alert, related, place, origin, hardware, repeats } = notification
  const { level } = related.find((each) => each.level === 'critical') ?? alert
  const prefix = event === 'cleared' ? 'Resolved: ' : repeats ? 'Worse: ' : ''
  return {
    ...{ event, ...alert, level },
    title: prefix + subjectOf(alert, origin === 'peer' ? '' : place?.name),
    text: textOf(notification),
    ...(hardware && { hardware }),
    ...(related.length > 0 && { related }),
  }
}

function textOf({ event, alert, related, hardware }: Notification): string {
  const isOver = event === 'cleared'
  const advice = ({ hint }: Alert) => (hint === '' || isOver ? [] : [`What to do: ${hint}`])
  const lines = [
    `${isOver ? 'This problem has been resolved: ' : ''}${alert.message}.`,
    ...(hardware ? [`Disk: ${hardware}`] : []),
    ...advice(alert),
    ...related.flatMap((each) => ['', `${each.message}.`, ...advice(each)]),
  ]
  if (Buffer.byteLength(lines.join('\n')) <= TEXT_BYTES_MAX) return lines.join('\n')
  // Whole lines are dropped, because a truncated command could do something else.
  const more = 'For more, run: dps-node status'
  while (Buffer.byteLength([...lines, more].join('\n')) > TEXT_BYTES_MAX) lines.pop()
  return [...lines, more].join('\n')
}
