/**
 * Reports a device's sync status to the cluster, both when it changes and periodically. The reports
 * also keep the device's connection alive.
 */

import {
  PAIR_STATES,
  type PairReport,
  REPORT_BYTES_MAX,
  REPORT_EVERY_MS,
  REPORT_MESSAGE_CHARS,
} from '../api-protocol/index.js'
import { PacedWorker, type Part, systemTime, toDpsError, WorkerPart } from '../base/index.js'
import type { Log } from '../observability/index.js'
import type { ApiClient } from './client.js'

/**
 * Debounce interval, in milliseconds. Status changes within this interval are combined into one
 * report.
 */
const GATHER_MS = 1_000
/**
 * Retry interval after the device's token was rejected. A drive that is restored from a backup may
 * accept the device again.
 */
const REMOVED_RETRY_MS = 10 * 60_000
/** Upper bound on the encoded size of one pair's numbers and field headers, in bytes. */
const PAIR_BYTES = 80
/** Upper bound on the encoded size of the version field, in bytes. */
const VERSION_BYTES = 64

/**
 * A background worker that sends the state of this device's sync pairs to the cluster, and retries
 * if that fails.
 */
export class DeviceReporter extends WorkerPart implements Part {
  readonly serviceId = 'device-report'
  readonly #client: Pick<ApiClient, 'devices'>
  protected readonly worker: PacedWorker
  readonly #version: string
  #pairs: PairReport[] = []

  /**
   * Creates the reporter.
   *
   * @param version the dps-node version to report. A node that syncs folders itself can omit it
   */
  constructor(client: Pick<ApiClient, 'devices'>, log: Log, version = '') {
    super()
    this.#version = version
    this.#client = client
    this.worker = new PacedWorker({ ...systemTime, log }, (signal) => this.#send(signal), {
      name: 'device-report',
      retryMaxMs: REPORT_EVERY_MS,
      onError: (err) => log.debug({ err }, 'could not report the state of this device'),
    })
  }

  /** The states of the sync pairs, as currently reported to the cluster. */
  get pairs(): readonly PairReport[] {
    return this.#pairs
  }

  /**
   * Updates the pair states, and schedules a report if they changed. This is cheap and never
   * throws. Pairs that don't fit into a report are omitted.
   */
  report(pairs: readonly PairReport[]): void {
    const fitting = fittingReports(pairs)
    if (JSON.stringify(fitting) === JSON.stringify(this.#pairs)) return
    this.#pairs = fitting
    this.repeat()
  }

  /**
   * Schedules the report to be sent again soon, for example after connecting to a node that hasn't
   * received it yet.
   */
  repeat(): void {
    this.worker.wakeWithin(GATHER_MS)
  }

  async #send(signal: AbortSignal): Promise<number> {
    try {
      const report = { pairs: this.#pairs, version: this.#version }
      await this.#client.devices.reportDevice(report, { signal })
      return REPORT_EVERY_MS
    } catch (error) {
      if (toDpsError(error).code === 'UNAUTHENTICATED') return REMOVED_RETRY_MS
      throw error
    }
  }
}

/**
 * Fits the states of the sync pairs into a report's size limit by truncating their messages and
 * dropping the least urgent pairs.
 */
export function fittingReports(pairs: readonly PairReport[]): PairReport[] {
  let bytes = VERSION_BYTES
  const rank = ({ state }: PairReport) => (PAIR_STATES as readonly string[]).indexOf(state)
  return pairs
    .toSorted((a, b) => rank(a) - rank(b))
    .map(({ path, state, files, pending, conflicts, problems, message }) => ({
      path,
      state,
      files,
      pending,
      conflicts,
      problems,
      message: message.slice(0, REPORT_MESSAGE_CHARS),
    }))
    .filter(({ path, message }) => {
      bytes += PAIR_BYTES + Buffer.byteLength(path + message)
      return bytes <= REPORT_BYTES_MAX
    })
}
