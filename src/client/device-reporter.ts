/** Tells the cluster the state of a device: when it changes, and regularly. That also keeps the device connected. */
import { PacedWorker, type Part, systemTime, toDpsError, WorkerPart } from '../base/index.js'
import {
  PAIR_STATES,
  type PairReport,
  REPORT_BYTES_MAX,
  REPORT_EVERY_MS,
  REPORT_MESSAGE_CHARS,
} from '../contract/index.js'
import type { Log } from '../observability/index.js'
import type { ApiClient } from './client.js'

/** Changes within this time share a report. */
const GATHER_MS = 1_000
/** A drive that is restored may know the device again. */
const REMOVED_RETRY_MS = 10 * 60_000
/** More than the numbers and the heads of the fields of a pair. */
const PAIR_BYTES = 80
/** More than the field with the version. */
const VERSION_BYTES = 64

export class DeviceReporter extends WorkerPart implements Part {
  readonly serviceId = 'device-report'
  readonly #client: Pick<ApiClient, 'devices'>
  protected readonly worker: PacedWorker
  readonly #version: string
  #pairs: PairReport[] = []

  /** @param version of dps-node. A node that syncs folders itself needs none */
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

  get pairs(): readonly PairReport[] {
    return this.#pairs
  }

  /** Cheap, and never throws. Pairs for which a report has no room are left out. */
  report(pairs: readonly PairReport[]): void {
    const fitting = fittingReports(pairs)
    if (JSON.stringify(fitting) === JSON.stringify(this.#pairs)) return
    this.#pairs = fitting
    this.repeat()
  }

  /** Sends the report again soon. A new node has not heard it yet. */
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

/** Cuts the messages, and leaves out the pairs for which a report has no room: the least urgent first. */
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
