/** Helpers for the tests of rolling updates. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { delay } from '../../src/base/index.js'
import { cleanUp, eventually } from './temp.js'
import type { Tree } from './trees.js'

const WRITES_MAX = 3_000
export const WRITE_EVERY_MS = 200

/** Returns the feature level that a data directory needs. */
export const levelOf = ({ dataDir }: { dataDir: string }) =>
  JSON.parse(readFileSync(join(dataDir, 'version.json'), 'utf8')).level ?? 1

/**
 * Writes small files one after the other, and remembers those that the cluster has confirmed. Each
 * file contains its name.
 */
export class Writer {
  readonly confirmed: Tree = {}
  readonly #prefix: string
  readonly #done: Promise<void>
  #isStopped = false

  /**
   * @param write returns false if nobody knows whether the file was written. If it throws, the test
   *   fails
   */
  constructor(prefix: string, write: (name: string, n: number) => Promise<boolean>) {
    this.#prefix = prefix
    const run = async () => {
      for (let n = 0; n < WRITES_MAX && !this.#isStopped; n++) {
        const name = `${prefix}-${n}`
        if (await write(name, n)) this.confirmed[name] = name
        await delay(WRITE_EVERY_MS)
      }
    }
    this.#done = run()
    // `goesOn` and `stop` throw its error.
    this.#done.catch(() => {})
    cleanUp(() => void this.stop())
  }

  /** Resolves when a write that began after this call was confirmed. */
  async goesOn(): Promise<void> {
    const count = () => Object.keys(this.confirmed).length
    const before = count()
    await Promise.race([
      this.#done,
      eventually(`more of ${this.#prefix}`, () => count() > before + 1),
    ])
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#done
  }
}
