/**
 * Finds the files that only a lost branch of the history has. Such a branch is a past that this cluster has left,
 * because it was set back, or rebuilt from an earlier snapshot.
 */
import { createHash, hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { plural, posixWord } from '../../base/index.js'
import { blockHash, formatBlock } from '../../chain/index.js'
import {
  blockAt,
  contentOf,
  type FileId,
  type Getter,
  type VaultState,
} from '../../metadata/index.js'
import type { Catalog } from '../format/catalog.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import type { OrphanedFiles } from '../plan/facts.js'
import { unlessDamaged } from '../repository/pack-reader.js'
import { foreignCatalogs } from './catalog.js'
import { readHoldList } from './holds.js'
import { NAMED_MAX, some } from './report.js'
import type { Survey } from './survey.js'
import type { VaultTurn } from './turn.js'

/** Paths in a list of losses. */
const PATHS_MAX = 100
/** Limits the record of the vault. */
const HINTED_CHARS_MAX = 500
/** The note of a review that has not ended. */
const BEGUN = 'begun'

export const HIDDEN_TEXT = 'perhaps files whose names are in damaged lists'

interface BranchFiles extends OrphanedFiles {
  /** By the id of a snapshot: the deepest path that contains those of its files which no later one has. */
  readonly tops: ReadonlyMap<string, string>
}

interface Sources {
  /** All files of these snapshots count. */
  ends: readonly VaultSnapshot[]
  /** The files of these count only if a catalog holds them. */
  others?: readonly VaultSnapshot[]
  /** The files of these don't count. */
  ignored?: readonly VaultSnapshot[]
  catalogs: readonly Catalog[]
}

/** Whether a snapshot belongs to this cluster's history, and not to a branch that it has left through a rollback or a rebuild. */
export function isOfChain(view: Getter, { block }: VaultSnapshot): boolean {
  return blockAt(view, block.height)?.hash === blockHash(formatBlock(block))
}

/**
 * Finds the files of some snapshots and catalogs that neither the drive nor a kept snapshot has. All lists of snapshots
 * have the oldest first.
 *
 * @param surveyKept returns a survey of the kept snapshots, to which this adds marks. It is not called if there is nothing to look for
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
 * Whether the vault has snapshots or catalogs of others that {@link reviewBranches} has not seen. It sends no request.
 *
 * @param retries false if a review that was interrupted doesn't count
 */
export function hasUnreviewedBranch(turn: VaultTurn, { retries = true } = {}): boolean {
  const reviewed = turn.repository.index.note('branches') ?? ''
  return reviewed === BEGUN ? retries : reviewed !== foreignWork(turn)
}

/**
 * Begins, renews or ends the warning about files that only a lost branch has.
 *
 * @param surveyOwn returns a survey of these snapshots, which are those of this cluster's history. It may get more marks
 * @param known the snapshots, if the task has read them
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
  // A file that only an earlier snapshot of a branch has was removed there, and expires as usual.
  const last = await historyEnds(turn, lost)
  const ends = lost.filter((each) => last.includes(each))
  const ignored = lost.filter((each) => !last.includes(each))
  const catalogs = foreignCatalogs(turn).valid
  const files = await findBranchFiles(turn, { ends, ignored, catalogs }, () => surveyOwn(kept))
  const branchWarning = warningOf(turn.vault.name, files)
  if (!isDeepStrictEqual(branchWarning, turn.vault.state.branchWarning))
    await turn.note({ branchWarning })
  await repository.index.setNote('branches', foreignWork(turn))
}

export function namelessText(count: number): string {
  return `${plural(count, 'cold file or part of one', 'cold files or parts of them')} that no snapshot names`
}

function warningOf(
  vault: string,
  { count, paths, tops, nameless, hidesFiles }: BranchFiles,
): VaultState['branchWarning'] {
  if (count + nameless === 0 && !hidesFiles) return undefined
  const examples = paths.map((path) => path.slice(0, HINTED_CHARS_MAX))
  const what = [
    count > 0 && `${plural(count, 'file')} (${some(examples, count)})`,
    nameless > 0 && namelessText(nameless),
    hidesFiles && HIDDEN_TEXT,
  ]
  const restores = [...tops].slice(0, NAMED_MAX).map(([id, top], at) => {
    const path = top.startsWith('/') && top.length <= HINTED_CHARS_MAX ? ` ${posixWord(top)}` : ''
    return `${at === 0 ? 'save the files' : 'and'} with: dps-node vault restore LOCATION${path} --snapshot ${id} --to rescued-${id}`
  })
  if (nameless > 0)
    restores.push(
      'save the unnamed files with: dps-node vault restore LOCATION --unnamed --to rescued-unnamed',
    )
  const giveUp = `${restores.length > 0 ? 'after that, or ' : ''}to give them up, run: dps-node vault prune ${vault} --abandoned`
  return {
    message: `keeps files that the drive lacks, from before the drive or the vault was set back or rebuilt: ${what.filter(Boolean).join(', and ')}`,
    hint: [...restores, giveUp].join('; '),
  }
}

/** Empty if the vault has only the work of this cluster. */
function foreignWork(turn: VaultTurn): string {
  const unknown = turn.repository.names('snapshots').length - turn.vault.state.snapshots
  const holders = foreignCatalogs(turn).valid.filter(({ holds }) => holds.length > 0)
  return [...holders.map(({ name }) => name).sort(), ...(unknown === 0 ? [] : [unknown])].join()
}

/** The contents that the catalogs hold and the drive lacks, by their ids in hexadecimal digits. */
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

/** Empty for the root. */
function commonPath(a: string, b: string): string {
  const [names, others] = [a.split('/'), b.split('/')]
  const end = names.findIndex((name, at) => name !== others[at])
  return end === -1 ? a : names.slice(0, end).join('/')
}

/**
 * The last snapshot, and the last complete one, of each branch of the history. Rebuilds and set-backs make branches.
 * These snapshots may have files that no other one has, although nobody has removed them.
 */
export async function historyEnds(
  turn: VaultTurn,
  snapshots: readonly VaultSnapshot[],
): Promise<VaultSnapshot[]> {
  const { repository, options } = turn
  const view = await turn.view()
  /** `notes` are the blocks of another branch. They are undefined for this cluster's own. */
  const ends: { end: VaultSnapshot; notes: string[] | undefined }[] = []
  for (const snapshot of snapshots.toSorted((a, b) => a.block.height - b.block.height).reverse()) {
    const { block, missing } = snapshot
    const isOwn = isOfChain(view, snapshot)
    // Another branch may be given up, so it replaces no snapshot of this cluster's own.
    const later = ends.filter(({ notes }) =>
      isOwn ? notes === undefined : notes?.[block.height - 1]?.startsWith(formatBlock(block)),
    )
    if (later.some(({ end }) => end.missing.length === 0 || missing.length > 0)) continue
    const read = () => repository.chainOf(snapshot, options).catch(unlessDamaged)
    ends.push({ end: snapshot, notes: isOwn ? undefined : ((await read()) ?? []) })
  }
  return ends.map(({ end }) => end)
}
