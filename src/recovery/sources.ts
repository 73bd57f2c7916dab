/** Opens the folders and the vault that a recovery was given, without modifying them. */
import { access, constants, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type AbortOptions, DpsError, isInVaultScope, toDpsError } from '../base/index.js'
import { type KeptScratch, withScratchFolder } from '../localfs/index.js'
import {
  areRelated,
  type Branch,
  KeptFiles,
  lineageOfNotes,
  memberTitle,
  policiesOf,
  ROOT_DIRECTORY,
  readSavedMetadata,
  type SavedMetadata,
  type SavedState,
  SealedView,
  savedMembership,
  summarizeNewer,
  type View,
} from '../metadata/index.js'
import { machineOfFolder, memberDirOf } from '../protected-disks/index.js'
import { peerOf } from '../raft/index.js'
import { HistoryKeys, parseBlock, parseNote } from '../signed-history/index.js'
import { DataDir, diskIdOf } from '../store/index.js'
import {
  type SnapshotChoice,
  UnlockedVault,
  type UnlockInit,
  type VaultSnapshot,
} from '../vault/index.js'
import type { SourceData } from './combined-reader.js'
import { HERE, type HistoryFacts, type SourceFacts, type UnreadableFacts } from './facts.js'
import { openSavedFolder } from './salvage.js'
import { type DamagedDrive, surveyUnreadable } from './unreadable-files.js'

/** The places that a recovery reads from. */
export interface Sources {
  /** Absolute paths of protected disks, data directories and other disks. */
  folders: readonly string[]
  vault?:
    | (Pick<UnlockInit, 'address' | 'login' | 'words' | 'onWait'> & {
        choice?: SnapshotChoice
        /** Keeps the vault's pack tables for the next inspection or step, by its location. */
        tables?: KeptScratch
      })
    | undefined
}

/** A history that is open for comparison. Its `facts.newerThan` is filled in. */
interface OpenHistory {
  location: string
  branch: Branch
  /** The branches in a vault that its newest snapshot is not on. */
  older?: readonly Branch[]
  facts: Pick<HistoryFacts, 'lineage' | 'newerThan'>
}

/** Returns what a folder holds, or undefined if it is none of these. */
export async function kindOfFolder(folder: string): Promise<SourceFacts['kind'] | undefined> {
  const names: string[] = await readdir(folder).catch(() => [])
  if (names.includes('member') && names.includes('machine')) return 'protected-disk'
  if (names.includes('raft') || names.includes('disk')) return 'data-directory'
  if (names.includes('chunks')) return 'disk'
  return names.includes('keys') && !names.includes('identity.key') ? 'vault' : undefined
}

/** The drive that the sources are compared with. */
export interface OwnDrive extends Omit<OpenHistory, 'location'> {
  /** The folders among the sources that the drive is using. */
  inUse: readonly string[]
  /** Returns the drive's own data. It is only called if there is another source. */
  data(sources: readonly SourceFacts[], open: FolderOpener): Promise<DamagedDrive>
}

/** Opens the data in a folder until the inspection ends. */
export type FolderOpener = (location: string) => Promise<SourceData>

/**
 * Describes the sources, compares their histories with each other and with this node's, and checks
 * which of the drive's unreadable files they can supply.
 *
 * @param own this node's drive, whose `newerThan` is filled in
 * @throws any error from reading the vault. An unreadable folder is described as such instead
 */
export function inspectSources(
  { folders, vault }: Sources,
  own: OwnDrive | undefined,
  options: AbortOptions = {},
): Promise<{ sources: SourceFacts[]; unreadable?: UnreadableFacts }> {
  return withVaultResources(vault, async (scratch, onClose, keptPath) => {
    const histories: OpenHistory[] = own === undefined ? [] : [{ ...own, location: HERE }]
    const sources: SourceFacts[] = []
    const data: SourceData[] = []
    for (const [at, location] of folders.entries()) {
      const { source, state } = await inspectFolder(location, join(scratch, `${at}`))
      sources.push(source)
      if (state === undefined) continue
      onClose(() => state.view.close())
      histories.push({ location, branch: state, facts: source.history! })
    }
    if (vault !== undefined) {
      const unlocked = await unlock({ ...vault, keptPath }, scratch, onClose, options)
      const snapshot = unlocked.choose(vault.choice ?? {})
      const { branches, history } = await branchesOf(unlocked, snapshot, options)
      const { location } = vault.address
      const downloadBytes = await downloadBytesOf(snapshot, branches[0]!.view, options)
      sources.push({
        location,
        kind: 'vault',
        history,
        downloadBytes,
        warnings: unlocked.warnings(),
      })
      histories.push({ location, branch: branches[0]!, older: branches.slice(1), facts: history })
      data.push({ location, stores: [], views: [], vault: unlocked })
    }
    await compare(histories, options)
    const others = folders.filter((each) => !own?.inUse.includes(each))
    if (own === undefined || others.length + data.length === 0) return { sources }
    const open = folderOpener(scratch, onClose)
    for (const location of others) data.push(await open(location))
    const drive = await own.data(sources, open)
    return { sources, unreadable: await surveyUnreadable(drive, data, sources, options) }
  })
}

