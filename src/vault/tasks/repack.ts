/**
 * Copies the needed blobs of packs into new packs and reads those back, so that the executor can
 * retire the old packs.
 */
import { batches, DpsError, freeMemory, humanBytes } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { paddedBytes } from '../format/envelope.js'
import { PACK_COPIES, type PackKind, positionsIn } from '../format/pack.js'
import { planMerge, type RepackStep } from '../plan/prune.js'
import type { IndexedPack } from '../repository/blob-index.js'
import { notKept } from '../repository/objects.js'
import { unlessCorrupt } from '../repository/pack-reader.js'
import type { Packer } from '../repository/packer.js'
import { StoreFullError } from '../stores/store.js'
import { unlessFull, writeCatalog } from './catalog.js'
import { type CopiedPack, retireCopied } from './executor.js'
import { renewLocks } from './locks.js'
import { corruptMeanwhile } from './prune-report.js'
import { type PruneSurvey, tableFactOf } from './prune-survey.js'
import { deleteRetired } from './retired.js'
import type { PackUse } from './survey.js'
import type { VaultTurn } from './turn.js'

/**
 * Number of packs that are copied before the originals are deleted. If the vault doesn't have
 * enough free space for that, they are copied one at a time.
 */
const REWRITTEN_AT_ONCE = 32
/** Extra space, in bytes, that a repack needs for the table of a new pack and for a catalog. */
const SPARE_BYTES = 2 ** 20

interface Repack extends RepackStep {
  pack: IndexedPack
  /**
   * The needed blobs of the pack. More may be added when the survey catches up with other tasks.
   */
  use: PackUse
}

interface Repacking {
  survey: PruneSurvey
  /**
   * The names of the uploaded packs that have already been verified, and don't have to be read back
   * again.
   */
  checked: Set<string>
}

/**
 * Merges small tree packs into larger ones, and retires the originals. Call it before the task
 * uploads anything, and only while no other task is paused.
 */
export async function mergeTreePacks(turn: VaultTurn): Promise<void> {
  const { repository, vault } = turn
  const own = (await repository.index.treePacks())
    .flatMap((name) => (repository.isReliable(name) && repository.index.pack(name)) || [])
    .filter(({ keyId }) => keyId === vault.state.keys.at(-1)!.id)
  const steps = planMerge(own.map((pack) => ({ name: pack.name, table: tableFactOf(pack) })))
  if (steps.length === 0) return
  const repacks = steps.map((step) => {
    const pack = repository.index.pack(step.name)!
    const marks = new Uint8Array(pack.blobs).fill(1)
    const neededBytes = tableFactOf(pack).sizeBytes
    return { ...step, pack, use: { marks, neededBlobs: pack.blobs, neededBytes } }
  })
  const copied = await copyNeeded(turn, repacks, new Set())
  await confirmCopies(turn)
  // After a loss, keep the old packs until a prune has determined which copies are intact.
  if (!turn.hasNewLosses) await retireCopied(turn, copied)
}

/**
 * Executes the repack steps of a prune. A pack is kept if one of its needed blobs can't be read.
 *
 * @throws RESOURCE_EXHAUSTED if the vault doesn't have enough free space to copy even one pack at a
 *   time
 */
export async function repackAll(
  turn: VaultTurn,
  steps: readonly RepackStep[],
  survey: PruneSurvey,
): Promise<void> {
  if (steps.length === 0) return
  const packer = await turn.packer().catch(lacksRoom(0))
  const repacking = { survey, checked: new Set(packer.uploaded) }
  for await (const some of batches(steps, REWRITTEN_AT_ONCE)) {
    const repacks = some.flatMap((step) => {
      const pack = turn.repository.index.pack(step.name)
      return pack ? { ...step, pack, use: survey.marks.uses.get(step.name)! } : []
    })
    try {
      await repack(turn, repacks, repacking)
    } catch (error) {
      if (!(error instanceof StoreFullError)) throw error
      // Only a flush makes the packer discard the blobs that were not uploaded.
      await packer.flush().catch(unlessFull)
      await repackOneByOne(turn, repacks, repacking)
    }
  }
}

/**
 * Repacks one pack at a time, starting with the one that has the least data left to copy. Each one
 * frees space for the next.
 */
async function repackOneByOne(
  turn: VaultTurn,
  repacks: readonly Repack[],
  repacking: Repacking,
): Promise<void> {
  const left: { each: Repack; bytes: number }[] = []
  for (const each of repacks) {
    const { pack, use } = each
    if (!turn.repository.index.pack(pack.name)) continue
    const blobs = (await uncopiedBlobs(turn, each).catch(unlessCorrupt))?.length ?? 0
    const share = blobs / Math.max(1, use.neededBlobs)
    left.push({ each, bytes: share * use.neededBytes * PACK_COPIES[pack.kind] })
  }
  for (const { each, bytes } of left.sort((a, b) => a.bytes - b.bytes))
    await repack(turn, [each], repacking).catch(lacksRoom(bytes))
}

