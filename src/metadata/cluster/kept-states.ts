/**
 * Tracks which of a node's former states still have to be compared with the drive.
 *
 * A node that gives up its state keeps it as `raft.<cluster id>.<n>/`. That state may be another
 * branch of the drive, with files that exist nowhere else. It therefore contains the file
 * `unreviewed.json` until a comparison has found no such files, or a person has imported or
 * discarded them. The file is written before the directory is renamed, so a crash can't lose it.
 */
import { readdir, readFile, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { renamePath, writeFileDurably } from '../../base/index.js'
import { keepPathOf, syncDirectory } from './member-dir.js'

const MARKER = 'unreviewed.json'

export interface FormerState {
  /** Path of the directory. */
  path: string
  /** The ids of its cluster's predecessors, followed by that cluster's own id. */
  lineage: readonly string[]
  /** True once the data of its files is protected from garbage collection. */
  isHeld?: boolean
}

/** Marks a `raft/` directory, or a former one, as not yet compared with the drive. */
export function markUnreviewed({ path, ...content }: FormerState): Promise<void> {
  return writeFileDurably(join(path, MARKER), `${JSON.stringify(content)}\n`)
}

/** Records that a former state has no files that the drive still needs. */
export async function markReviewed({ path }: Pick<FormerState, 'path'>): Promise<void> {
  await rm(join(path, MARKER), { force: true })
  await syncDirectory(path)
}

/** Lists the unreviewed former states next to the `raft/` directory at `raftPath`. */
export async function unreviewedStates(raftPath: string): Promise<FormerState[]> {
  const states: FormerState[] = []
  for (const name of (await readdir(dirname(raftPath))).sort()) {
    const [prefix, clusterId = '', number] = name.split('.')
    const path = join(dirname(raftPath), name)
    if (prefix !== basename(raftPath) || number === undefined) continue
    try {
      const { lineage, isHeld } = JSON.parse(await readFile(join(path, MARKER), 'utf8'))
      states.push({ path, lineage: [...lineage], isHeld: isHeld === true })
    } catch (error) {
      // A corrupt marker still counts.
      const { code } = error as NodeJS.ErrnoException
      if (code !== 'ENOENT' && code !== 'ENOTDIR') states.push({ path, lineage: [clusterId] })
    }
  }
  return states
}

/**
 * Moves a stopped node's `raft/` directory aside, so that the node starts with an empty cluster.
 *
 * @param lineage see {@link FormerState}. For an unreadable state, it is that of its drive
 */
export async function keepAside(raftPath: string, lineage: readonly string[]): Promise<void> {
  await markUnreviewed({ path: raftPath, lineage })
  await renamePath(raftPath, await keepPathOf(raftPath, lineage.at(-1) ?? 'unreadable'))
  await syncDirectory(dirname(raftPath))
}
