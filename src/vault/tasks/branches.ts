/**
 * Finds the files that exist only in a diverged branch of the history. A branch diverges when the
 * cluster is rolled back, or is rebuilt from an earlier snapshot.
 */
import { createHash, hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { plural, posixWord } from '../../base/index.js'
import {
  blockAt,
  contentOf,
  type FileId,
  type Getter,
  type VaultState,
} from '../../metadata/index.js'
import { blockHash, formatBlock } from '../../signed-history/index.js'
import type { Catalog } from '../format/catalog.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import type { OrphanedFiles } from '../plan/facts.js'
import { unlessCorrupt } from '../repository/pack-reader.js'
import { foreignCatalogs } from './catalog.js'
import { readHoldList } from './holds.js'
import { NAMED_MAX, summarizeNames } from './report.js'
import type { Survey } from './survey.js'
import type { VaultTurn } from './turn.js'

/** Maximum number of paths in a list of losses. */
const PATHS_MAX = 100
/**
 * Maximum length of a path in a warning. It limits the size of the vault's record in the replicated
 * state.
 */
const HINTED_CHARS_MAX = 500
/** The value of the `branches` note while a review has started but not finished. */
const BEGUN = 'begun'

export const HIDDEN_TEXT = 'possibly files whose names are in damaged file lists'

interface BranchFiles extends OrphanedFiles {
  /**
   * For each snapshot id, the longest common path of the orphaned files that are not in any later
   * snapshot.
   */
  readonly tops: ReadonlyMap<string, string>
}

interface Sources {
  /** Snapshots in which every file is checked for being orphaned. */
  ends: readonly VaultSnapshot[]
  /** Snapshots in which a file is checked only if a catalog also lists it as cold. */
  others?: readonly VaultSnapshot[]
  /** Snapshots whose files are not reported. */
  ignored?: readonly VaultSnapshot[]
  catalogs: readonly Catalog[]
}

/**
 * Checks whether a snapshot belongs to this cluster's history, rather than to a branch that it has
 * left through a rollback or a rebuild.
 */
export function isOfChain(view: Getter, { block }: VaultSnapshot): boolean {
  return blockAt(view, block.height)?.hash === blockHash(formatBlock(block))
}

/**
 * Finds the files in the given snapshots and catalogs that are in neither the drive nor any kept
 * snapshot. All lists of snapshots must be ordered oldest first.
 *
 * @param surveyKept returns a survey of the kept snapshots, to which this function adds marks. It
 *   is not called if there is nothing to search for.
 */
export async function findBranchFiles(
  turn: VaultTurn,
  { ends, others = [], ignored = [], catalogs }: Sources,
  surveyKept: () => Promise<Survey>,
): Promise<BranchFiles> {
  const found = {
    count: 0,
    paths: [] as string[],
    tops: new Map<string, string>(),
    nameless: 0,
    digest: '',
    hidesFiles: false,
  }
  const held = await heldContents(turn, catalogs)
  if (ends.length + held.size === 0) return found
  const survey = await surveyKept()
  const digest = createHash('sha256')
  const seen = turn.repository.index.scratch.table<true>()
  const searched = [...(held.size > 0 ? others : []), ...ends].reverse()
  for await (const { snapshot, fileId, path } of survey.unneededFiles(searched)) {
    if (!ends.includes(snapshot) && !held.has(hexOf(fileId))) continue
    digest.update(`${hexOf(fileId)} ${path}\0`)
    found.tops.set(snapshot.id, commonPath(found.tops.get(snapshot.id) ?? path, path))
    const key = hash('sha256', path)
    if (seen.get(key)) continue
    await seen.set(key, true)
    found.count++
    if (found.paths.push(path) > 2 * PATHS_MAX) found.paths.sort().splice(PATHS_MAX)
  }
  found.paths.sort().splice(PATHS_MAX)
  await seen.drop()
  if (held.size > 0) await survey.addSnapshots([...others, ...ignored, ...ends])
  for (const [hex, fileId] of held) {
    if (await survey.needsAllOf(fileId)) continue
    found.nameless++
    digest.update(hex)
  }
  return { ...found, digest: digest.digest('hex'), hidesFiles: survey.hidesFiles }
}

/**
 * Checks whether the vault has foreign snapshots or catalogs that {@link reviewBranches} has not
 * examined yet. It sends no request to the store.
 *
 * @param retries if false, an interrupted review is treated as done
 */
export function hasUnreviewedBranch(turn: VaultTurn, { retries = true } = {}): boolean {
  const reviewed = turn.repository.index.note('branches') ?? ''
  return reviewed === BEGUN ? retries : reviewed !== foreignWork(turn)
}

/**
 * Raises, updates or clears the warning about files that exist only in a diverged branch of the
 * history.
 *
 * @param surveyOwn returns a survey of the given snapshots, which are those in this cluster's
 *   history. More marks may be added to it.
 * @param known the vault's snapshots, if the task has already read them
 */
export async function reviewBranches(
  turn: VaultTurn,
  surveyOwn: (snapshots: readonly VaultSnapshot[]) => Promise<Survey>,
  known?: readonly VaultSnapshot[],
): Promise<void> {
  const { repository, options } = turn
  await repository.index.setNote('branches', BEGUN)
  const listed = new Set(repository.names('snapshots'))
  const snapshots = (known ?? (await repository.snapshots(options)).snapshots).filter(({ name }) =>
    listed.has(name),
  )
  const view = await turn.view()
  const kept = snapshots.filter((each) => isOfChain(view, each))
  const lost = snapshots.filter((each) => !kept.includes(each))
  // A file that is only in an earlier snapshot of a branch was deleted in that branch, so it
  // expires as usual.
  const last = await historyEnds(turn, lost)
  const ends = lost.filter((each) => last.includes(each))
  const ignored = lost.filter((each) => !last.includes(each))
  const catalogs = foreignCatalogs(turn).valid
  const files = await findBranchFiles(turn, { ends, ignored, catalogs }, () => surveyOwn(kept))
  const branchWarning = warningOf(turn.vault.name, files)
  if (!isDeepStrictEqual(branchWarning, turn.vault.state.branchWarning))
    await turn.commit({ branchWarning })
  await repository.index.setNote('branches', foreignWork(turn))
}

/** Formats a count of cold files that are not listed in any snapshot, for display to the user. */
export function namelessText(count: number): string {
  return `${plural(count, 'cold file or file part', 'cold files or file parts')} not listed in any snapshot`
}

function warningOf(
  vault: string,
  { count, paths, tops, nameless, hidesFiles }: BranchFiles,
): VaultState['branchWarning'] {
  if (count + nameless === 0 && !hidesFiles) return undefined
  const examples = paths.map((path) => path.slice(0, HINTED_CHARS_MAX))
  const what = [
    count > 0 && `${plural(count, 'file')} (${summarizeNames(examples, count)})`,
    nameless > 0 && namelessText(nameless),
    hidesFiles && HIDDEN_TEXT,
  ]
  const restores = [...tops].slice(0, NAMED_MAX).map(([id, top], at) => {
    const path = top.startsWith('/') && top.length <= HINTED_CHARS_MAX ? ` ${posixWord(top)}` : ''
    return `${at === 0 ? 'import the files with: dps-node recover LOCATION; or save them' : 'and'} with: dps-node vault restore LOCATION${path} --snapshot ${id} --to rescued-${id}`
  })
  if (nameless > 0)
    restores.push(
      'save the unnamed files with: dps-node vault restore LOCATION --unnamed --to rescued-unnamed',
    )
  const giveUp = `${restores.length > 0 ? 'after that, or ' : ''}to give them up, run: dps-node vault prune ${vault} --abandoned`
  return {
    message: `contains files that are not on the drive, from before the drive or the vault was rolled back or rebuilt: ${what.filter(Boolean).join(', and ')}`,
    hint: [...restores, giveUp].join('; '),
  }
}

/**
 * Returns a fingerprint of the vault's foreign snapshots and catalogs. It is empty if this cluster
 * wrote everything in the vault.
 */
function foreignWork(turn: VaultTurn): string {
  const unknown = turn.repository.names('snapshots').length - turn.vault.state.snapshots
  const holders = foreignCatalogs(turn).valid.filter(({ holds }) => holds.length > 0)
  return [...holders.map(({ name }) => name).sort(), ...(unknown === 0 ? [] : [unknown])].join()
}

/**
 * Returns the files and segments that are in the catalogs' hold lists but not in the drive, keyed
 * by their ids in hex.
 */
async function heldContents(
  turn: VaultTurn,
  catalogs: readonly Catalog[],
): Promise<Map<string, FileId>> {
  const view = await turn.view()
  const held = new Map<string, FileId>()
  for (const digest of catalogs.flatMap(({ holds }) => holds)) {
    for (const fileId of (await readHoldList(turn, digest)) ?? [])
      if (contentOf(view, fileId) === undefined) held.set(hexOf(fileId), fileId)
  }
  return held
}

function hexOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('hex')
}

