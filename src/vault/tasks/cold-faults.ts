/** Records which cold files a vault has lost, so that the health of every member counts them until they are mended. */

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
import { unlessDamaged } from '../repository/pack-reader.js'
import { readBack } from './copy-files.js'
import { CONTENTS_AT_ONCE, type VaultTurn } from './turn.js'

/**
 * Examines the cold files among the suspects, and those that have a fault already. A fault ends only after a read-back.
 * It yields to other tasks, also inside a file.
 *
 * @throws the errors of the vault's store. A vault that is away or refuses changes no record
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
    // It reads all names.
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
  // Another task may repair a file or find a loss during a pause. An older result must not overwrite that.
  const pass = () => turn.pass({ beforePause: commit })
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

/** Asks the other vaults for only one blob. The next backup copies the rest from them, or stops at one that they lack. */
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
    // A loss that was found during a pause may concern a part that had already been read.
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

/** Downloads only manifests, and the chunks in damaged packs. */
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
      if (repository.copiesOf(digest).every(({ pack }) => repository.damaged.has(pack.name)))
        await read(cidOf(kind, digest))
      await pass()
    }
  } catch (error) {
    unlessDamaged(error)
  }
  return missing
}
