/**
 * The `check` task, which finds corruption in a vault by doing what a restore would do. It doesn't
 * modify the vault; the next backup does the repairs.
 */

import { randomInt } from 'node:crypto'
import { plural } from '../../base/index.js'
import { CoveredFiles, type FileId, type VaultState } from '../../metadata/index.js'
import { keyObject } from '../format/keys.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import { notKept } from '../repository/objects.js'
import { unlessCorrupt } from '../repository/pack-reader.js'
import { treePages } from '../repository/repository.js'
import { foreignCatalogs } from './catalog.js'
import { reviewColdFiles } from './cold-faults.js'
import { readBack } from './copy-files.js'
import { addProblem, summarizeNames, type TaskOptions } from './report.js'
import { reinstateIfNeeded } from './retired.js'
import { Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

/**
 * Number of packs that a check downloads (about 1 GiB). It is limited because most providers charge
 * for downloads.
 */
const SAMPLE_PACKS = 64
const SAMPLE_FILES = 20
const SAMPLE_FILE_BYTES = 64 * 2 ** 20
/**
 * Number of bytes of each sampled file that the first backup reads back. The first full check
 * follows a day later.
 */
const FIRST_FILE_BYTES = 2 ** 20
const PATHLESS_TEXT =
  '. It is a deleted file or an earlier version, so it has no path and is reported until it expires; see: dps-node trash ls'

/**
 * The fields that determine which files a snapshot contains. They are known before the snapshot is
 * written.
 */
type StateInScope = Pick<VaultSnapshot, 'block' | 'paths' | 'excludedPaths'>

/**
 * Verifies a vault, and records any corruption in its state. It reads all pack tables, a sample of
 * the packs (or all of them with `all`), the metadata of every snapshot, and a sample of the files.
 */
export async function check(turn: VaultTurn, { all = false }: TaskOptions): Promise<void> {
  const { repository, report, options, member } = turn
  await turn.refresh({ isFull: true })
  await turn.checkNothingRefused()
  await checkPacks(turn, all)
  await reinstateIfNeeded(turn)
  const { snapshots, unreadable } = await repository.snapshots(options)
  const corruption = turn.vault.state.damage?.message
  let survey = await Survey.of(turn, snapshots)
  const losses = repository.losses
  const newest = snapshots.at(-1)
  if (newest !== undefined)
    report.files = (await restoreSample(turn, newest, SAMPLE_FILE_BYTES).catch(unlessCorrupt)) ?? 0
  // Survey again, because a backup in between may have found a loss among the files that the survey
  // had already checked.
  if (repository.losses > losses || turn.vault.state.damage?.message !== corruption)
    survey = await Survey.of(turn, snapshots)
  report.findings.unshift(...findingsOf(turn, survey, unreadable))
  const { keys, catalog } = turn.vault.state
  for (const name of [...keys.map((key) => keyObject(key).name), catalog].filter(Boolean)) {
    const stored = await repository.readWhole(name, options)
    if (stored === undefined) report.findings.push(`${name} is missing or damaged`)
  }
  for (const { path } of survey.lostFiles.values())
    addProblem(report, path, `the vault can't restore it${path.includes('/') ? '' : PATHLESS_TEXT}`)
  const surveyed = turn.vault.state.damage?.message
  await reviewColdFiles(turn, survey.lostFiles.values())
  // The review may have paused for a backup, whose findings are newer than the survey's.
  const newer = turn.vault.state.damage?.message === surveyed ? undefined : turn.vault.state.damage
  await turn.commit({
    checkedAtMs: member.clock.now(),
    // This makes the next offloading task scan all content records, and set any missing last-use
    // times.
    datedPolicies: [],
    damage: corruptionOf(report.findings, survey, false) ?? newer,
  })
}

async function checkPacks(turn: VaultTurn, isAll: boolean): Promise<void> {
  const { repository, report, options } = turn
  const packs = await repository.packNames()
  const chosen = new Set([
    ...repository.corruptPacks,
    ...(isAll ? packs : await sampleOf(packs, SAMPLE_PACKS)),
  ])
  for (const name of chosen) {
    await turn.yield({ needsObjects: false })
    // A prune may have deleted the pack in the meantime. If it was lost instead, the survey detects
    // that.
    if (!repository.isListed(name)) continue
    const bytes = await repository.readWhole(name, options)
    if (bytes && repository.index.pack(name)) repository.corruptPacks.delete(name)
    else await repository.noteCorrupt(name)
    turn.doneBytes += bytes?.length ?? 0
    report.checkedPacks++
  }
  report.packs = packs.length
}

/**
 * Reads a random sample of a snapshot's files from the vault.
 *
 * @returns the number of files that were intact
 */
async function restoreSample(
  turn: VaultTurn,
  snapshot: StateInScope,
  bytesMax: number,
): Promise<number> {
  let restored = 0
  const files = new CoveredFiles(turn.repository.index.pages, snapshot.block, snapshot)
  async function* fileIds(): AsyncGenerator<FileId> {
    for await (const { fileId } of files.since(undefined, turn.options)) {
      yield fileId
      await turn.yield()
    }
  }
  for (const fileId of await sampleOf(fileIds(), SAMPLE_FILES))
    if (await readBack(turn, fileId, { bytesMax })) restored++
  return restored
}

/**
 * Tests that a newly uploaded state can be restored. Starting from a fresh listing, it reads all
 * metadata pages and a sample of the pack tables and files.
 *
 * @param options.readsFiles if false, only the pages and tables are downloaded
 * @throws UNAVAILABLE if the data can't be read back, and any other error from the store
 */
export async function checkRestorable(
  turn: VaultTurn,
  snapshot: StateInScope,
  { readsFiles }: { readsFiles: boolean },
): Promise<void> {
  const { repository, options } = turn
  const { losses } = repository
  await turn.refresh()
  repository.checkAllSeen()
  try {
    for (const name of await sampleOf(await repository.packNames(), SAMPLE_FILES)) {
      const read = await repository.reader.table(name, options).catch(unlessCorrupt)
      if (read === undefined || read.isSalvaged) await repository.noteCorrupt(name)
    }
    const load = (name: string) =>
      repository.read(Buffer.from(name, 'hex'), { ...options, keeps: true })
    for await (const pages of treePages(snapshot.block.root, load)) {
      await repository.index.keepPages(pages)
      await turn.yield()
    }
    if (readsFiles) await restoreSample(turn, snapshot, FIRST_FILE_BYTES)
    if (repository.losses === losses) return
  } catch (error) {
    unlessCorrupt(error)
  }
  throw notKept(turn.vault.settings.location, 'the backup')
}

/**
 * Picks `count` random items by reservoir sampling. It uses a secure random source, so that the
 * store can't predict the choice.
 */
async function sampleOf<T>(items: AsyncIterable<T> | Iterable<T>, count: number): Promise<T[]> {
  const sample: T[] = []
  let seen = 0
  for await (const item of items) {
    const at = seen++ < count ? sample.length : randomInt(seen)
    if (at < count) sample[at] = item
  }
  return sample
}

/**
 * Returns a message for each kind of corruption or loss that was found in the vault.
 *
 * @param unreadable the names of the snapshots that could not be read
 */
export function findingsOf(
  turn: VaultTurn,
  survey: Survey,
  unreadable: readonly string[],
): string[] {
  const { lostFiles, brokenSnapshots, weakBlobs } = survey
  const paths = [...new Set([...lostFiles.values()].map(({ path }) => path))]
  // Once a backup has replaced its blobs, a corrupt pack is just waiting for the next prune, so it
  // is not reported again.
  const isTreated = turn.vault.state.damage?.isTreated !== false
  const known = isTreated ? turn.vault.state.damagedPacks : []
  const corrupt = [...turn.repository.corruptPacks].filter((name) => !known.includes(name))
  const lostCatalogs = foreignCatalogs(turn).unreadable.filter(
    (name) =>
      turn.vault.state.foreignCatalogs.includes(name) && !turn.repository.blindSpots.has(name),
  )
  return [
    rollbackOf(turn),
    corrupt.length > 0 && `damaged data in ${summarizeNames(corrupt)}`,
    unreadable.length > 0 && `${summarizeNames(unreadable)} can't be read`,
    lostCatalogs.length > 0 &&
      `the list of cold files from before a rebuild or rollback is missing or damaged (${summarizeNames(lostCatalogs)})`,
    brokenSnapshots.size > 0 &&
      `file names are missing from ${plural(brokenSnapshots.size, 'snapshot')}`,
    weakBlobs.size > 0 && brokenSnapshots.size === 0 && 'a spare copy of the file lists is missing',
    paths.length > 0 && `packs are missing or damaged for ${summarizeNames(paths)}`,
  ].filter((each) => typeof each === 'string')
}

/**
 * Combines findings into the `damage` record of the vault's state. Returns undefined if there are
 * no findings.
 */
export function corruptionOf(
  findings: readonly string[],
  survey: Survey,
  isTreated: boolean,
): VaultState['damage'] {
  const { hasLosses } = survey
  return findings.length === 0 ? undefined : { message: findings.join('; '), isTreated, hasLosses }
}
