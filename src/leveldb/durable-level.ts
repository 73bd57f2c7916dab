/**
 * Creates LevelDB databases whose synced writes survive a power failure on every platform.
 *
 * On macOS, classic-level 3.0.0 syncs with fsync(2), which leaves the data in the drive's cache.
 * Node.js uses `F_FULLFSYNC` there, which also persists everything that was previously synced to
 * that drive (see fcntl(2)). So on macOS, each synced write is followed by a sync of the database's
 * folder through Node.js. Other platforms use the plain `Level` class.
 */
import { open } from 'node:fs/promises'
import { type DatabaseOptions, Level } from 'level'

interface SyncOption {
  sync?: boolean
}

/**
 * The internal methods that abstract-level calls for every write, including writes to sublevels.
 * Its type declarations omit them.
 */
interface WriteMethods {
  readonly location: string
  _put(key: unknown, value: unknown, options: SyncOption): Promise<void>
  _del(key: unknown, options: SyncOption): Promise<void>
  _batch(operations: unknown[], options: SyncOption): Promise<void>
  _chainedBatch(): { _write(options: SyncOption): Promise<void> }
}

const PlainLevel = Level as unknown as new (path: string, options: object) => WriteMethods

class FlushingLevel extends PlainLevel {
  override async _put(key: unknown, value: unknown, options: SyncOption): Promise<void> {
    await super._put(key, value, options)
    await this.#flush(options)
  }

  override async _del(key: unknown, options: SyncOption): Promise<void> {
    await super._del(key, options)
    await this.#flush(options)
  }

  override async _batch(operations: unknown[], options: SyncOption): Promise<void> {
    await super._batch(operations, options)
    await this.#flush(options)
  }

  override _chainedBatch() {
    const batch = super._chainedBatch()
    const write = batch._write.bind(batch)
    batch._write = async (options) => {
      await write(options)
      await this.#flush(options)
    }
    return batch
  }

  /**
   * Flushes the drive's cache after a synced write. Unlike `syncFolder`, it propagates every error,
   * because the write must not be acknowledged without the flush.
   */
  async #flush({ sync }: SyncOption): Promise<void> {
    if (!sync) return
    const folder = await open(this.location)
    await folder.sync().finally(() => folder.close())
  }
}

/**
 * Creates a database whose synced writes survive a power failure. Use it instead of `new Level()`;
 * it takes the same arguments.
 */
export function durableLevel<K, V>(path: string, options: DatabaseOptions<K, V>): Level<K, V> {
  if (process.platform !== 'darwin') return new Level<K, V>(path, options)
  return new FlushingLevel(path, options) as unknown as Level<K, V>
}

/**
 * Deletes a database while holding its lock.
 *
 * @throws LEVEL_LOCKED if the database is open
 */
export function destroyLevel(path: string): Promise<void> {
  return (Level as unknown as { destroy(path: string): Promise<void> }).destroy(path)
}