/**
 * Returns an error handler for a full store. It replaces the usual suggestion to prune with the
 * amount of free space that the prune itself needs.
 */
function lacksRoom(copiedBytes: number): (error: unknown) => never {
  return (cause) => {
    if (!(cause instanceof StoreFullError)) throw cause
    const needed = humanBytes(paddedBytes(copiedBytes + SPARE_BYTES))
    const message = `${cause.message}; the prune needs about ${needed} of free space there to copy the data that is still in use`
    throw new DpsError(cause.code, message, { cause, hint: cause.remedy })
  }
}

async function repack(
  turn: VaultTurn,
  repacks: readonly Repack[],
  { survey, checked }: Repacking,
): Promise<void> {
  const copied = new Map<string, CopiedPack>()
  for (let left = repacks; left.length > 0; ) {
    const before = repacks.map(({ use }) => use.neededBlobs)
    for (const { name } of left) copied.delete(name)
    for (const each of await copyNeeded(turn, left, checked)) copied.set(each.name, each)
    await survey.catchUp()
    // Repeat for the packs in which another task has started to need more blobs.
    left = repacks.filter(({ use }, at) => use.neededBlobs > before[at]!)
  }
  await confirmCopies(turn)
  await retireCopied(turn, [...copied.values()], survey)
  await deleteRetired(turn)
  if (turn.hasNewLosses) throw corruptMeanwhile(turn)
  await renewLocks(turn)
}

/**
 * Checks whether this task has already copied a blob, for example from the second copy of a tree
 * pack.
 */
function isCopied(
  { repository }: VaultTurn,
  packer: Packer,
  kind: PackKind,
  digest: Digest,
): boolean {
  const copies = repository.copiesOf(digest).filter(({ pack }) => packer.uploaded.has(pack.name))
  return copies.length >= PACK_COPIES[kind]
}

async function uncopiedBlobs(
  turn: VaultTurn,
  { pack, use }: Repack,
): Promise<{ digest: Digest }[]> {
  const packer = await turn.packer()
  const { table } = await turn.repository.reader.table(pack.name, turn.options)
  return [...positionsIn(table)]
    .filter(
      ([digest, { row }]) => use.marks[row] !== 0 && !isCopied(turn, packer, pack.kind, digest),
    )
    .map(([digest]) => ({ digest }))
}

/**
 * Copies the needed blobs into new packs, and reads those packs back.
 *
 * @returns the packs whose needed blobs were all copied
 */
async function copyNeeded(
  turn: VaultTurn,
  repacks: readonly Repack[],
  checked: Set<string>,
): Promise<CopiedPack[]> {
  const { repository, options } = turn
  const packer = await turn.packer()
  const copied: CopiedPack[] = []
  for (const each of repacks) {
    const { name, reason, pack, use } = each
    try {
      const needed = await uncopiedBlobs(turn, each)
      for await (const [{ digest }, read] of repository.readSorted(needed, options)) {
        if (isCopied(turn, packer, pack.kind, digest)) continue
        const bytes = read ?? (await repository.read(digest, options))
        await packer.add(pack.kind, { digest, bytes })
        turn.doneBytes += bytes.length
      }
      copied.push({ name, reason, copiedBlobs: use.neededBlobs })
    } catch (error) {
      unlessCorrupt(error)
      await repository.noteCorrupt(name)
    }
    // Each pack is read only once, so caching its parts would just waste memory.
    repository.reader.clearCache()
    await turn.yield()
  }
  await packer.flush()
  for (const name of [...packer.uploaded].filter((each) => !checked.has(each))) {
    const bytes = await repository.readWhole(name, options)
    if (bytes === undefined) {
      await repository.noteCorrupt(name)
      throw notKept(turn.vault.settings.location, name)
    }
    freeMemory(bytes)
    checked.add(name)
    await turn.yield()
  }
  return copied
}

/**
 * Writes a catalog after the new packs, so that a rollback is detectable: a store that is rolled
 * back to before the packs is also missing the catalog.
 */
async function confirmCopies(turn: VaultTurn): Promise<void> {
  const { uploaded } = await turn.packer()
  const last = [...uploaded].at(-1)
  await writeCatalog(turn)
  if (last !== undefined && (await turn.repository.hasLost(last, turn.options)))
    throw notKept(turn.vault.settings.location, last)
}
