/** Opens the folders and the vault that a recovery was given, without modifying them. */
import { access, constants, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import { withScratchFolder } from '../localfs/index.js'
import {
  areRelated,
  type Branch,
  lineageOfNotes,
  memberTitle,
  readSavedMetadata,
  type SavedMetadata,
  type SavedState,
  SealedView,
  savedMembership,
  summarizeNewer,
} from '../metadata/index.js'
import { machineOfFolder, memberDirOf } from '../protected-disks/index.js'
import { peerOf } from '../raft/index.js'
import { HistoryKeys, parseBlock, parseNote } from '../signed-history/index.js'
import { DataDir, diskIdOf } from '../store/index.js'
import { UnlockedVault, type UnlockInit } from '../vault/index.js'
import { HERE, type HistoryFacts, type SourceFacts } from './facts.js'
import type { ReadableBranch } from './import-newer.js'
import { Salvage } from './salvage.js'
import { vaultBlocks } from './snapshot-files.js'

/** The places that a recovery reads from. */
export interface Sources {
  /** Absolute paths of protected disks, data directories and other disks. */
  folders: readonly string[]
  vault?: Pick<UnlockInit, 'address' | 'login' | 'words'> | undefined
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

/**
 * Describes the sources, and compares their histories with each other and with this node's.
 *
 * @param own this node's history, whose `newerThan` is filled in
 * @throws any error from opening the vault. An unreadable folder is described as such instead
 */
export function inspectSources(
  { folders, vault }: Sources,
  own: Omit<OpenHistory, 'location'> | undefined,
  options: AbortOptions = {},
): Promise<SourceFacts[]> {
  return withResources(async (scratch, onClose) => {
    const histories: OpenHistory[] = own === undefined ? [] : [{ ...own, location: HERE }]
    const sources: SourceFacts[] = []
    for (const [at, location] of folders.entries()) {
      const { source, state } = await inspectFolder(location, join(scratch, `${at}`))
      sources.push(source)
      if (state === undefined) continue
      onClose(() => state.view.close())
      histories.push({ location, branch: state, facts: source.history! })
    }
    if (vault !== undefined) {
      const { branches, history } = await openVault(vault, scratch, onClose, options)
      const { location } = vault.address
      sources.push({ location, kind: 'vault', history })
      histories.push({ location, branch: branches[0]!, older: branches.slice(1), facts: history })
    }
    for (const { branch, older = [], facts, location } of histories) {
      for (const other of histories) {
        const isHere = other.location === HERE
        if (other.location === location) continue
        if (!isHere && !areRelated(facts.lineage, other.facts.lineage)) continue
        const how = { ...options, includesLost: isHere }
        const newer = await summarizeNewer(branch, other.branch, how)
        for (const each of isHere ? older : []) {
          const { count, sizeBytes, examples } = await summarizeNewer(each, other.branch, how)
          newer.count += count
          newer.sizeBytes += sizeBytes
          if (newer.examples.length === 0) newer.examples = examples
        }
        facts.newerThan[other.location] = newer
      }
    }
    return sources
  })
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
  const source: SourceFacts = { location, kind }
  if (kind === 'disk') return { source: { ...source, diskId: await diskIdOf(location) } }
  try {
    const isProtected = kind === 'protected-disk'
    if (isProtected) {
      source.machine = await machineOfFolder(location)
      source.isReadOnly = await access(location, constants.W_OK).then(
        () => false,
        ({ code }) => code === 'EROFS',
      )
    }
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

/** Calls `use` with each state in the folders, and then with each branch in the vault. */
export function eachBranchOf(
  { folders, vault }: Sources,
  use: (branch: ReadableBranch) => Promise<unknown>,
  options: AbortOptions,
): Promise<void> {
  return withResources(async (scratch, onClose) => {
    if (folders.length > 0) {
      const salvage = await Salvage.open({ directories: folders, scratch })
      onClose(() => salvage.close())
      for await (const branch of salvage.branches()) await use(branch)
    }
    if (vault === undefined) return
    for (const branch of (await openVault(vault, scratch, onClose, options)).branches)
      await use(branch)
  })
}

type OnClose = (close: () => Promise<unknown>) => void

/**
 * Opens the last snapshot of each branch in a vault, newest first. It has several if its drive was
 * rolled back. `history` describes the first.
 */
async function openVault(
  access: NonNullable<Sources['vault']>,
  scratch: string,
  onClose: OnClose,
  options: AbortOptions,
): Promise<{ branches: ReadableBranch[]; history: HistoryFacts }> {
  const vault = await UnlockedVault.open({ ...access, indexPath: join(scratch, 'vault') }, options)
  onClose(() => vault.close())
  const newest = vault.choose({})
  const branches: (ReadableBranch & { notes: readonly string[] })[] = []
  for (const snapshot of new Set([newest, ...[...vault.snapshots].reverse()])) {
    const { height, root } = snapshot.block
    const isAncestor = branches.some(({ notes }) => {
      const note = notes[height - 1]
      return note !== undefined && parseBlock(parseNote(note).text).root === root
    })
    if (isAncestor) continue
    const notes = await vault.repository.chainOf(snapshot, options)
    const view = new SealedView(await vault.pagesOf(snapshot, options), snapshot.block)
    branches.push({
      view,
      notes,
      open: vaultBlocks(vault, new Set(snapshot.missing), options).open,
    })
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
