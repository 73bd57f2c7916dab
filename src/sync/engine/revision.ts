/**
 * Detects whether a pair's local folder or its database was restored from a backup. Both store a
 * revision number that increases with each save. In the folder, the number is the name of an empty
 * file, because a rename needs no free space and a restore cannot skip the file as unchanged. The
 * folder is updated first, so after a crash it is ahead by one.
 *
 * A database that has lost its last save is also behind by one. To distinguish the two cases, a
 * second empty file, `saved-N`, is updated after the database has stored the number.
 */
import type { WallClock } from '../../base/index.js'
import { STATE_FOLDER } from './filter.js'
import { concurrentChangeError, MARKER, REVISION } from './local-folder.js'
import type { SyncDisk } from './ports.js'

const SAVED = 'saved-'

/**
 * Maintains the revision number in a pair's local folder, and compares it with the number in the
 * database.
 */
export class FolderRevision {
  readonly #disk: SyncDisk
  readonly #clock: WallClock

  constructor(disk: SyncDisk, clock: WallClock) {
    this.#disk = disk
    this.#clock = clock
  }

  /**
   * Reports whether the folder or the database was restored from a backup. Returns undefined if
   * neither was.
   *
   * @param saved the revision number in the database
   */
  restoredPart(saved: number): 'folder' | 'database' | undefined {
    const numbers = this.#numbers()
    // The disk was unplugged.
    if (!this.#disk.stat(MARKER)) return undefined
    // A restore that does not delete files leaves its old revision file next to the current one.
    if (numbers.length !== 1 || numbers[0]! < saved) return 'folder'
    const isBehind = numbers[0]! > saved + 1 || this.#numbers(SAVED).some((each) => each > saved)
    return isBehind ? 'database' : undefined
  }

  /**
   * Increments the folder's revision ahead of a save.
   * @returns the number to store in the database. It is unchanged if the folder is missing, is not
   *   writable, or does not match the database
   */
  async advance(saved: number): Promise<number> {
    const disk = this.#disk
    const [from, to] = [`${REVISION}/${saved}`, `${REVISION}/${saved + 1}`]
    try {
      if (this.restoredPart(saved)) return saved
      if (disk.stat(from)) disk.rename(from, to)
      await disk.syncFolder(REVISION)
      return saved + 1
    } catch (error) {
      if ((error as { code?: string }).code !== undefined) return saved
      throw error
    }
  }

  /**
   * Records in the folder that the database has durably stored this revision. Like {@link advance},
   * it does nothing if the folder cannot be updated.
   */
  async confirm(saved: number): Promise<void> {
    const disk = this.#disk
    const pathOf = (number: number) => `${REVISION}/${SAVED}${number}`
    try {
      const former = this.#numbers(SAVED)
      if (former.includes(saved) || this.restoredPart(saved) || !disk.stat(MARKER)) return
      if (former.length > 0) disk.rename(pathOf(former.pop()!), pathOf(saved))
      else await disk.write(pathOf(saved), [], { mode: 0o600, mtimeMs: this.#clock.now() })
      for (const number of former) disk.unlink(pathOf(number))
      await disk.syncFolder(REVISION)
    } catch (error) {
      if ((error as { code?: string }).code === undefined) throw error
    }
  }

  /**
   * Gives the folder a new revision number that matches no earlier copy of the database.
   *
   * @returns the number to store in the database
   */
  async renew(saved = 0): Promise<number> {
    const disk = this.#disk
    if (!disk.stat(MARKER)) throw concurrentChangeError()
    const former = this.#numbers()
    const next = Math.max(saved, ...former, ...this.#numbers(SAVED)) + 2
    if (!disk.stat(REVISION)) disk.mkdir(REVISION, 0o700)
    await disk.write(`${REVISION}/${next}`, [], { mode: 0o600, mtimeMs: this.#clock.now() })
    for (const number of former) disk.unlink(`${REVISION}/${number}`)
    await disk.syncFolder(REVISION)
    await disk.syncFolder(STATE_FOLDER)
    return next
  }

  #numbers(prefix = ''): number[] {
    const disk = this.#disk
    const names = disk.stat(REVISION) ? disk.names(REVISION) : []
    return names
      .filter((name) => name.startsWith(prefix))
      .map((name) => name.slice(prefix.length))
      .filter((digits) => /^[1-9]\d{0,14}$/.test(digits))
      .map(Number)
  }
}
