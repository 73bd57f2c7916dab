/**
 * The `vault snapshots` and `vault restore` commands and the rebuild of a drive, which need only the
 * vault's location, credentials and recovery words.
 */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { RebuildFromVaultResponse } from '../../api-protocol/index.js'
import { DpsError, isWithin, shellWord } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { packageDir } from '../../config/index.js'
import { withScratchFolder } from '../../localfs/index.js'
import { plainPath } from '../../metadata/index.js'
import type { RunThreads, SnapshotChoice, UnlockedVault, VaultSnapshot } from '../../vault/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { clusterPath } from '../api/target.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { disableIncrementalMarking } from '../local/garbage.js'
import { requireParentFolder } from '../local/get-place.js'
import { withKeptFolder } from '../local/kept-folder.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, localTime, shown } from '../output/format.js'
import { accessOf, readRecoveryWords } from './access.js'
import { chosenVaults, exceptText } from './status.js'
import { runTask, waitNotices } from './tasks.js'

/**
 * Unlocks a vault, calls `use` with it and closes it again. Returns the exit code from `use`, or 3
 * if opening the vault produced warnings.
 *
 * @param options.to if set, a failed attempt keeps its pack index on disk for the next attempt to
 *   reuse
 */
async function withVault(
  context: CommandContext,
  place: unknown,
  options: Options,
  use: (vault: UnlockedVault) => Promise<number>,
): Promise<number> {
  // The other vault commands take the name of a vault, so users try that here too.
  if (/^[\w-]+$/.test(String(place)) && !existsSync(resolve(context.io.cwd, String(place)))) {
    throw new DpsError('UNAVAILABLE', `there is no folder '${place}' here`, {
      hint: "specify the vault's location instead of its name; to see it, run: dps-node vault status",
    })
  }
  const { login, ...address } = await accessOf(context, place, options)
  const words = await readRecoveryWords(context)
  const { UnlockedVault } = await import('../../vault/index.js')
  const run = async (indexPath: string, keptPath?: string) => {
    context.progress.waiting('reading the vault')
    const vault = await UnlockedVault.open(
      { address, login, words, indexPath, keptPath, onWait: waitNotices(context) },
      { signal: context.signal },
    )
    const warnings = vault.warnings()
    for (const warning of warnings) context.noteAsIs(`warning: ${warning}`)
    if (vault.repository.store.hidesVersions) {
      context.note(
        "warning: this access key isn't allowed to list object versions, so it can't see objects that an attacker may have deleted",
      )
    }
    const exitCode = await use(vault).finally(() => vault.close())
    return warnings.length > 0 ? EXIT_PARTIAL : exitCode
  }
  return withScratchFolder((scratch) =>
    options.to === undefined
      ? run(scratch)
      : withKeptFolder(`${address.endpoint} ${address.location}`, (kept) => run(scratch, kept)),
  )
}

/** Returns the snapshot that `--at` and `--snapshot` choose. */
export function choiceOf({ at, snapshot }: Options): SnapshotChoice {
  return { atMs: at as number | undefined, snapshotId: snapshot as string | undefined }
}

function snapshotJson(snapshot: VaultSnapshot) {
  const { id, block, storedAtMs, paths, excludedPaths = [], missing } = snapshot
  const [time, storedAt] = [block.timeMs, storedAtMs].map((ms) => new Date(ms).toISOString())
  return {
    id,
    time,
    storedAt,
    height: block.height,
    paths,
    excludedPaths,
    complete: missing.length === 0,
  }
}

/** Implements `vault snapshots`: lists the snapshots in a vault, without needing a node. */
export const vaultSnapshots: CliCommand = (context, [place], options) =>
  withVault(context, place, options, async ({ snapshots }) => {
    const rowOf = ({ id, block, storedAtMs, paths, excludedPaths, missing }: VaultSnapshot) => [
      id,
      localTime(block.timeMs),
      `stored ${localTime(storedAtMs)}`,
      missing.length === 0 ? 'complete' : 'incomplete',
      shown(paths.join(', ')) + exceptText({ excludedPaths }),
    ]
    if (context.json) for (const snapshot of snapshots) context.value(snapshotJson(snapshot))
    else context.table(snapshots.map(rowOf), 4)
    if (snapshots.length === 0) context.note('the vault has no snapshots yet')
    return 0
  })

/**
 * Implements `vault restore`: writes files from a vault snapshot to a local folder, without needing
 * a node. Exits with 3 if anything could not be restored.
 */
