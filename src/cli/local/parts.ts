/** The unfinished files and folders of `get`. They stay after a cut or a crash, and the next `get` takes over their bytes. */
import { createHash, randomBytes } from 'node:crypto'
import type { Stats } from 'node:fs'
import { lstat, readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DAY_MS, isAlive } from '../../base/index.js'
import { localPath } from '../../content/index.js'
import { temporaryBeside } from '../../localfs/index.js'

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
    const newPath = () =>
      temporaryBeside(
        target,
        `${targetTag}-${sourceTag}-${process.pid}-${randomBytes(2).toString('hex')}`,
      )
    const earlier: string[] = []
    for (const each of await this.#folders.get(folder)!) {
      if (each.targetTag !== targetTag) continue
      if (each.sourceTag !== sourceTag) {
        await removeParts([each.path])
        continue
      }
      // Its command may still run, in another container or on another machine. It must fail, and not save a folder from
      // which this one has taken files.
      const taken = newPath()
      await rename(localPath(each.path), localPath(taken)).then(
        () => earlier.push(taken),
        () => {},
      )
    }
    return { path: newPath(), earlier }
  }
}

/** The paths that these names have in the parts of a folder, without those that lead through a symlink or another user's entry. */
export async function pathsInParts(
  roots: readonly string[],
  names: readonly string[],
): Promise<string[]> {
  const paths: string[] = []
  for (const root of roots) {
    let depth = 0
    while (depth < names.length && (await ownStats(join(root, ...names.slice(0, depth + 1)))))
      depth++
    if (depth === names.length) paths.push(join(root, ...names))
  }
  return paths
}

/** Undefined for a symlink, and for an entry of another user, who could go on writing to it. */
async function ownStats(path: string): Promise<Stats | undefined> {
  const stats = await lstat(localPath(path)).catch(() => undefined)
  const isOwn = stats && !stats.isSymbolicLink() && stats.uid === (process.getuid?.() ?? stats.uid)
  return isOwn ? stats : undefined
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
    const stats = await ownStats(path)
    if (stats === undefined) continue
    if (Date.now() - stats.ctimeMs > KEPT_MS) await removeParts([path])
    else leftovers.push({ path, targetTag, sourceTag })
  }
  return leftovers
}

function tagOf(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length)
}
