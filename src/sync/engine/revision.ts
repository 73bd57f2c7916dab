/**
 * Tells whether the local folder and the database of a pair are from the same time. Both have a number that grows with
 * each save. In the folder it is the name of an empty file: a rename needs no free space, and a restore can't skip it as
 * unchanged. The folder gets its number first, so after a crash it is ahead by one.
 *
 * A database that has lost its last save is behind by one too. To tell the two apart, a second empty file, `saved-N`, gets
 * the number after the database has it.
 */
import type { WallClock } from '../../base/index.js'
import { STATE_FOLDER } from './filter.js'
import { changedMeanwhile, MARKER, REVISION } from './local-folder.js'
import type { SyncDisk } from './ports.js'

const SAVED = 'saved-'

export class FolderRevision {
  readonly #disk: SyncDisk
  readonly #clock: WallClock

  constructor(disk: SyncDisk, clock: WallClock) {
    this.#disk = disk
    this.#clock = clock
  }

  /** Which of the two comes from a backup, if any. @param saved the number in the database */
  restoredPart(saved: number): 'folder' | 'database' | undefined {
    const numbers = this.#numbers()
    // The disk was unplugged.
    if (!this.#disk.stat(MARKER)) return undefined
    // A restore that deletes nothing adds its number to the current one.
    if (numbers.length !== 1 || numbers[0]! < saved) return 'folder'
    const isBehind = numbers[0]! > saved + 1 || this.#numbers(SAVED).some((each) => each > saved)
    return isBehind ? 'database' : undefined
  }

  /** @returns the number to save. It stays the same while the folder is away, can't be changed or doesn't fit */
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

  /** Notes that the database has this number durably. Like {@link advance}, it does nothing if the folder can't take it. */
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

  /** Gives the folder a number that fits no earlier database. @returns the number to save */
  async renew(saved = 0): Promise<number> {
    const disk = this.#disk
    if (!disk.stat(MARKER)) throw changedMeanwhile()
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
