/**
 * Manages the partial files and folders (`.dps-part`) of `get`. They survive a lost connection or a
 * crash, and the next `get` reuses their data.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { Stats } from 'node:fs'
import { lstat, readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DAY_MS, isAlive } from '../../base/index.js'
import { localPath } from '../../content/index.js'
import { temporaryBeside } from '../../localfs/index.js'

/**
 * Matches the name of a partial download, which ends with hashes of the target and the source, a
 * process id and a random suffix.
 */
const NAME = /^\..*\.(\w{12})-(\w{8})-(\d+)-\w{4}\.dps-part$/s
const KEPT_MS = 7 * DAY_MS

interface Leftover {
  path: string
  targetTag: string
  sourceTag: string
}

/**
 * Creates and finds the partial downloads of one command. Each folder is scanned for leftovers only
 * once.
 */
export class DownloadParts {
  readonly #folders = new Map<string, Promise<Leftover[]>>()

  /**
   * Returns a new temporary path next to `target`, and claims any partial downloads that earlier
   * commands left for the same target and source. Partial downloads of the target from other
   * sources are deleted, as are all partial downloads in the folder that are more than a week old.
   *
   * @param source a CID, or the path of a folder on the drive
   */
  async begin(target: string, source: string): Promise<{ path: string; earlier: string[] }> {
    const folder = dirname(target)
    if (!this.#folders.has(folder)) this.#folders.set(folder, leftoversIn(folder))
    const [targetTag, sourceTag] = [targetTagOf(target), tagOf(source, 8)]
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
      // Claim the leftover by renaming it. The command that created it may still be running in
      // another container or on another machine, and must then fail instead of saving a folder from
      // which we have taken files.
      const taken = newPath()
      await rename(localPath(each.path), localPath(taken)).then(
        () => earlier.push(taken),
        () => {},
      )
    }
    return { path: newPath(), earlier }
  }
}

/** Lists the partial downloads that earlier commands left for `target`, without claiming them. */
export async function partsOf(target: string): Promise<string[]> {
  const leftovers = await leftoversIn(dirname(target))
  const tag = targetTagOf(target)
  return leftovers.filter(({ targetTag }) => targetTag === tag).map(({ path }) => path)
}

/**
 * Returns the location of the relative path `names` in each partial folder that contains it. Paths
 * that go through a symlink or another user's entry are skipped.
 */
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

/**
 * Returns the stats of a path. Returns undefined if the path is missing, is a symlink, or belongs
 * to another user (who could keep writing to it).
 */
async function ownStats(path: string): Promise<Stats | undefined> {
  const stats = await lstat(localPath(path)).catch(() => undefined)
  const isOwn = stats && !stats.isSymbolicLink() && stats.uid === (process.getuid?.() ?? stats.uid)
  return isOwn ? stats : undefined
}

/**
 * Deletes partial downloads. Errors are ignored, because a later command cleans up whatever
 * remains.
 */
export async function removeParts(paths: readonly string[]): Promise<void> {
  for (const path of paths)
    await rm(localPath(path), { recursive: true, force: true }).catch(() => {})
}

async function leftoversIn(folder: string): Promise<Leftover[]> {
  const leftovers: Leftover[] = []
  for (const name of await readdir(localPath(folder)).catch(() => [])) {
    const [, targetTag = '', sourceTag = '', pid] = NAME.exec(name) ?? []
    // In containers, successive commands may all have the same process id.
    if (pid === undefined || (Number(pid) !== process.pid && isAlive(Number(pid)))) continue
    const path = join(folder, name)
    const stats = await ownStats(path)
    if (stats === undefined) continue
    if (Date.now() - stats.ctimeMs > KEPT_MS) await removeParts([path])
    else leftovers.push({ path, targetTag, sourceTag })
  }
  return leftovers
}

function targetTagOf(target: string): string {
  return tagOf(target.slice(dirname(target).length), 12)
}

function tagOf(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length)
}
