/**
 * The `backup` task. It uploads whatever the vault is missing of the newest sealed state, and then
 * writes a snapshot.
 *
 * The snapshot is written after everything that it refers to is durable, and is recorded in the
 * replicated state only after it has been read back. A crash therefore leaves nothing but
 * unreferenced packs. No progress has to be saved either: the next backup, on any member, lists the
 * packs that were uploaded and skips their blobs.
 *
 * A normal backup is incremental. It compares the new tree with that of the last snapshot, and
 * examines only the files that changed. That is valid only if the last snapshot is known to be
 * intact, which the local index records as `verified`. Otherwise, for example on a new writer or
 * after the loss of a pack, the backup first surveys all snapshots and uploads again whatever is
 * missing and the cluster still has.
 *
 * Before it writes the snapshot, the backup confirms that the packs that it reused still exist, and
 * that this node is still the writer and this cluster still the owner. The first backup also does a
 * test restore. A file that the cluster can't read doesn't fail the backup. It is listed in the
 * snapshot as missing, and later backups try it again.
 */

import { batches, DpsError, delay } from '../../base/index.js'
import {
  cidOfBytes,
  digestHex,
  digestOfKey,
  formatCid,
  parseCid,
  sha256,
} from '../../content/index.js'
import {
  blockAt,
  CoveredFiles,
  type FileId,
  type History,
  isInS3,
  isUploadPath,
  lastHeight,
  noteAt,
  readFeatureLevel,
  retentionSettingsOf,
  type SignedBlock,
  type SnapshotMark,
  type VaultSettings,
  type View,
} from '../../metadata/index.js'
import { type PageSource, pagesOfTree } from '../../signed-history/index.js'
import { locationOf } from '../../store/index.js'
import { PART_BYTES } from '../format/envelope.js'
import { BLOCKS_PER_BLOB, type SnapshotFields, type VaultSnapshot } from '../format/snapshot.js'
import { unlessCorrupt, unlessUnreadable } from '../repository/pack-reader.js'
import type { Packer } from '../repository/packer.js'
import { treePages } from '../repository/repository.js'
import { hasUnreviewedBranch, isOfChain, reviewBranches } from './branches.js'
import { writeCatalog } from './catalog.js'
import { checkRestorable, corruptionOf, findingsOf } from './check.js'
import { reviewColdFiles } from './cold-faults.js'
import { copyFiles, readAllBack } from './copy-files.js'
import { renewLocks } from './locks.js'
import { NestedVaults } from './nested-vaults.js'
import { noteSnapshot } from './prune-gain.js'
import { addProblem, type TaskOptions } from './report.js'
import { reinstateIfNeeded } from './retired.js'
import { type LocalPages, Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

type States = Awaited<ReturnType<History['openStates']>>['store']

/**
 * Timeout for the metadata pages of the newest history block to become available on this member. A
 * quorum may have signed the block before this member has computed its pages.
 */
const STATE_WAIT_MS = 60_000
const STATE_POLL_MS = 50
const VERIFIED_AT_ONCE = 64
/**
 * Minimum size of a snapshot in the vault, in bytes: its own object plus the padding of three
 * packs.
 */
const SNAPSHOT_BYTES = 4 * PART_BYTES

/**
 * Backs up the newest sealed state to the vault. If the user requested the backup, it lists all
 * packs, and first seals a new state so that all changes up to now are included.
 */
export async function backup(
  turn: VaultTurn,
  { isAsked, verify = [], settingsIndex = 0 }: TaskOptions,
): Promise<void> {
  const { member, repository, options } = turn
  await turn.refresh({ isBrief: !isAsked })
  await renewLocks(turn)
  await noteDisk(turn)
  const { settings, state } = turn.vault
  // In a state from before the settings, an excluded folder may have had another path.
  const view = await turn.view()
  const isOlder = (blockAt(view, lastHeight(view))?.index ?? 0) < settingsIndex
  if (
    isAsked ||
    (isOlder && settings.excludedPaths?.length) ||
    !hasSettings(state.newest, settings)
  )
    await member.history.seal(options)
  const { store: states, done } = await member.history.openStates(options)
  try {
    const isVerified =
      state.newest !== undefined &&
      repository.index.note('verified') === state.newest.name &&
      state.damage?.isTreated !== false &&
      repository.names('snapshots').length === state.snapshots &&
      rollbackOf(turn) === undefined
    if (!isVerified && !repository.isAllListed) await turn.refresh()
    const local: LocalPages = (name) => states.intact(name)
    const found: Found = isVerified
      ? { base: state.newest, sequence: state.newest?.sequence ?? 0 }
      : await repair(turn, local)
    const losses = repository.losses
    await copyState(turn, states, found, isAsked)
    if (verify.length > 0) await verifyFiles(turn, verify)
    await reviewColdFiles(turn)
    if (repository.losses === losses)
      await repository.index.setNote('verified', turn.vault.state.newest!.name)
    // Scheduled backups don't retry a failed review, because it could fail every one of them. The
    // daily prune retries it.
    const isUnreviewed = !isVerified || hasUnreviewedBranch(turn, { retries: isAsked === true })
    // The user may have restored the files of a diverged branch, which clears the warning.
    if (isUnreviewed || (isAsked && turn.vault.state.branchWarning))
      await reviewBranches(turn, (own) => Survey.of(turn, own, local), found.snapshots)
  } finally {
    done()
  }
}

/**
 * Downloads files from the vault, bypassing the reader's cache, and adds the intact ones to the
 * report.
 */
async function verifyFiles(turn: VaultTurn, cids: readonly string[]): Promise<void> {
  const { settings } = turn.vault
  const intact: string[] = []
  turn.repository.reader.clearCache()
  for await (const some of batches(cids, VERIFIED_AT_ONCE)) {
    const files = some.map((cid) => ({ cid, fileId: parseCid(cid).bytes }))
    const failed = await readAllBack(turn, files)
    intact.push(...files.filter((file) => !failed.has(file)).map(({ cid }) => cid))
    await turn.yield()
  }
  const location = isInS3(settings)
    ? { machine: `bucket ${settings.location}`, drives: [] }
    : await locationOf([settings.location])
  turn.report.verified = { cids: intact, location }
}

/**
 * Checks whether a snapshot was taken with the vault's current included paths, excluded paths and
 * overflow setting. These settings determine which files a rebuild restores.
 */
export function hasSettings(mark: SnapshotMark | undefined, settings: VaultSettings): boolean {
  return (
    mark?.paths.join('\0') === settings.paths.join('\0') &&
    (mark.excludedPaths ?? []).join('\0') === (settings.excludedPaths ?? []).join('\0') &&
    !mark.isOverflow === !settings.isOverflow
  )
}

interface Found {
  /** The newest snapshot, if it is intact and can serve as the base of an incremental backup. */
  base: SnapshotMark | undefined
  /** The highest sequence number of any snapshot in the vault. */
  sequence: number
  /** The vault's snapshots, if they had to be read. */
  snapshots?: readonly VaultSnapshot[]
}

/**
 * Checks all snapshots against the packs, and re-uploads any missing data that the cluster still
 * has.
 */
async function repair(turn: VaultTurn, local: LocalPages): Promise<Found> {
  const { repository, report, options } = turn
  const { newest, damage, checkedAtMs } = turn.vault.state
  // A check that ran in the meantime may have found more corruption.
  const isTreated = () => turn.vault.state.checkedAtMs === checkedAtMs
  const { snapshots, unreadable } = await repository.snapshots(options)
  const sequence = Math.max(newest?.sequence ?? 0, snapshots.at(-1)?.sequence ?? 0)
  const before = await Survey.of(turn, snapshots, local)
  const findings = findingsOf(turn, before, unreadable)
  if (findings.length > 0 && (await reinstateIfNeeded(turn))) return repair(turn, local)
  report.findings.unshift(...findings)
  await reviewColdFiles(turn, before.lostFiles.values())
  const view = await turn.view()
  const last = snapshots.at(-1)
  if (newest !== undefined && sequence > newest.sequence && !isOfChain(view, last!)) {
    report.findings.push(
      `the cluster doesn't recognize the snapshot ${last!.id} and may have been rolled back. That snapshot is kept until you give it up`,
    )
  }
  const packer = await turn.packer()
  if (report.findings.length === 0) {
    if (damage !== undefined && isTreated())
      await turn.commit({ damage: { ...damage, isTreated: true, hasLosses: false } })
    const isKnown = sequence === newest?.sequence && snapshots.length === turn.vault.state.snapshots
    return { base: isKnown ? newest : undefined, sequence, snapshots }
  }
  await turn.commit({ damage: corruptionOf(report.findings, before, false) })
  await copyChain(turn, view, lastHeight(view), [])
  for (const digest of [...before.weakBlobs].map(digestOfKey)) {
    const bytes =
      local(digestHex(digest)) ??
      (await repository.read(digest, { ...options, keeps: true }).catch(unlessCorrupt))
    if (bytes !== undefined) await packer.add('tree', { digest, bytes })
  }
  await copyFiles(turn, before.lostFiles.values())
  await packer.flush()
  const after = await Survey.of(turn, snapshots, local)
  for (const { path } of after.lostFiles.values())
    addProblem(report, path, "it is missing from the vault, and the cluster can't upload it again")
  // Make a prune due, so that it removes the corrupt packs.
  await turn.commit({ damage: corruptionOf(report.findings, after, isTreated()), prunedAtMs: 0 })
  return { base: undefined, sequence, snapshots }
}

async function copyState(
  turn: VaultTurn,
  states: States,
  { base, sequence }: Found,
  isAsked: boolean,
): Promise<void> {
  const { repository } = turn
  const lossesOfBase = repository.losses
  const { name: vault, settings, state } = turn.vault
  const { paths, excludedPaths = [], lockMs, limitBytesPerSecond, isOverflow } = settings
  const excludes = excludedPaths.length > 0
  const scope = { paths: [...paths], ...(excludes && { excludedPaths: [...excludedPaths] }) }
  const view = await turn.view()
  const block = await newestState(turn, view, states)
  const pages: PageSource = { get: (name) => repository.index.pages.get(name) ?? states.get(name) }
  const before = base && (await readBase(turn, view, states, base, block))
  // Without a base, everything is compared with the vault from here on, so earlier losses don't
  // matter.
  const losses = before ? lossesOfBase : repository.losses
  const packer = await turn.packer()
  const files = new CoveredFiles(pages, block, scope)
  const change = before && (await changeSince(turn, pages, before, files))
  // The report needs the paths of the missing files, and only a walk through all files finds them.
  const isKnown = change && (before.missing.length === 0 || !(isAsked || change.removesMissing))
  const { doneBytes } = turn
  const nested = new NestedVaults(files.state, scope)
  nested.carryOver(state.nestedVaults ?? [], change?.base.state)
  const { missing, addedBytes } = await copyCovered(
    turn,
    view,
    files,
    isKnown ? change : undefined,
    nested,
  )
  const nestedVaults = nested.locations
  const newBytes = turn.doneBytes - doneBytes
  const pagesBytes = await copyPages(
    turn,
    states,
    block,
    before && pagesOfTree(pages, before.block.root),
  )
  const chain = await copyChain(turn, view, block.height, before?.chain ?? [])
  await packer.flush()
  await confirmReliedOn(turn, packer, losses)
  const isUnchanged =
    base?.height === block.height && hasSettings(base, settings) && base.missing === missing.length
  if (isUnchanged) return writeCatalog(turn, { state: { nestedVaults } })
  const rules = retentionSettingsOf(view)
  // After a take-over, the vault's first backup has already sampled the files. Another sample would
  // queue behind the downloads of a rebuild and delay the snapshot.
  const readsFiles = sequence === 0
  if (state.newest === undefined) await checkRestorable(turn, { block, ...scope }, { readsFiles })
  // This read also checks the fencing token. A replaced writer must not add a snapshot, because its
  // packs may have been pruned.
  const level = readFeatureLevel(await turn.view())
  await turn.checkOwner()
  const shared = { sequence: sequence + 1, ...scope, ...(isOverflow && { isOverflow }) }
  const snapshot = await packer.seal('snapshots', {
    ...shared,
    vault,
    ...chain,
    missing,
    rules,
    lockMs,
    limitBytesPerSecond,
    level,
  })
  const { name } = snapshot
  await packer.put(snapshot)
  await turn.repository.snapshot(name, turn.options)
  const newest = {
    ...shared,
    name,
    height: block.height,
    timeMs: block.timeMs,
    missing: missing.length,
  }
  // A file that was edited in place or moved counts as both removed and added.
  const removedBytes = (change?.removedBytes ?? 0) - (isKnown ? addedBytes - newBytes : 0)
  await noteSnapshot(turn, newest, Math.max(0, removedBytes) + 2 * pagesBytes + SNAPSHOT_BYTES)
  await writeCatalog(turn, {
    state: {
      newest,
      complete: missing.length === 0 ? newest : state.complete,
      snapshots: turn.repository.names('snapshots').length,
      nestedVaults,
    },
  })
}

/**
 * Records whether the vault shares a disk with the node's own data. Every backup checks this,
 * because disks can be added or remounted.
 */
async function noteDisk(turn: VaultTurn): Promise<void> {
  const { settings, state } = turn.vault
  const isOnOwnDisk = !isInS3(settings) && (await turn.member.isOnOwnDisk(settings.location))
  if (isOnOwnDisk !== (state.isOnOwnDisk === true)) await turn.commit({ isOnOwnDisk })
}

/**
 * Reads the last snapshot as the base for an incremental backup, and downloads any of its pages
 * that this member no longer has. Returns undefined if it can't be used.
 */
async function readBase(
  turn: VaultTurn,
  view: View,
  states: States,
  { name }: SnapshotMark,
  newest: SignedBlock,
): Promise<VaultSnapshot | undefined> {
  const { repository, options } = turn
  const load = async (page: string) =>
    states.intact(page) ?? repository.read(Buffer.from(page, 'hex'), { ...options, keeps: true })
  try {
    const snapshot = await repository.snapshot(name, options)
    const { block } = snapshot
    if (!isOfChain(view, snapshot) || block.height > newest.height) return undefined
    if (!hasState(states, block))
      for await (const pages of treePages(block.root, load, pagesOfTree(states, newest.root))) {
        await repository.index.keepPages(pages)
        await turn.yield()
      }
    return snapshot
  } catch (error) {
    return unlessUnreadable(error)
  }
}

interface Change {
  base: CoveredFiles
  /** The files that are missing from the last snapshot. */
  missing: FileId[]
  /** True if one of the missing files has since been deleted or moved from its path. */
  removesMissing: boolean
  /**
   * The total size, in bytes, of the files that have been deleted, replaced or moved since the last
   * snapshot.
   */
  removedBytes: number
}

async function changeSince(
  turn: VaultTurn,
  pages: PageSource,
  snapshot: VaultSnapshot,
  files: CoveredFiles,
): Promise<Change> {
  const { block, paths, missing } = snapshot
  const cids = new Set(missing.filter((each) => !paths.includes(each)))
  const change = {
    base: new CoveredFiles(pages, block, snapshot),
    missing: [...cids].map((cid) => parseCid(cid).bytes),
    removesMissing: false,
    removedBytes: 0,
  }
  for await (const { fileId, sizeBytes } of change.base.since(files, turn.options)) {
    await turn.yield()
    change.removedBytes += sizeBytes
    change.removesMissing ||= cids.size > 0 && cids.has(formatCid(cidOfBytes(fileId)))
  }
  return change
}

/**
 * Uploads the files that the snapshot covers and the vault doesn't have yet.
 *
 * @param change the changes since the last snapshot. Without it, all files are compared with the
 *   vault.
 * @returns `missing` as in {@link SnapshotFields}, and the total size of the files that were
 *   compared
 */
async function copyCovered(
  turn: VaultTurn,
  view: View,
  files: CoveredFiles,
  change: Change | undefined,
  nested: NestedVaults,
): Promise<{ missing: string[]; addedBytes: number }> {
  const { report, options } = turn
  let addedBytes = 0
  const isPurged = (fileId: FileId) => files.isPurgedSince(view, fileId)
  async function* wanted() {
    for await (const file of files.since(change?.base, options)) {
      addedBytes += file.sizeBytes
      nested.inspect(file)
      if (!isPurged(file.fileId)) yield file
    }
    for (const fileId of change?.missing ?? [])
      if (!isPurged(fileId)) yield { fileId, path: () => formatCid(cidOfBytes(fileId)) }
  }
  const missing = new Set(files.missingPaths)
  for (const path of missing)
    addProblem(
      report,
      path,
      `this folder no longer exists; choose the folders to back up again: dps-node vault set ${turn.vault.name} --no-path --path FOLDER`,
    )
  for (const [{ fileId, path }, reason] of await copyFiles(turn, wanted())) {
    // The parts of an upload are temporary, so they don't count as missing.
    if (isUploadPath(path())) continue
    missing.add(formatCid(cidOfBytes(fileId)))
    addProblem(report, path(), reason)
  }
  return { missing: [...missing], addedBytes }
}

/**
 * Confirms that the existing packs that this backup reused are still intact.
 *
 * @param losses the repository's loss counter at the start of the comparison. A later loss may
 *   affect a file that has not changed.
 * @throws UNAVAILABLE if the store may have lost a pack whose blobs the backup skipped
 */
async function confirmReliedOn(
  { repository, vault, options }: VaultTurn,
  packer: Packer,
  losses: number,
) {
  await repository.confirm(packer.reliedOn, options)
  repository.checkListed()
  const isSound = (name: string) => repository.index.pack(name) && repository.isReliable(name)
  if (repository.losses === losses && [...packer.reliedOn].every(isSound)) return
  throw new DpsError('UNAVAILABLE', `${vault.settings.location} has lost packs`, {
    hint: `the next backup will upload the affected files again: dps-node vault run ${vault.name}`,
  })
}

/**
 * Uploads the metadata pages of a state that the vault doesn't have yet.
 *
 * @returns the total size of those pages, in bytes
 */
async function copyPages(
  turn: VaultTurn,
  states: States,
  block: SignedBlock,
  isInBase: ReturnType<typeof pagesOfTree> | undefined,
): Promise<number> {
  const packer = await turn.packer()
  let newBytes = 0
  const load = async (name: string) => {
    const bytes = states.intact(name)
    if (bytes !== undefined) return bytes
    states.reportCorruption(name)
    throw new DpsError(
      'UNAVAILABLE',
      `the metadata of history block ${block.height} is damaged on this node`,
      {
        hint: 'see: dps-node history verify',
      },
    )
  }
  for await (const pages of treePages(block.root, load, isInBase)) {
    for (const { name, bytes } of pages) {
      const digest = Buffer.from(name, 'hex')
      if (packer.has('tree', digest)) continue
      await packer.add('tree', { digest, bytes })
      newBytes += bytes.length
    }
    await turn.yield()
  }
  return newBytes
}

/**
 * Uploads the history blocks up to `height`, grouped into blobs with a fixed number of blocks each.
 * Returns the remaining blocks, which are stored in the snapshot itself.
 *
 * @param known the digests of the blobs that an earlier snapshot of the same chain uses
 */
async function copyChain(
  turn: VaultTurn,
  view: View,
  height: number,
  known: readonly string[],
): Promise<Pick<SnapshotFields, 'chain' | 'blocks'>> {
  const packer = await turn.packer()
  const chain: string[] = []
  for (let first = 1; ; first += BLOCKS_PER_BLOB) {
    const name = known[chain.length]
    if (name !== undefined && turn.repository.has('tree', Buffer.from(name, 'hex'))) {
      chain.push(name)
      continue
    }
    const length = Math.min(BLOCKS_PER_BLOB, height - first + 1)
    const blocks = Array.from({ length }, (_, at) => noteAt(view, first + at)!)
    if (first + length > height) return { chain, blocks }
    const bytes = Buffer.from(JSON.stringify(blocks))
    const digest = sha256(bytes)
    if (!packer.has('tree', digest)) await packer.add('tree', { digest, bytes })
    chain.push(digestHex(digest))
    await new Promise((next) => setImmediate(next))
  }
}

/**
 * Waits until this member has the pages of the newest history block, and returns that block.
 *
 * @throws UNAVAILABLE if the pages don't arrive in time
 */
async function newestState(
  { options }: VaultTurn,
  view: View,
  states: States,
): Promise<SignedBlock> {
  for (let waitedMs = 0; waitedMs < STATE_WAIT_MS; waitedMs += STATE_POLL_MS) {
    const block = blockAt(view, lastHeight(view))
    if (block !== undefined && hasState(states, block)) return block
    await delay(STATE_POLL_MS, options)
  }
  throw new DpsError(
    'UNAVAILABLE',
    "this node doesn't have the latest version of the metadata yet",
    {
      hint: 'start a new backup: dps-node vault run',
    },
  )
}

function hasState({ versions }: States, block: Pick<SignedBlock, 'index' | 'root'>): boolean {
  return versions.some(({ index, root }) => index === block.index && root === block.root)
}
