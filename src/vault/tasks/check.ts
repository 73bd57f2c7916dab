/** Finds damage in a vault, by trying what a restore would do. It changes nothing there: the next backup repairs. */

import { randomInt } from 'node:crypto'
import { plural } from '../../base/index.js'
import { CoveredFiles, type FileId, type VaultState } from '../../metadata/index.js'
import { keyObject } from '../format/keys.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import { notKept } from '../repository/objects.js'
import { unlessDamaged } from '../repository/pack-reader.js'
import { treePages } from '../repository/repository.js'
import { foreignCatalogs } from './catalog.js'
import { reviewColdFiles } from './cold-faults.js'
import { readBack } from './copy-files.js'
import { addProblem, some, type TaskOptions } from './report.js'
import { reinstateIfNeeded } from './retired.js'
import { Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

/** About 1 GiB. Most providers charge for downloads. */
const SAMPLE_PACKS = 64
const SAMPLE_FILES = 20
const SAMPLE_FILE_BYTES = 64 * 2 ** 20
/** The first backup reads only the beginnings of files. The first check follows a day later. */
const FIRST_FILE_BYTES = 2 ** 20
const PATHLESS_TEXT =
  '. It has no path: a removed file or an earlier version counts until it expires; see: dps-node trash ls'

/** What identifies the files of a snapshot, even before it is written. */
type StateInScope = Pick<VaultSnapshot, 'block' | 'paths' | 'excludedPaths'>

export async function check(turn: VaultTurn, { all = false }: TaskOptions): Promise<void> {
  const { repository, report, options, member } = turn
  await turn.look({ isFull: true })
  await turn.checkNothingRefused()
  await checkPacks(turn, all)
  await reinstateIfNeeded(turn)
  const { snapshots, unreadable } = await repository.snapshots(options)
  const damage = turn.vault.state.damage?.message
  let survey = await Survey.of(turn, snapshots)
  const losses = repository.losses
  const newest = snapshots.at(-1)
  if (newest !== undefined)
    report.files = (await restoreSample(turn, newest, SAMPLE_FILE_BYTES).catch(unlessDamaged)) ?? 0
  // A backup in between may have found a loss among the files that the survey had passed.
  if (repository.losses > losses || turn.vault.state.damage?.message !== damage)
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
  // The review may have paused for a backup, whose findings are newer than those of the survey.
  const newer = turn.vault.state.damage?.message === surveyed ? undefined : turn.vault.state.damage
  await turn.note({
    checkedAtMs: member.clock.now(),
    // The next cooling reads all contents, and dates those with a cold rule that have no date.
    datedPolicies: [],
    damage: damageOf(report.findings, survey, false) ?? newer,
  })
}

async function checkPacks(turn: VaultTurn, isAll: boolean): Promise<void> {
  const { repository, report, options } = turn
  const packs = await repository.packNames()
  const chosen = new Set([
    ...repository.damaged,
    ...(isAll ? packs : await sampleOf(packs, SAMPLE_PACKS)),
  ])
  for (const name of chosen) {
    await turn.pass({ needsObjects: false })
    // A prune has deleted it meanwhile. The survey finds out if it was lost.
    if (!repository.isListed(name)) continue
    const bytes = await repository.readWhole(name, options)
    if (bytes && repository.index.pack(name)) repository.damaged.delete(name)
    else await repository.noteDamaged(name)
    turn.doneBytes += bytes?.length ?? 0
    report.checkedPacks++
  }
  report.packs = packs.length
}

/** @returns the number of files that were read without damage */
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
      await turn.pass()
    }
  }
  for (const fileId of await sampleOf(fileIds(), SAMPLE_FILES))
    if (await readBack(turn, fileId, { bytesMax })) restored++
  return restored
}

/**
 * Reads a state that was just uploaded as a restore does, from a new listing: all names, and some tables and files.
 *
 * @param options.readsFiles false to download only the names and the tables
 * @throws UNAVAILABLE if the store doesn't send it back, and its other errors
 */
export async function checkRestorable(
  turn: VaultTurn,
  snapshot: StateInScope,
  { readsFiles }: { readsFiles: boolean },
): Promise<void> {
  const { repository, options } = turn
  const { losses } = repository
  await turn.look()
  repository.checkAllSeen()
  try {
    for (const name of await sampleOf(await repository.packNames(), SAMPLE_FILES)) {
      const read = await repository.reader.table(name, options).catch(unlessDamaged)
      if (read === undefined || read.isSalvaged) await repository.noteDamaged(name)
    }
    const load = (name: string) =>
      repository.read(Buffer.from(name, 'hex'), { ...options, keeps: true })
    for await (const pages of treePages(snapshot.block.root, load)) {
      await repository.index.keepPages(pages)
      await turn.pass()
    }
    if (readsFiles) await restoreSample(turn, snapshot, FIRST_FILE_BYTES)
    if (repository.losses === losses) return
  } catch (error) {
    unlessDamaged(error)
  }
  throw notKept(turn.vault.settings.location, 'the backup')
}

/** Reservoir sampling. The store can't foresee the choice. */
async function sampleOf<T>(items: AsyncIterable<T> | Iterable<T>, count: number): Promise<T[]> {
  const sample: T[] = []
  let seen = 0
  for await (const item of items) {
    const at = seen++ < count ? sample.length : randomInt(seen)
    if (at < count) sample[at] = item
  }
  return sample
}

/** @param unreadable the names of snapshots */
export function findingsOf(
  turn: VaultTurn,
  survey: Survey,
  unreadable: readonly string[],
): string[] {
  const { lostFiles, brokenSnapshots, weakBlobs } = survey
  const paths = [...new Set([...lostFiles.values()].map(({ path }) => path))]
  // Once a backup has replaced its blobs, a damaged pack only waits for the next prune.
  const isTreated = turn.vault.state.damage?.isTreated !== false
  const known = isTreated ? turn.vault.state.damagedPacks : []
  const damaged = [...turn.repository.damaged].filter((name) => !known.includes(name))
  const lostCatalogs = foreignCatalogs(turn).unreadable.filter(
    (name) =>
      turn.vault.state.foreignCatalogs.includes(name) && !turn.repository.blindSpots.has(name),
  )
  return [
    rollbackOf(turn),
    damaged.length > 0 && `wrong bytes in ${some(damaged)}`,
    unreadable.length > 0 && `${some(unreadable)} can't be read`,
    lostCatalogs.length > 0 &&
      `the list of cold files from before a rebuild or rollback is missing or damaged (${some(lostCatalogs)})`,
    brokenSnapshots.size > 0 &&
      `names of files are missing in ${plural(brokenSnapshots.size, 'snapshot')}`,
    weakBlobs.size > 0 &&
      brokenSnapshots.size === 0 &&
      'a spare copy of the lists of files is missing',
    paths.length > 0 && `packs are missing or damaged for ${some(paths)}`,
  ].filter((each) => typeof each === 'string')
}

export function damageOf(
  findings: readonly string[],
  survey: Survey,
  isTreated: boolean,
): VaultState['damage'] {
  const { hasLosses } = survey
  return findings.length === 0 ? undefined : { message: findings.join('; '), isTreated, hasLosses }
}
