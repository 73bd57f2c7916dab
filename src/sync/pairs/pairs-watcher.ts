import { type FSWatcher, mkdirSync, watch } from 'node:fs'
import { PacedWorker, type Step, systemTime } from '../../base/index.js'
import type { PairFiles } from './pair-files.js'

/** Some file systems report no changes. */
const POLL_MS = 15_000

/** Takes a step at the start, whenever a command has changed a pair, and regularly. Steps never overlap. */
export class PairsWatcher {
  readonly #files: PairFiles
  readonly #worker: PacedWorker
  #watcher: FSWatcher | undefined

  constructor(
    files: PairFiles,
    step: (...args: Parameters<Step>) => Promise<void>,
    onError: (error: unknown) => void,
  ) {
    this.#files = files
    const poll: Step = async (signal) => {
      await step(signal)
      return POLL_MS
    }
    const init = { name: 'sync-pairs', retryMaxMs: POLL_MS, onError }
    this.#worker = new PacedWorker({ ...systemTime, log: {} }, poll, init)
  }

  start(): void {
    try {
      mkdirSync(this.#files.folder, { recursive: true, mode: 0o700 })
      this.#watcher = watch(this.#files.folder, { persistent: false }, () => this.#worker.wake())
      this.#watcher.on('error', () => {})
    } catch {
      // The regular steps notice the changes.
    }
    this.#worker.start()
  }

  stop(): Promise<void> {
    this.#watcher?.close()
    return this.#worker.stop()
  }
}