/** Fills in `newerThan` for each history. */
async function compare(histories: readonly OpenHistory[], options: AbortOptions): Promise<void> {
  for (const { branch, older = [], facts, location } of histories) {
    for (const other of histories) {
      const isHere = other.location === HERE
      if (other.location === location) continue
      if (!isHere && !areRelated(facts.lineage, other.facts.lineage)) continue
      const newer = await summarizeNewer(branch, other.branch, options)
      for (const each of isHere ? older : []) {
        const { count, sizeBytes, examples } = await summarizeNewer(each, other.branch, options)
        newer.count += count
        newer.sizeBytes += sizeBytes
        if (newer.examples.length === 0) newer.examples = examples
      }
      facts.newerThan[other.location] = newer
    }
  }
}

/** Estimates what a rebuild downloads. Cold files, and the files of an overflow, stay in the vault. */
async function downloadBytesOf(snapshot: VaultSnapshot, view: View, options: AbortOptions) {
  const { isOverflow, block } = snapshot
  const policyOf = policiesOf(view)
  let sizeBytes = 0
  for await (const page of KeptFiles.current(view, ROOT_DIRECTORY, options)) {
    for (const file of page) {
      const { cold, keepLocal, announce } = policyOf(file.entry.policy ?? '')
      const staysCold = cold?.vault === snapshot.vault || (isOverflow && !keepLocal && !announce)
      if (!staysCold && isInVaultScope(snapshot, file.path)) sizeBytes += file.sizeBytes
    }
  }
  // The block counts identical files once.
  return Math.min(sizeBytes, block.bytes)
}

/** Opens the data in all sources, and closes it after `use`. */
export function withSourceData<T>(
  { folders, vault }: Sources,
  use: (sources: readonly SourceData[], described: readonly SourceFacts[]) => Promise<T>,
  options: AbortOptions,
): Promise<T> {
  return withVaultResources(vault, async (scratch, onClose, keptPath) => {
    const open = folderOpener(scratch, onClose)
    const { sources } = await inspectSources({ folders }, undefined, options)
    const data: SourceData[] = []
    for (const location of folders) data.push(await open(location))
    if (vault !== undefined) {
      const unlocked = await unlock({ ...vault, keptPath }, scratch, onClose, options)
      data.push({ location: vault.address.location, stores: [], views: [], vault: unlocked })
    }
    return await use(data, sources)
  })
}

function folderOpener(scratch: string, onClose: OnClose): FolderOpener {
  let count = 0
  return async (location) => {
    const { close, ...data } = await openSavedFolder(location, join(scratch, `data-${count++}`))
    onClose(close)
    return data
  }
}

/**
 * Opens the metadata of a stopped member. The caller must close the state.
 *
 * @param dataDir the member's data directory
 * @returns undefined if the member has never started
 * @throws FAILED_PRECONDITION if the directory is in use or has another format, DATA_LOSS if the
 *   metadata is unreadable
 */
export async function openSavedMember(
  dataDir: string,
  scratch: string,
): Promise<{ saved: SavedMetadata; state: SavedState } | undefined> {
  await DataDir.checkFormat(dataDir)
  const user = await DataDir.processUsing(dataDir)
  if (user !== undefined) throw new DpsError('FAILED_PRECONDITION', `process ${user} is using it`)
  const { raft, historyKeys } = DataDir.pathsOf(dataDir)
  const saved = await readSavedMetadata(raft, scratch)
  return saved && { saved, state: await saved.open(() => new HistoryKeys(historyKeys)) }
}