/** Returns the longest common ancestor of two paths, or an empty string if that is the root. */
function commonPath(a: string, b: string): string {
  const [names, others] = [a.split('/'), b.split('/')]
  const end = names.findIndex((name, at) => name !== others[at])
  return end === -1 ? a : names.slice(0, end).join('/')
}

/**
 * Returns the last snapshot and the last complete snapshot of each branch of the history. Rebuilds
 * and rollbacks create branches. These snapshots may contain files that no other snapshot has, even
 * though nobody deleted them.
 */
export async function historyEnds(
  turn: VaultTurn,
  snapshots: readonly VaultSnapshot[],
): Promise<VaultSnapshot[]> {
  const { repository, options } = turn
  const view = await turn.view()
  /**
   * `notes` has the history blocks of a diverged branch. It is undefined for this cluster's own
   * branch.
   */
  const ends: { end: VaultSnapshot; notes: string[] | undefined }[] = []
  for (const snapshot of snapshots.toSorted((a, b) => a.block.height - b.block.height).reverse()) {
    const { block, missing } = snapshot
    const isOwn = isOfChain(view, snapshot)
    // The user may give up another branch, so its snapshots never supersede this cluster's own.
    const later = ends.filter(({ notes }) =>
      isOwn ? notes === undefined : notes?.[block.height - 1]?.startsWith(formatBlock(block)),
    )
    if (later.some(({ end }) => end.missing.length === 0 || missing.length > 0)) continue
    const read = () => repository.chainOf(snapshot, options).catch(unlessCorrupt)
    ends.push({ end: snapshot, notes: isOwn ? undefined : ((await read()) ?? []) })
  }
  return ends.map(({ end }) => end)
}
