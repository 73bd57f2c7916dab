/**
 * Notifies a user-configured receiver when alerts are raised and cleared. Normally only the leader
 * sends notifications. While there is no leader, every node sends them, because otherwise nobody
 * would report the outage.
 */

import {
  type Clock,
  DAY_MS,
  PacedWorker,
  type Part,
  toDpsError,
  WorkerPart,
} from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { isDeviceAlert } from './device-alerts.js'
import type { Alert, WatchedCluster } from './watched-cluster.js'

export interface AlertMessage extends Alert {
  event: 'raised' | 'cleared' | 'test'
  /** Time at which the message was sent, in ISO 8601 format. */
  time: string
  /** Id of the cluster that the alert is about. */
  cluster: string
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
  cluster(): Pick<WatchedCluster, 'clusterId' | 'peerId' | 'leader' | 'alerts'>
  receiver: AlertReceiver
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

const LOOK_EVERY_MS = 10_000
/**
 * Minimum duration of an alert before it is sent. Shorter problems, such as an election or a
 * restart, are not worth a notification.
 */
const LASTS_MS = 30_000
/**
 * Maximum number of times per day that the same device alert is sent. Further notifications are
 * delayed. The limit is needed because the device itself controls when its alerts are raised and
 * cleared.
 */
const DEVICE_ALERTS_A_DAY = 3
const RETRY_MS_MAX = 10 * 60_000

const TEST: Alert = {
  id: 'test',
  level: 'warning',
  message: 'This is a test. Alerts about your drive will be sent here',
  hint: '',
  node: '',
}

export interface SendProblem {
  message: string
  hint: string
}

interface Known {
  alert: Alert
  sinceMs: number
  isSent: boolean
}

/**
 * Service that polls the cluster's alerts and notifies one receiver when an alert is raised or
 * cleared.
 */
export class AlertSender extends WorkerPart implements Part {
  readonly serviceId = 'alert-sender'
  readonly #components: AlertSenderComponents
  protected readonly worker: PacedWorker
  readonly #known = new Map<string, Known>()
  /** Device alerts raised in the last 24 hours, for rate limiting. */
  #raised: { id: string; atMs: number }[] = []
  #isChecked = false
  #problem: SendProblem | undefined
  /**
   * Failure of the last test message. Unlike alerts, tests are not retried, so this stays set until
   * a message is accepted.
   */
  #testProblem: SendProblem | undefined

  constructor(components: AlertSenderComponents) {
    super()
    this.#components = components
    const { setting, title = setting } = components.receiver
    const log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#look(signal), {
      name: setting.replace('.', '-'),
      retryMinMs: LOOK_EVERY_MS,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err, { retryMs }) => {
        this.#problem = this.#problemOf(err)
        log.warn({ err, retry_ms: retryMs }, `can't send alerts to ${title}`)
      },
    })
  }

  /**
   * Returns a list containing the reason why the last message could not be sent, or an empty list
   * if it was sent.
   */
  problems(): SendProblem[] {
    const problem = this.#problem ?? this.#testProblem
    return problem === undefined ? [] : [problem]
  }

  /**
   * Sends a test message. If it fails, {@link problems} reports the failure until a later message
   * is accepted.
   * @throws the receiver's error if the message is not accepted
   */
  async test(signal: AbortSignal): Promise<void> {
    try {
      await this.#send('test', this.#components.cluster().clusterId, TEST, signal)
    } catch (error) {
      if (!signal.aborted) this.#testProblem = this.#problemOf(error)
      throw error
    }
    this.worker.wake()
  }

  #problemOf(error: unknown): SendProblem {
    const { setting, title = setting } = this.#components.receiver
    const { message, hint = 'send a test alert with: dps-node alerts test' } = toDpsError(error)
    return { message: `can't send alerts to ${title}: ${message}`, hint }
  }

  /**
   * Sends notifications for the alerts that were raised or cleared since the last poll. A failed
   * send is retried later, so a receiver may get a message twice.
   */
  async #look(signal: AbortSignal): Promise<number> {
    const { clock, cluster, receiver } = this.#components
    if (!this.#isChecked) await receiver.check?.(signal)
    this.#isChecked = true
    const { clusterId, peerId, leader, alerts } = cluster()
    const nowMs = clock.monotonicMs()
    const isResponsible = leader === undefined || leader === peerId
    this.#raised = this.#raised.filter(({ atMs }) => nowMs - atMs < DAY_MS)
    const current = new Map(alerts.map((alert) => [alert.id, alert]))
    for (const [id, alert] of current) {
      const known = this.#known.get(id) ?? { alert, sinceMs: nowMs, isSent: false }
      this.#known.set(id, known)
      if (known.isSent || nowMs - known.sinceMs < LASTS_MS) continue
      if (this.#raised.filter((one) => one.id === id).length >= DEVICE_ALERTS_A_DAY) continue
      if (isResponsible) await this.#send('raised', clusterId, alert, signal)
      if (isDeviceAlert(alert)) this.#raised.push({ id, atMs: nowMs })
      // Followers mark the alert as sent too, so that they can report it as cleared if they have
      // become leader by then.
      known.isSent = true
    }
    for (const [id, { alert, isSent }] of this.#known) {
      if (current.has(id)) continue
      if (isSent && isResponsible) await this.#send('cleared', clusterId, alert, signal)
      this.#known.delete(id)
    }
    this.#problem = undefined
    return LOOK_EVERY_MS
  }

  async #send(
    event: AlertMessage['event'],
    cluster: string,
    alert: Alert,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, receiver } = this.#components
    const time = new Date(clock.now()).toISOString()
    await receiver.send({ event, time, cluster, ...alert }, signal)
    this.#problem = undefined
    this.#testProblem = undefined
  }
}
