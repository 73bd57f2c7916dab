/** Finds the entries of a local folder that are absent from the version being downloaded. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { localPath, nameOfBytes } from '../../content/index.js'
import { statOf } from '../../localfs/index.js'
import { twinKey } from './names.js'

/**
 * Tracks which existing entries of a local folder are not in its new version. Create it before
 * writing to the folder, and call `noteWanted` for each name in the new version.
 */
export class ExtraEntries {
  readonly #folder: string
  /** The existing names not yet seen in the new version, each mapped to whether it is a folder. */
  readonly #unseen: Map<string, boolean>
  /**
   * The {@link twinKey}s of names in the new version that exist locally with a different case or
   * Unicode normalization.
   */
  readonly #unlisted = new Set<string>()

  /**
   * Lists a local folder's current entries, ignoring partial downloads. A folder that can't be
   * listed is treated as empty.
   */
  static async of(folder: string): Promise<ExtraEntries> {
    const options = { encoding: 'buffer', withFileTypes: true } as const
    const listed = await readdir(localPath(folder), options).catch(() => [])
    const entries = listed.map((each) => [nameOfBytes(each.name), each.isDirectory()] as const)
    return new ExtraEntries(
      folder,
      new Map(entries.filter(([name]) => !name.endsWith('.dps-part'))),
    )
  }

  private constructor(folder: string, unseen: Map<string, boolean>) {
    this.#folder = folder
    this.#unseen = unseen
  }

  /** Records that the new version contains `name`. Call this before writing the entry. */
  noteWanted(name: string): void {
    if (this.#unseen.delete(name) || this.#unseen.size === 0) return
    // If the name exists although it wasn't listed, the file system stores it under a different
    // spelling.
    if (exists(join(this.#folder, name))) this.#unlisted.add(twinKey(name))
  }

  /** Returns the existing names that aren't in the new version. Folder names end with a slash. */
  names(): string[] {
    return [...this.#unseen]
      .filter(([name]) => !this.#unlisted.has(twinKey(name)))
      .map(([name, isFolder]) => (isFolder ? `${name}/` : name))
  }
}

function exists(path: string): boolean {
  try {
    return statOf(path) !== undefined
  } catch {
    return false
  }
}
