/**
 * Detects files that are missing from a data directory or disk, based on the files that are still
 * present. Nothing is modified.
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { missingLevelFiles } from '../../leveldb/index.js'

export interface FolderKind {
  /** Name of the marker file that every folder of this kind contains. */
  marker: string
  /** Names of the files and folders whose loss would otherwise go unnoticed or trigger a repair. */
  essentials: readonly string[]
  /**
   * Matches the relative paths of the databases, excluding caches and databases that were set
   * aside.
   */
  databases: RegExp
  /** Names of the subfolders that contain databases. */
  parents: readonly string[]
}

export const DATA_DIRECTORY: FolderKind = {
  marker: 'version.json',
  essentials: ['identity.key', 'history.keys', 'disks.json', 'disk', 'meta', 'raft'],
  databases: /^(meta|raft\/(log|pages|state-\d+))$/,
  parents: ['raft'],
}

export const DISK: FolderKind = {
  marker: 'disk.json',
  essentials: ['chunks', 'index'],
  databases: /^(index|chunks\/[^.]+)$/,
  parents: ['chunks'],
}

/** Returns the names of the entries in a folder, or an empty list if the folder doesn't exist. */
export function namesIn(folder: string): Promise<string[]> {
  return readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT' && error.code !== 'ENOTDIR') throw error
    return []
  })
}

/**
 * Returns the relative paths of the files that are missing from a folder. It can't detect anything
 * that vanished without a trace, such as a whole database.
 *
 * @param expected names that the folder is known to have contained
 */
export async function missingFiles(
  folder: string,
  kind: FolderKind,
  expected: readonly string[],
): Promise<string[]> {
  const names = await namesIn(folder)
  // An identity alone doesn't count as data, because it can be prepared before the directory is
  // initialised.
  const hasData = kind.essentials.some((name) => name !== 'identity.key' && names.includes(name))
  const copied = [kind.marker, ...kind.essentials].filter((name) => names.includes(`${name}.copy`))
  const required = new Set([...expected, ...(hasData ? [kind.marker, ...copied] : [])])
  const missing = [...required].filter((name) => !names.includes(name))
  const paths = [...names]
  for (const parent of kind.parents)
    for (const name of await namesIn(join(folder, parent))) paths.push(`${parent}/${name}`)
  for (const path of paths.filter((each) => kind.databases.test(each)))
    for (const name of await missingLevelFiles(join(folder, path))) missing.push(`${path}/${name}`)
  return missing
}
