/**
 * Sends alerts to a receiver that the user has chosen, when they begin and when they end. The leader does this. While
 * there is none, every node does, because nobody else could tell about it.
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
  /** ISO 8601 */
  time: string
  /** The id of the cluster. */
  cluster: string
}

/** An address for alerts, for example a webhook. */
export interface AlertReceiver {
  /** The setting of this kind of receiver. It names the worker. */
  setting: string
  /** How messages name the receiver. It contains no secret. @default `setting` */
  title?: string
  /** Rejects if messages can't be sent with these settings. Called once, before the first alert. */
  check?(signal: AbortSignal): Promise<void>
  /** Rejects if the receiver doesn't accept the message. */
  send(message: AlertMessage, signal: AbortSignal): Promise<void>
}

export interface AlertSenderComponents extends WorkerComponents {
  cluster(): Pick<WatchedCluster, 'clusterId' | 'peerId' | 'leader' | 'alerts'>
  receiver: AlertReceiver
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

const LOOK_EVERY_MS = 10_000
/** Shorter troubles, such as an election or a restart, are not worth a message. */
const LASTS_MS = 30_000
/** A device decides itself when its alerts begin and end. If one begins more often, its message waits. */
const DEVICE_ALERTS_A_DAY = 3
const RETRY_MS_MAX = 10 * 60_000

const TEST: Alert = {
  id: 'test',
  level: 'warning',
  message: 'This is a test: alerts of your drive arrive here',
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

export class AlertSender extends WorkerPart implements Part {
  readonly serviceId = 'alert-sender'
  readonly #components: AlertSenderComponents
  protected readonly worker: PacedWorker
  readonly #known = new Map<string, Known>()
  /** The alerts about devices of the last day. */
  #raised: { id: string; atMs: number }[] = []
  #isChecked = false
  #problem: SendProblem | undefined
  /** Unlike an alert, a test is not repeated. So this stays until a message is accepted. */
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
        log.warn({ err, retry_ms: retryMs }, `alerts don't reach ${title}`)
      },
    })
  }

  /** The reason why the last message could not be sent. */
  problems(): SendProblem[] {
    const problem = this.#problem ?? this.#testProblem
    return problem === undefined ? [] : [problem]
  }

  /** Sends a test message. Until the next message, {@link problems} has the outcome. @throws the error of the receiver */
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
    const { message, hint = 'try it with: dps-node alerts test' } = toDpsError(error)
    return { message: `alerts don't reach ${title}: ${message}`, hint }
  }

  /** If sending fails, the same message is sent again later. So a receiver may get it twice. */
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
      // Other nodes remember it, so that they can tell the end if they lead by then.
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
