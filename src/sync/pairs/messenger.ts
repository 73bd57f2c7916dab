/**
 * Informs the user about a computer's pairs, both on its desktop and through the drive, which
 * raises alerts and shows questions in the web app. It also picks up the answers that are given
 * there.
 */

import type { PairReport } from '../../api-protocol/index.js'
import {
  type AbortOptions,
  Lifecycle,
  MINUTE_MS,
  PacedWorker,
  type Part,
  systemClock,
  systemTime,
} from '../../base/index.js'
import { type ApiClient, DeviceReporter, fittingReports } from '../../client/index.js'
import type { Log } from '../../observability/index.js'
import type { MassChange } from '../engine/index.js'
import { notifyDesktop } from './desktop.js'
import { type PairWithStatus, SyncNotifier } from './notifier.js'
import type { PairFiles, SyncPair } from './pair-files.js'

type DevicesClient = Pick<ApiClient, 'devices'>

export interface MessengerComponents {
  client: DevicesClient
  files: PairFiles
  log: Log
  /**
   * Sends status reports to the drive.
   * @default a `DeviceReporter` that the messenger creates
   */
  report?: ((pairs: readonly PairReport[]) => void) | undefined
  /** Called when an answer has arrived that may concern this pair. */
  wake(pairId: string): void
}

/** Interval at which the drive is polled for answers while a pair has an open question. */
const POLL_MS = 3_000
/**
 * Minimum time, in milliseconds, before a question is resubmitted to the drive. The delay is needed
 * because the drive omits a question from its list just after it arrives, and while the pair is
 * processing the answer.
 */
const REPEAT_MS = MINUTE_MS

/**
 * Tracks the question that a pair has submitted to the drive, and the answers that it has received.
 */
interface Exchange {
  changesId: string
  /** Monotonic time of the last question or answer. */
  atMs: number
  answerIds: string[]
}

/**
 * Publishes the status and questions of all pairs to the desktop and the drive, and polls the drive
 * for answers.
 */
export class Messenger implements Part {
  readonly serviceId = 'sync-messenger'
  readonly #components: MessengerComponents
  readonly #report: (pairs: readonly PairReport[]) => void
  readonly #desktop: PacedWorker
  readonly #questions: PacedWorker
  readonly #lifecycle: Lifecycle
  #pairs: readonly PairWithStatus[] = []
  /** The state of each pair's open question, keyed by pair id. */
  readonly #exchanges = new Map<string, Exchange>()

