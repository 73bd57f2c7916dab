/** Turns the operands of `recover` into the folders and the vault that it reads. */
import { readdir, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DpsError, delay } from '../../base/index.js'
import { allMountPoints } from '../../fs-layout/index.js'
import { machineOfFolder } from '../../protected-disks/index.js'
import { kindOfFolder, type Sources } from '../../recovery/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { accessOf, readRecoveryWords } from '../vault/access.js'

/** Number of subfolders that are searched in a folder or a mount point. */
const SUBFOLDERS_MAX = 200
/** Time after which a mounted file system that doesn't respond is no longer searched. */
const SEARCH_MS = 3_000

/**
 * Returns the sources that the operands stand for, and asks for a vault's recovery words. A mount
 * point stands for the folders of dps-node that are directly in it.
 *
 * @throws NOT_FOUND if a folder holds nothing that can be recovered
 */
export async function sourcesOf(
  context: CommandContext,
  operands: readonly string[],
  options: Options,
): Promise<Sources> {
  const folders = new Set<string>()
  const vaults = new Set(operands.filter((each) => each.startsWith('s3://')))
  for (const operand of operands.filter((each) => !vaults.has(each))) {
    const path = resolve(context.io.cwd, operand)
    const found = await foldersAt(path)
    if (found.length === 0) throw await nothingAt(path)
    for (const folder of found)
      ((await kindOfFolder(folder)) === 'vault' ? vaults : folders).add(folder)
  }
  folders.delete(context.settings.dataDir)
  if (vaults.size > 1)
    throw usageError('only one vault can be read at a time', 'run the command once for each')
  const [location] = vaults
  if (location === undefined) return { folders: [...folders] }
  const { login, ...address } = await accessOf(context, location, options)
  return {
    folders: [...folders],
    vault: { address, login, words: await readRecoveryWords(context) },
  }
}

/** Searches the mounted file systems for the protected disks of a machine. */
export async function findDisksOf(machine: string): Promise<string[]> {
  const search = async (point: string) => {
    const folders = await foldersAt(point)
    const owners = await Promise.all(folders.map((each) => machineOfFolder(each).catch(() => '')))
    return folders.filter((_, at) => owners[at] === machine)
  }
  const controller = new AbortController()
  const late = delay(SEARCH_MS, { signal: controller.signal }).then(
    () => [],
    () => [],
  )
  const points = allMountPoints().filter((point) => !/^\/(proc|sys|dev)(\/|$)/.test(point))
  const found = await Promise.all(points.map((point) => Promise.race([search(point), late])))
  controller.abort()
  return [...new Set(found.flat())]
}

async function foldersAt(path: string): Promise<string[]> {
  if ((await kindOfFolder(path)) !== undefined) return [path]
  const entries = await readdir(path, { withFileTypes: true }).catch(() => [])
  const below = entries
    .filter((entry) => entry.isDirectory())
    .slice(0, SUBFOLDERS_MAX)
    .map(({ name }) => join(path, name))
  const kinds = await Promise.all(below.map(kindOfFolder))
  return below.filter((_, at) => kinds[at] !== undefined)
}

async function nothingAt(path: string): Promise<DpsError> {
  const exists = await stat(path).catch(() => undefined)
  const what = exists
    ? `${path} is not a protected disk, a data directory or a vault`
    : `${path} does not exist`
  return new DpsError('NOT_FOUND', what, {
    hint: 'check that the disk is mounted and readable. For a vault, specify its location instead of its name',
    exitCode: 1,
  })
}