async function inspectFolder(
  location: string,
  scratch: string,
): Promise<{ source: SourceFacts; state?: SavedState }> {
  const kind = (await kindOfFolder(location)) ?? 'disk'
  const isReadOnly = await access(location, constants.W_OK).then(
    () => false,
    ({ code }) => code === 'EROFS',
  )
  const source: SourceFacts = { location, kind, isReadOnly }
  if (kind === 'disk') return { source: { ...source, diskId: await diskIdOf(location) } }
  try {
    const isProtected = kind === 'protected-disk'
    if (isProtected) source.machine = await machineOfFolder(location)
    const opened = await openSavedMember(isProtected ? memberDirOf(location) : location, scratch)
    if (opened === undefined) return { source: { ...source, failure: 'it has no list of files' } }
    const { saved, state } = opened
    const { lineage, known, voters, records } = await savedMembership(saved, state)
    const members = known.map(({ nodeId }) => {
      const peerId = peerOf(nodeId)
      const { machine = peerId, diskPath } = records.find((each) => each.peerId === peerId) ?? {}
      const title = memberTitle(records, peerId)
      return { peerId, nodeId, machine, diskPath, title, isVoter: voters.includes(nodeId) }
    })
    const changedAtMs = state.view.mark.timeMs
    const history = { lineage, last: saved.last, changedAtMs, newerThan: {} }
    return { source: { ...source, peerId: saved.peerId, history, members }, state }
  } catch (error) {
    return { source: { ...source, failure: toDpsError(error).message } }
  }
}

/** Yields the states in the folders, newest first, and then each branch in the vault. */
export async function* branchesIn(
  sources: readonly SourceData[],
  options: AbortOptions,
): AsyncGenerator<Branch> {
  const views = sources.flatMap(({ views }) => views)
  for (const view of views.sort((a, b) => b.appliedIndex - a.appliedIndex)) yield { view }
  for (const { vault } of sources)
    if (vault) yield* (await branchesOf(vault, vault.choose({}), options)).branches
}

type OnClose = (close: () => Promise<unknown>) => void

/** Like {@link withResources}, but also passes the folder for the vault's pack tables, if any. */
function withVaultResources<T>(
  vault: Sources['vault'],
  use: (scratch: string, onClose: OnClose, keptPath: string | undefined) => Promise<T>,
): Promise<T> {
  const run = (keptPath?: string) =>
    withResources((scratch, onClose) => use(scratch, onClose, keptPath))
  return vault?.tables ? vault.tables.use(vault.address.location, run) : run()
}

async function unlock(
  init: Omit<UnlockInit, 'indexPath'>,
  scratch: string,
  onClose: OnClose,
  options: AbortOptions,
): Promise<UnlockedVault> {
  const indexPath = join(scratch, 'vault')
  const vault = await UnlockedVault.open({ ...init, indexPath }, options)
  onClose(() => vault.close())
  // Nothing can be read before the packs are indexed, not even the older blocks of the history.
  await vault.repository.refresh(options)
  return vault
}

/**
 * Opens the last snapshot of each branch in a vault, starting with `newest`, which `history`
 * describes. A vault has several branches if its drive was rolled back.
 */
async function branchesOf(
  vault: UnlockedVault,
  newest: VaultSnapshot,
  options: AbortOptions,
): Promise<{ branches: Branch[]; history: HistoryFacts }> {
  const branches: Required<Branch>[] = []
  const earlier = vault.snapshots.filter(({ sequence }) => sequence <= newest.sequence)
  for (const snapshot of new Set([newest, ...earlier.reverse()])) {
    const { height, root } = snapshot.block
    const isAncestor = branches.some(({ notes }) => {
      const note = notes[height - 1]
      return note !== undefined && parseBlock(parseNote(note).text).root === root
    })
    if (isAncestor) continue
    const notes = await vault.repository.chainOf(snapshot, options)
    const view = new SealedView(await vault.pagesOf(snapshot, options), snapshot.block)
    branches.push({ view, notes })
  }
  const { term, index, timeMs: changedAtMs } = newest.block
  const lineage = lineageOfNotes(branches[0]!.notes)
  return { branches, history: { lineage, last: { term, index }, changedAtMs, newerThan: {} } }
}

/** Runs `use` with a scratch folder, and afterwards closes what it has registered. */
export function withResources<T>(use: (scratch: string, onClose: OnClose) => Promise<T>) {
  return withScratchFolder(async (scratch) => {
    const closers: (() => Promise<unknown>)[] = []
    try {
      return await use(scratch, (close) => closers.push(close))
    } finally {
      // Only the temporary copies in the scratch folder are open for writing.
      for (const close of closers.reverse()) await close().catch(() => {})
    }
  })
}
