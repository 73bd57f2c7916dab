/**
 * Remembers the folders in which `get` has saved a name, so that `-o FOLDER --force` updates
 * them. For any other existing folder, `-o` means "inside".
 */
import { createHash } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { statOf } from '../../localfs/index.js'

const FOLDERS_MAX = 1_000

/** A file with one hash for each folder. Losing it is harmless: `get` then refuses with a hint. */
export class SavedFolders {
  readonly #file: string
  readonly #nameId: string

  /** @param nameId identifies the name, and the path in it */
  constructor(file: string, nameId: string) {
    this.#file = file
    this.#nameId = nameId
  }

  /** Checks whether the folder at `path` is the one that was noted, even if it has been renamed. */
  async has(path: string): Promise<boolean> {
    const tag = this.#tagOf(path)
    return tag !== undefined && (await this.#tags()).includes(tag)
  }

  /** Remembers the folder at `path`, and forgets the least recently noted if there are too many. */
  async note(path: string): Promise<void> {
    const tag = this.#tagOf(path)
    if (tag === undefined) return
    const others = (await this.#tags()).filter((each) => each !== tag)
    await mkdir(dirname(this.#file), { recursive: true, mode: 0o700 })
      .then(() => writeFile(this.#file, [tag, ...others].slice(0, FOLDERS_MAX).join('\n')))
      .catch(() => {})
  }

  async #tags(): Promise<string[]> {
    return (await readFile(this.#file, 'utf8').catch(() => '')).split('\n')
  }

  #tagOf(path: string): string | undefined {
    const stats = statOf(path)
    if (!stats?.isDirectory()) return undefined
    // File systems reuse inode numbers, so the time of creation is part of the identity.
    const identity = JSON.stringify([this.#nameId, stats.ino, stats.birthtimeMs])
    return createHash('sha256').update(identity).digest('hex')
  }
}
