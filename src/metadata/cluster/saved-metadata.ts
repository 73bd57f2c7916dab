/** Reads the metadata of a node that doesn't run any more, without writing to its disk. */
import { copyFile, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { systemTimers } from '../../base/index.js'
import { linkedCopy } from '../../leveldb/index.js'
import { silentLog } from '../../observability/index.js'
import { peerOf } from '../../raft/index.js'
import type { View } from '../machine/index.js'
import { readMember } from './member-dir.js'
import { openWhole, readLog } from './recover.js'

export interface SavedMetadata {
  peerId: string
  clusterId: string
  /** The last entry of the log. Among the members of a cluster, the highest term and index is the newest. */
  last: { term: number; index: number }
  /**
   * Returns the state after all entries of the log, committed or not, as `cluster recover` does.
   *
   * @throws DATA_LOSS if the stored data is damaged
   */
  open(): Promise<View & { close(): Promise<void> }>
}

/**
 * @param path the directory `raft/` of the node
 * @param scratch a new folder for what is written. The caller removes it after use
 * @returns undefined if the node has no metadata
 * @throws DATA_LOSS
 */
export async function readSavedMetadata(
  path: string,
  scratch: string,
): Promise<SavedMetadata | undefined> {
  for (const entry of await readdir(path, { withFileTypes: true }).catch(() => [])) {
    const { name } = entry
    const from = join(path, name)
    const to = join(scratch, name)
    if (name === 'log' || /^state-\d+$/.test(name)) await linkedCopy(from, to)
    else if (entry.isFile()) await copyFile(from, to)
  }
  const membership = await readMember(scratch)
  if (membership === undefined) return undefined
  const { boot, clusterId, nodeId } = membership
  const { entries, snapshot } = await readLog(scratch, boot)
  const { term, index } = entries.at(-1) ?? snapshot
  return {
    peerId: peerOf(nodeId),
    clusterId,
    last: { term, index },
    open: () =>
      openWhole({ log: scratch, state: scratch, boot }, { timers: systemTimers, log: silentLog }),
  }
}
