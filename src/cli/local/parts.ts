/** The unfinished files and folders of `get`. They stay after a cut or a crash, and the next `get` takes over their bytes. */
import { createHash, randomBytes } from 'node:crypto'
import { lstat, readdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DAY_MS } from '../../base/index.js'
import { localPath } from '../../content/index.js'
import { isAlive } from '../api/node-process.js'
import { temporaryBeside } from './local-writer.js'

/** The end of a name has hashes of the target and of the source, the process, and a random text. */
const NAME = /^\..*\.(\w{12})-(\w{8})-(\d+)-\w{4}\.dps-part$/s
const KEPT_MS = 7 * DAY_MS

interface Leftover {
  path: string
  targetTag: string
  sourceTag: string
}

/** For one command. It lists each folder only once. */
export class DownloadParts {
  readonly #folders = new Map<string, Promise<Leftover[]>>()

  /**
   * Returns a new path beside `target`, and the parts that ended commands have left for the same target and source. It
   * deletes those for another source, and all in that folder that are older than a week.
   *
   * @param source a CID, or the path of a folder in the drive
   */
  async begin(target: string, source: string): Promise<{ path: string; earlier: string[] }> {
    const folder = dirname(target)
    if (!this.#folders.has(folder)) this.#folders.set(folder, leftoversIn(folder))
    const [targetTag, sourceTag] = [tagOf(target.slice(folder.length), 12), tagOf(source, 8)]
    const earlier: string[] = []
    for (const each of await this.#folders.get(folder)!) {
      if (each.targetTag !== targetTag) continue
      if (each.sourceTag === sourceTag) earlier.push(each.path)
      else await removeParts([each.path])
    }
    const tag = `${targetTag}-${sourceTag}-${process.pid}-${randomBytes(2).toString('hex')}`
    return { path: temporaryBeside(target, tag), earlier }
  }
}

/** Never rejects: what stays is deleted by a later command. */
export async function removeParts(paths: readonly string[]): Promise<void> {
  for (const path of paths)
    await rm(localPath(path), { recursive: true, force: true }).catch(() => {})
}

async function leftoversIn(folder: string): Promise<Leftover[]> {
  const leftovers: Leftover[] = []
  for (const name of await readdir(localPath(folder)).catch(() => [])) {
    const [, targetTag = '', sourceTag = '', pid] = NAME.exec(name) ?? []
    // In a container, each command may have the same process id.
    if (pid === undefined || (Number(pid) !== process.pid && isAlive(Number(pid)))) continue
    const path = join(folder, name)
    const stats = await lstat(localPath(path)).catch(() => undefined)
    // Another user could go on writing to it.
    if (!stats || stats.isSymbolicLink() || stats.uid !== (process.getuid?.() ?? stats.uid))
      continue
    if (Date.now() - stats.ctimeMs > KEPT_MS) await removeParts([path])
    else leftovers.push({ path, targetTag, sourceTag })
  }
  return leftovers
}

function tagOf(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length)
}