  constructor(components: MessengerComponents) {
    const { client, files, log, report } = components
    this.#components = components
    const reporter = report ? undefined : new DeviceReporter(client, log)
    this.#report = report ?? ((pairs) => reporter!.report(pairs))
    const notifier = new SyncNotifier(notifyDesktop, systemClock)
    const time = { ...systemTime, log: {} }
    this.#desktop = new PacedWorker(time, (signal) => notifier.notifyDue(this.#pairs, { signal }), {
      name: 'sync-notifications',
    })
    this.#questions = new PacedWorker(time, (signal) => this.#exchange({ signal }), {
      name: 'sync-questions',
      retryMinMs: POLL_MS,
      retryMaxMs: 10 * POLL_MS,
      onError: (err) => log.debug({ err }, 'could not submit a confirmation request to the drive'),
    })
    const workers = [this.#desktop, this.#questions].map((worker) => ({
      serviceId: worker.serviceId,
      start: async () => worker.start(),
      stop: () => worker.stop(),
    }))
    this.#lifecycle = new Lifecycle([...(reporter ? [reporter] : []), ...workers])
    // Load the pairs now, because a first report without them would imply that their problems are
    // resolved.
    this.update(savedPairs(files))
  }

  /**
   * Sends the status report and any open questions to the drive once. This is for computers that do
   * not run the daemon.
   */
  static async reportOnce(
    client: DevicesClient,
    files: PairFiles,
    { version = '', ...options }: AbortOptions & { version?: string },
  ): Promise<void> {
    const pairs = savedPairs(files)
    const report = { pairs: fittingReports(pairs.map(reportOf)), version }
    await client.devices.reportDevice(report, options)
    for (const { pair, question } of questionsOf(pairs)) {
      if (!(await isListed(client, question, options))) await ask(client, pair, question, options)
    }
  }

  /** Starts the background workers for reports, notifications and questions. */
  start(): Promise<void> {
    return this.#lifecycle.start()
  }

  /** Stops the background workers and waits for them to finish. */
  stop(): Promise<void> {
    return this.#lifecycle.stop()
  }

  /**
   * Updates the status of all pairs. This is cheap, so call it whenever any status may have
   * changed.
   */
  update(pairs: readonly PairWithStatus[]): void {
    this.#pairs = pairs
    this.#report(pairs.map(reportOf))
    this.#desktop.wake()
    if (this.#exchanges.size === 0) this.#questions.wake()
  }

  async #exchange(options: AbortOptions): Promise<number | undefined> {
    const { client, wake } = this.#components
    const asking = questionsOf(this.#pairs)
    for (const id of this.#exchanges.keys())
      if (!asking.some(({ pair }) => pair.id === id)) this.#exchanges.delete(id)
    // A failure of one pair, such as lost access to its folder, must not block the others.
    const results = await Promise.allSettled(
      asking.map(async ({ pair, question }) => {
        const known = this.#exchanges.get(pair.id) ?? { changesId: '', atMs: 0, answerIds: [] }
        this.#exchanges.set(pair.id, known)
        const request = { path: pair.remote, knownIds: known.answerIds }
        for await (const { id } of client.devices.readAnswers(request, options)) {
          known.answerIds.push(id)
          known.atMs = performance.now()
          wake(pair.id)
        }
        if (known.changesId === question.id && performance.now() - known.atMs < REPEAT_MS) return
        if (!(await isListed(client, question, options))) await ask(client, pair, question, options)
        Object.assign(known, { changesId: question.id, atMs: performance.now() })
      }),
    )
    for (const result of results) if (result.status === 'rejected') throw result.reason
    return asking.length > 0 ? POLL_MS : undefined
  }
}

/** Reads all pairs and their statuses from disk, skipping those whose settings are unreadable. */
function savedPairs(files: PairFiles): PairWithStatus[] {
  return files.ids().flatMap((id) => {
    try {
      const pair = files.read(id)
      return pair ? { pair, status: files.readStatus(id) } : []
    } catch {
      return []
    }
  })
}

function reportOf({ pair, status }: PairWithStatus): PairReport {
  const {
    state,
    files,
    pending,
    conflictCount: conflicts,
    problemCount: problems,
    message,
  } = status
  const counts = { files, pending, conflicts, problems }
  return { path: pair.remote, state: pair.isPaused ? 'paused' : state, ...counts, message }
}

function questionsOf(pairs: readonly PairWithStatus[]): { pair: SyncPair; question: MassChange }[] {
  return pairs.flatMap(({ pair, status: { halt } }) =>
    // Earlier versions did not save `places`.
    halt?.cause === 'mass-change' && halt.places?.length && !pair.isPaused
      ? { pair, question: halt }
      : [],
  )
}

async function isListed(
  client: DevicesClient,
  { id }: MassChange,
  options: AbortOptions,
): Promise<boolean> {
  const { questions } = await client.devices.listQuestions({}, options)
  return questions.some(({ changesId }) => changesId === id)
}

async function ask(
  client: DevicesClient,
  { id: pair, remote: path }: SyncPair,
  { id: changesId, side, fingerprints, encrypted, ...question }: MassChange,
  options: AbortOptions,
): Promise<void> {
  const places = question.places.map((place) => ({ ...place, path: `${path}/${place.path}` }))
  const isInDrive = side === 'remote'
  await client.devices.askQuestion(
    { pair, path, isInDrive, changesId, places, fingerprints, encrypted },
    options,
  )
}
