/** Remembers the newest order that a reader has seen of each name, so that it can't be rolled back. */
import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { formatCid } from '../../content/index.js'
import { type CopyOrder, decodeOrderOf, nameKey, type PublicationName } from './codec.js'

/** Maximum number of remembered names. Each takes one file of a few hundred bytes. */
const NAMES_MAX = 4_096

/**
 * A folder with one signed order for each name. A file is called `KEY.SEQUENCE`, so processes can
 * share the folder without a lock: none of them overwrites a newer order.
 */
export class SeenNames {
  readonly #folder: string
  readonly #namesMax: number

  /** @param folder it is created when the first order is noted */
  constructor(folder: string, namesMax = NAMES_MAX) {
    this.#folder = folder
    this.#namesMax = namesMax
  }

  /** Returns the newest remembered order of a name. Unreadable and corrupt files are skipped. */
  async newest(name: PublicationName): Promise<CopyOrder | undefined> {
    const files = await readdir(this.#folder).catch(() => [])
    const own = files.filter((file) => file.startsWith(prefixOf(name)))
    for (const file of own.sort((a, b) => sequenceOf(b) - sequenceOf(a))) {
      const order = await readFile(join(this.#folder, file))
        .then((bytes) => decodeOrderOf(name, bytes))
        .catch(() => undefined)
      if (order !== undefined) return order
    }
    return undefined
  }

  /**
   * Remembers an order of a name and forgets its older ones. If there are too many names, it also
   * forgets those that have not changed for the longest time.
   *
   * @throws the errors of the file system
   */
  async note(name: PublicationName, order: CopyOrder): Promise<void> {
    if (((await this.newest(name))?.sequence ?? -1) >= order.sequence) return
    const prefix = prefixOf(name)
    const pathOf = (file: string) => join(this.#folder, file)
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    await writeFile(pathOf(prefix + order.sequence), order.bytes, { flush: true })
    const files = await readdir(this.#folder)
    const others = files.filter((file) => !file.startsWith(prefix))
    const obsolete = files.filter(
      (file) => file.startsWith(prefix) && sequenceOf(file) < order.sequence,
    )
    if (others.length >= this.#namesMax) {
      const dated = await Promise.all(
        others.map(async (file) => {
          return { file, atMs: (await stat(pathOf(file)).catch(() => undefined))?.mtimeMs ?? 0 }
        }),
      )
      const oldest = dated.sort((a, b) => b.atMs - a.atMs).slice(this.#namesMax - 1)
      obsolete.push(...oldest.map(({ file }) => file))
    }
    await Promise.all(obsolete.map((file) => rm(pathOf(file), { force: true })))
  }
}

function prefixOf(name: PublicationName): string {
  return `${formatCid(nameKey(name))}.`
}

function sequenceOf(file: string): number {
  return Number(file.slice(file.indexOf('.') + 1))
}
