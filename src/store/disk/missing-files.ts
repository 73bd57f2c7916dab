/** Finds the files that a data directory or a disk must have, judging by those that it does have. Changes nothing. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { missingLevelFiles } from '../../leveldb/index.js'

export interface FolderKind {
  /** The file that every such folder has. */
  marker: string
  /** The entries whose loss would otherwise go unnoticed, or be repaired. */
  essentials: readonly string[]
  /** Matches the relative paths of the databases, except for caches and those that were set aside. */
  databases: RegExp
  /** The folders that contain databases. */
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

/** Returns the names in a folder, or none if it doesn't exist. */
export function namesIn(folder: string): Promise<string[]> {
  return readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT' && error.code !== 'ENOTDIR') throw error
    return []
  })
}

/**
 * Returns the relative paths of the missing files. It can't find what has vanished without a trace, such as a whole database.
 *
 * @param expected names that the folder is known to have had
 */
export async function missingFiles(
  folder: string,
  kind: FolderKind,
  expected: readonly string[],
): Promise<string[]> {
  const names = await namesIn(folder)
  // An identity may be prepared before the directory is created.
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
