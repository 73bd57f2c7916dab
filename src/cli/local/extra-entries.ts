/** Finds the entries of a local folder that its new version doesn't have. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { localPath, nameOfBytes } from '../../content/index.js'
import { statOf } from '../../localfs/index.js'
import { twinKey } from './names.js'

/** The entries of one local folder. Create it before anything is written there, and pass it each name of the new version. */
export class ExtraEntries {
  readonly #folder: string
  /** For each name that was not passed yet, whether it is a folder. */
  readonly #unseen: Map<string, boolean>
  /** The twin keys of the names that exist under another spelling. */
  readonly #unlisted = new Set<string>()

  /** A folder that can't be listed has no entries. Unfinished downloads are not entries. */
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

  /** Call it before the entry is written. */
  noteWanted(name: string): void {
    if (this.#unseen.delete(name) || this.#unseen.size === 0) return
    // If it exists although it isn't listed, the file system knows it under another spelling.
    if (exists(join(this.#folder, name))) this.#unlisted.add(twinKey(name))
  }

  /** Returns the names that were not passed. That of a folder ends with a slash. */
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