export const vaultRestore: CliCommand = async (context, [place, given = []], options) => {
  const out = resolve(context.io.cwd, String(options.to))
  const wanted = (given as string[]).map((path) => plainPath(clusterPath(path)))
  if (options.unnamed && wanted.length > 0) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      "--unnamed can't be combined with paths, because unnamed files have none",
    )
  }
  await requireParentFolder(out)
  await disableIncrementalMarking()
  if (options.unnamed)
    return withVault(context, place, options, (vault) => restoreUnnamed(context, vault, out))
  return withVault(context, place, options, async (vault) => {
    const snapshot = vault.choose(choiceOf(options))
    // Print the snapshot's date. We can't detect whether the store is hiding a newer snapshot, but
    // the user can.
    if (context.json) context.value({ event: 'snapshot', ...snapshotJson(snapshot) })
    else context.line(`restoring snapshot ${snapshot.id} from ${localTime(snapshot.block.timeMs)}`)
    if (wanted.length === 0 && !snapshot.paths.includes('/'))
      context.noteAsIs(`this snapshot contains only ${shown(snapshot.paths.join(', '))}`)
    if (snapshot.excludedPaths !== undefined)
      context.noteAsIs(`this snapshot excludes ${shown(snapshot.excludedPaths.join(', '))}`)
    const whole = vault.snapshots.findLast(
      ({ missing, sequence }) => missing.length === 0 && sequence <= snapshot.sequence,
    )
    if (snapshot.missing.length > 0 && whole !== undefined) {
      context.noteAsIs(
        `warning: this snapshot is incomplete. The last complete one is from ${localTime(whole.block.timeMs)}; to restore it, use --snapshot ${whole.id}`,
      )
    }
    const covered = coveredPaths(wanted.length > 0 ? wanted : ['/'], snapshot)
    const absent = covered.filter((path) => snapshot.missing.includes(path))
    for (const path of absent)
      context.noteAsIs(`warning: ${path} did not exist when the snapshot was taken`)
    const { snapshotFiles } = await import('../../recovery/index.js')
    const threads = await newThreads(context)
    const files = await snapshotFiles(vault, snapshot, { signal: context.signal, threads })
    const { SavedFilesWriter } = await import('../local/write-saved.js')
    const writer = new SavedFilesWriter(context, files, out)
    const present = covered.filter((path) => !absent.includes(path))
    await writer.write(present, { allowsAnyLink: true }).finally(() => threads.close())
    const { size: damagedPacks } = vault.repository.corruptPacks
    if (damagedPacks > 0)
      context.noteAsIs(
        `warning: found ${count(damagedPacks, 'damaged pack')} in the vault; the intact data was restored`,
      )
    return Math.max(writer.report(), absent.length > 0 ? EXIT_PARTIAL : 0)
  })
}

/**
 * Restores the cold files that are not in any snapshot, naming each by its CID. Returns the exit
 * code.
 */
async function restoreUnnamed(
  context: CommandContext,
  vault: UnlockedVault,
  out: string,
): Promise<number> {
  const { findUnnamedFiles, PART_SUFFIX } = await import('../../recovery/index.js')
  const { SavedFilesWriter } = await import('../local/write-saved.js')
  const threads = await newThreads(context)
  const { files, ...found } = await findUnnamedFiles(vault, { signal: context.signal, threads })
  if (context.json) context.value({ event: 'unnamed', ...found })
  else context.line('restoring the cold files that are not in any snapshot, named by their CIDs')
  const writer = new SavedFilesWriter(context, files, out)
  await writer.write(['/']).finally(() => threads.close())
  if (found.parts > 0) {
    context.noteAsIs(
      `${count(found.parts, 'file')} ending in ${PART_SUFFIX} may be incomplete: each is either a piece of a large file or unfinished upload, or a complete file that was edited in place or uploaded in parts. The vault doesn't record which, or the order of the pieces`,
    )
  }
  if (found.unreadable > 0)
    context.noteAsIs(
      `warning: ${count(found.unreadable, 'cold file')} can't be restored: the data was purged, or is in packs that are damaged or currently unreadable`,
    )
  if (found.hasUnreadableLists)
    context.noteAsIs(
      "warning: a list of cold files can't be read, so the vault may contain more files than were restored",
    )
  return Math.max(
    writer.report(),
    found.unreadable > 0 || found.hasUnreadableLists ? EXIT_PARTIAL : 0,
  )
}

async function newThreads(context: CommandContext): Promise<RunThreads> {
  const { RunThreads } = await import('../../vault/index.js')
  return new RunThreads(join(packageDir(), 'dist'), (reason) =>
    context.noteAsIs(`warning: ${reason}; continuing without worker threads`),
  )
}

/**
 * Returns the parts of the requested paths that the snapshot covers, omitting any path that is
 * inside another.
 *
 * @throws NOT_FOUND if a path is excluded from the snapshot or is outside its folders
 */
