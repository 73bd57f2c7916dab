/**
 * Records which cold files a vault has lost, so that every member's health status includes them
 * until they are repaired.
 */

import type { CID } from 'multiformats/cid'
import { batches, toDpsError } from '../../base/index.js'
import {
  cidOf,
  cidOfBytes,
  digestOf,
  eachOnce,
  formatCid,
  treeBlocks,
} from '../../content/index.js'
import {
  type ColdFault,
  coldTotalsOf,
  contentOf,
  type FileId,
  faultyColdContents,
  isOnlyPast,
  listVaults,
  pathsOf,
  type View,
} from '../../metadata/index.js'
import { unlessCorrupt } from '../repository/pack-reader.js'
import { readBack } from './copy-files.js'
import { CONTENTS_AT_ONCE, type VaultTurn } from './turn.js'

/**
 * Checks the cold files among `suspects`, and those that already have a recorded fault, and updates
 * their fault records. A fault is cleared only after the file has been read back. The review yields
 * to other tasks, even in the middle of a file.
 *
 * @throws any error from the vault's store. An unreachable store or a refused read doesn't change
 *   any record.
 */
export async function reviewColdFiles(
  turn: VaultTurn,
  suspects: Iterable<{ fileId: FileId }> = [],
): Promise<void> {
  const { member, options } = turn
  const view = await turn.view()
  const cids = await coldSuspects(turn, view, suspects)
  if (cids.length === 0) return
  let paths: ReturnType<typeof pathsOf> | undefined
  const hasPath = async (cid: CID) => {
    // Look up the paths only once, because that scans the whole namespace.
    paths ??= pathsOf(view, cids, { ...options, limit: 1 })
    return (await paths).has(formatCid(cid))
  }
  const changes = new Map<ColdFault | undefined, FileId[]>()
  const commit = async () => {
    const { id, turn: token } = turn.vault
    for (const [fault, fileIds] of changes)
      await member.metadata.execute(
        { type: 'noteColdFault', id, turn: token, fileIds, fault },
        options,
      )
    changes.clear()
  }
  // Commit before pausing. Another task may repair a file or find a loss during the pause, and a
  // stale result must not overwrite that.
  const pass = () => turn.yield({ beforePause: commit })
  for await (const some of batches(cids, CONTENTS_AT_ONCE)) {
    for (const cid of some) {
      await pass()
      let fault = await faultOf(turn, view, cid, pass)
      const { fault: before, policies = [] } = contentOf(view, cid.bytes) ?? {}
      const looksCurrent = !isOnlyPast(policies.map(({ policy }) => policy))
      if (fault === 'lost' && looksCurrent && !(await hasPath(cid))) fault = 'removed'
      if (fault !== before) changes.set(fault, [...(changes.get(fault) ?? []), cid.bytes])
    }
    await commit()
  }
}

async function coldSuspects(
  { vault, options }: VaultTurn,
  view: View,
  suspects: Iterable<{ fileId: FileId }>,
): Promise<CID[]> {
  const all = [...suspects]
  if (coldTotalsOf(view, vault.name).faulty > 0) {
    for await (const fileId of faultyColdContents(view, options)) all.push({ fileId })
  }
  const cids = all
    .filter(({ fileId }) => contentOf(view, fileId)?.vault === vault.name)
    .map(({ fileId }) => cidOfBytes(fileId))
  return [...new Map(cids.map((cid) => [formatCid(cid), cid])).values()]
}

/**
 * Determines the fault of a cold file, or returns undefined if it is intact. Only the first missing
 * blob is requested from other vaults. The next backup copies the remaining blobs from them, and
 * stops if they are missing one too.
 */
async function faultOf(
  turn: VaultTurn,
  view: View,
  root: CID,
  pass: () => Promise<void>,
): Promise<ColdFault | undefined> {
  const { member, repository, options, pauses } = turn
  const { losses } = repository
  const missing = await firstMissing(turn, root, pass)
  if (missing === undefined && (await readBack(turn, root.bytes, { pass }))) {
    // A loss that was found during a pause may affect a part of the file that had already been
    // read.
    const isStale = turn.pauses > pauses && repository.losses > losses
    return isStale ? faultOf(turn, view, root, pass) : undefined
  }
  if (listVaults(view).length === 1) return 'lost'
  try {
    if (missing !== undefined) await member.writes.loader(root, options.signal)(missing)
    return 'unknown'
  } catch (error) {
    options.signal.throwIfAborted()
    return toDpsError(error).code === 'DATA_LOSS' ? 'lost' : 'unknown'
  }
}

/**
 * Returns the first block of a file that the vault can't provide, or undefined if there is none. It
 * downloads only manifests, and chunks that are in corrupt packs.
 */
async function firstMissing(
  { repository, options }: VaultTurn,
  root: CID,
  pass: () => Promise<void>,
): Promise<CID | undefined> {
  let missing: CID | undefined
  const read = (cid: CID) =>
    repository.read(digestOf(cid), { ...options, keeps: true }).catch((error) => {
      missing = cid
      throw error
    })
  try {
    for await (const { kind, digest } of treeBlocks(root, read, { ...options, skip: eachOnce() })) {
      if (repository.copiesOf(digest).every(({ pack }) => repository.corruptPacks.has(pack.name)))
        await read(cidOf(kind, digest))
      await pass()
    }
  } catch (error) {
    unlessCorrupt(error)
  }
  return missing
}
