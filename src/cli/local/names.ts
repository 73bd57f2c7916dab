/** Detects file names from other peers that would collide on the local file system. */
import { lstatSync, readdirSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { DpsError } from '../../base/index.js'
import { localPath, nameOfBytes } from '../../content/index.js'

/**
 * The reason reported for an entry whose name collides with another one on the local file system.
 */
export const NAME_TAKEN = "its name collides with another entry's name on this file system"

/**
 * Detects collisions between twins, which are names that differ only in case or Unicode
 * normalization. The default file systems of Windows and macOS treat twins as the same name.
 */
export class WrittenNames {
  /** The names written so far, indexed by a key that twins share. */
  readonly #names = new Map<string, string>()

  /**
   * Records that an entry is about to be written, and checks its name for a collision. The method
   * is synchronous so that no other entry can be written between the check and the rename. It
   * doesn't compare inode numbers, because exfat-fuse 1.3.0 assigns a different inode to each
   * spelling of a name.
   *
   * @throws ALREADY_EXISTS if the file system considers the name identical to a name that was
   *   already written
   */
  claim(path: string): void {
    const folder = dirname(path)
    const name = basename(path)
    const key = join(folder, twinKey(name))
    const twin = this.#names.get(key)
    if (twin === undefined) this.#names.set(key, name)
    else if (isThere(path) && isThere(join(folder, twin))) {
      const listed = readdirSync(localPath(folder), { encoding: 'buffer' }).map(nameOfBytes)
      const hasBoth = name !== twin && listed.includes(name) && listed.includes(twin)
      if (!hasBoth) throw new DpsError('ALREADY_EXISTS', NAME_TAKEN)
    }
  }
}

/**
 * Returns a key that is equal for names or paths that differ only in case or Unicode normalization.
 */
export function twinKey(name: string): string {
  return name.normalize('NFD').toUpperCase()
}

function isThere(path: string): boolean {
  return lstatSync(localPath(path), { throwIfNoEntry: false }) !== undefined
}