function coveredPaths(
  wanted: readonly string[],
  { paths, excludedPaths }: VaultSnapshot,
): string[] {
  const all = wanted.flatMap((path) => {
    const excluded = excludedPaths?.find((folder) => isWithin(path, folder))
    if (excluded !== undefined) {
      throw new DpsError(
        'NOT_FOUND',
        `the snapshot doesn't contain ${path}, because it excludes ${excluded}`,
        {
          hint: 'an earlier snapshot may contain it; list the snapshots with: dps-node vault snapshots LOCATION',
        },
      )
    }
    const parts = paths.some((top) => isWithin(path, top))
      ? [path]
      : paths.filter((top) => isWithin(top, path))
    if (parts.length > 0) return parts
    throw new DpsError(
      'NOT_FOUND',
      `the snapshot doesn't contain ${path}; it only covers ${paths.join(', ')}`,
    )
  })
  return [...new Set(all)].filter(
    (path) => !all.some((other) => other !== path && isWithin(path, other)),
  )
}

async function noteOmissions(context: CommandContext): Promise<void> {
  const { NOT_IN_A_VAULT } = await import('../../vault/index.js')
  context.note('the following are not stored in a vault, so they were not restored:')
  for (const omission of Object.values(NOT_IN_A_VAULT)) context.noteAsIs(`  - ${omission}`)
  context.note('give each user a new password with: dps-node user set NAME --new-password')
  context.note('connect each device again. Its files are kept, even those newer than the snapshot:')
  context.note('  1. on this machine: dps-node device invite --user NAME')
  context.note('     (for a device of your own, use --path / instead of --user)')
  // These commands run on another machine, so this machine's data directory must not be added to
  // them.
  context.noteAsIs('  2. on the device: dps-node device leave --force')
  context.noteAsIs('  3. with the new code: dps-node device join CODE')
  context.noteAsIs('  4. resume syncing: dps-node sync resume')
  context.noteAsIs(
    '  5. for each folder that asks for a decision, keep both sides: dps-node sync resume FOLDER --merge',
  )
}

/**
 * Rebuilds the drive on the running node, and waits for its files. Returns the exit code.
 *
 * @param options.asksForTakeover tells the user to take over the vault afterwards
 */
export async function rebuildFromVault(
  context: CommandContext,
  request: Parameters<ApiClient['vaults']['rebuildFromVault']>[0],
  { asksForTakeover }: { asksForTakeover: boolean },
): Promise<number> {
  const { client } = await context.running()
  context.progress.waiting('reading the vault')
  const onWait = waitNotices(context)
  let rebuilt: RebuildFromVaultResponse | undefined
  for await (const message of client.vaults.rebuildFromVault(request, { signal: context.signal })) {
    if (message.notice === undefined) rebuilt = message
    else onWait(message.notice)
  }
  if (rebuilt === undefined) throw incompleteStreamError()
  const { clusterId, vault, height, timeMs, files, folders, warnings, excludedPaths } = rebuilt
  if (context.json)
    context.value({
      event: 'rebuilt',
      clusterId,
      vault,
      height,
      time: new Date(timeMs).toISOString(),
      files,
      folders,
      excludedPaths,
    })
  else
    context.line(
      `rebuilt the cluster as of ${localTime(timeMs)}: ${count(files, 'file')} in ${count(folders, 'folder')}`,
    )
  for (const warning of warnings) context.noteAsIs(`warning: ${warning}`)
  const { isOverflow } = (await chosenVaults(context, vault))[0]!.summary!
  context.note(
    isOverflow
      ? 'the files are now readable. They remain in the vault, which is the overflow vault again; the node only downloads files that must be kept locally'
      : 'the files are now readable. The node is downloading them from the vault, and will continue even if you stop waiting',
  )
  for (const path of excludedPaths) {
    context.note(
      `the snapshot excludes ${shown(path)}, so its files are listed but their contents are missing. Upload them again, or remove them with: dps-node repair give-up ${shellWord(path)}`,
    )
  }
  await noteOmissions(context)
  if (asksForTakeover)
    context.note(
      `unless this is a rehearsal, resume backups with: dps-node vault take-over ${vault}`,
    )
  if (asksForTakeover && isOverflow)
    context.note(
      'until then, no files are moved to the vault, so writes will fail once the disks are full',
    )
  const { problemCount } = await runTask(context, vault, 'recall')
  if (context.json) context.value({ event: 'summary', missing: problemCount })
  else
    context.line(
      problemCount === 0
        ? `restored all files${exceptText(rebuilt)}; cold files remain in the vault`
        : `${count(problemCount, 'file')} could not be restored`,
    )
  return problemCount + warnings.length > 0 ? EXIT_PARTIAL : 0
}
