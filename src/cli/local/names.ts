/** Checks names that come from other peers, before files are created with them. */
import { lstatSync, readdirSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { DpsError } from '../../base/index.js'
import { localPath, nameOfBytes } from '../../content/index.js'

export const NAME_TAKEN = "this file system doesn't tell its name from that of another entry"

/**
 * Finds twins: names that differ only in case or Unicode normalization. The usual file systems of Windows and macOS
 * take them for one name.
 */
export class WrittenNames {
  /** Names by a key that is equal for twins. */
  readonly #names = new Map<string, string>()

  /**
   * Notes that an entry is written now. Synchronous, so that no other entry comes between this and a rename.
   * Inode numbers can't tell twins apart: exfat-fuse 1.3.0 gives each spelling of a name its own.
   *
   * @throws ALREADY_EXISTS if an entry was written whose name the file system doesn't tell from this one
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

/** Equal for names or paths that are twins. */
export function twinKey(name: string): string {
  return name.normalize('NFD').toUpperCase()
}

function isThere(path: string): boolean {
  return lstatSync(localPath(path), { throwIfNoEntry: false }) !== undefined
}
