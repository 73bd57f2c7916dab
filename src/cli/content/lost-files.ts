/**
 * The `repair ls` and `repair give-up` commands, which deal with files that are unreadable or have
 * no redundancy.
 */

import type { EndangeredFile } from '../../api-protocol/index.js'
import { shellWord, toDpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { entryAt } from '../api/paths.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { coldText } from '../vault/status.js'

/** Timeout for listing endangered files. Scanning a very large namespace takes minutes. */
const LIST_TIMEOUT_MS = 3_600_000
/**
 * Number of files to test-read concurrently. Reading an unreadable file takes a second or more to
 * fail.
 */
const READS_AT_ONCE = 32
/** Maximum number of unreadable files that `verify` lists. */
const NAMED_MAX = 20

/**
 * Runs `repair ls`: lists the files that are lost, unavailable or at risk. Exits with code 3 if any
 * file is unreadable.
 */
export const repairList: CliCommand = async (context, [path = '/']) => {
  const { files, unlisted } = await findFiles(context, String(path))
  showFiles(context, files)
  const isWhole = unlisted === 0 && !files.some(isUnreadable)
  if (context.json) return isWhole ? 0 : EXIT_PARTIAL
  if (files.length === 0 && isWhole) await explainEmptyList(context)
  const waiting = files.filter(({ state }) => state === 'unavailable')
  if (waiting.some(({ away }) => away.length > 0))
    context.note('hint: start or reconnect what these files are waiting for; see: dps-node status')
  if (files.some(({ vault }) => vault !== ''))
    context.note('hint: see what is wrong with the vault: dps-node vault status')
  if (waiting.some(({ away, vault }) => away.length === 0 && vault === ''))
    context.note(
      'hint: a disk is damaged or not mounted, or the rebuild has not restored all files yet; see what to do: dps-node status',
    )
  if (files.some(({ state }) => state === 'lost')) {
    context.note(
      `hint: upload the lost files again, or pass old disks and vaults to: dps-node recover FOLDER; or give up on them: dps-node repair give-up ${shellWord(String(path))}`,
    )
  }
  return isWhole ? 0 : EXIT_PARTIAL
}

/** Says that no file is listed, and why `status` may still report missing copies. */
async function explainEmptyList(context: CommandContext): Promise<void> {
  context.line('no files are lost or at risk')
  const { client } = await context.running()
  // Users with limited access may not ask about the whole drive.
  const health = await client.durability
    .repairStatus({}, { signal: context.signal })
    .catch(() => {})
  if (!health?.underReplicated) return
  const which =
    health.failuresTolerated > 0
      ? 'some files have fewer copies than they should, but each can survive another failure'
      : 'copies are missing for data that is not listed here, such as earlier versions'
  context.note(`note: ${which}; see: dps-node repair status`)
}

/**
 * Runs `repair give-up`: moves lost files to the trash, from where they can still be restored if
 * their data reappears.
 */
export const repairGiveUp: CliCommand = async (context, [path = '/'], options) => {
  const isChosen = ({ state, vault }: EndangeredFile) =>
    state === 'lost' || (options.unavailable === true && vault === '')
  const found = await findUnreadable(context, String(path), isChosen)
  let files = found.files.filter((file) => file.path !== '')
  const pins = found.files.filter((file) => file.path === '')
  if (found.waiting > 0) {
    context.note(
      `skipped ${count(found.waiting, 'file')} whose node, disk or vault may come back online; see: dps-node repair ls`,
    )
  }
  for (const { cid } of pins) context.note(`hint: remove the pin with: dps-node pin rm ${cid}`)
  let left = pins.length + found.unlisted + found.waiting
  if (files.length === 0) {
    if (!context.json && left === 0) context.line('all files are readable, so nothing was removed')
    return left === 0 ? 0 : EXIT_PARTIAL
  }
  if (options.force !== true) {
    await confirm(context, files)
    // Check again, because nodes may have come back online while we waited for confirmation.
    const again = await findUnreadable(context, String(path), isChosen)
    const still = new Set(again.files.map((file) => file.path))
    for (const { path } of files) {
      if (!still.has(path)) context.noteAsIs(`${shown(path)} was kept because it is readable again`)
    }
    files = files.filter((file) => still.has(file.path))
  }
  const { client } = await context.running()
  for (const { path, version } of files) {
    try {
      // Pass the version, so that a file that was re-uploaded in the meantime is not removed.
      const { keptUntilMs } = await client.namespace.removePath(
        { path, version },
        { signal: context.signal },
      )
      if (context.json) context.value({ event: 'removed', path })
      else context.line(`${keptUntilMs === 0 ? 'removed' : 'moved to the trash:'} ${shown(path)}`)
    } catch (error) {
      const { code, message } = toDpsError(error)
      if (context.signal.aborted || code === 'UNAVAILABLE' || code === 'PERMISSION_DENIED')
        throw error
      context.noteAsIs(`${shown(path)} was not removed: ${shown(message)}`)
      left++
    }
  }
  return left === 0 ? 0 : EXIT_PARTIAL
}

/**
 * Finds the files that are reported as unreadable, and confirms each by trying to read it, because
 * a cache may still have the data.
 *
 * @throws UNAVAILABLE without a quorum, because healthy files on other nodes look unavailable to a
 *   partitioned node
 */
async function findUnreadable(
  context: CommandContext,
  path: string,
  isChosen: (file: EndangeredFile) => boolean,
) {
  const { client } = await context.running()
  await entryAt(client, '/', { signal: context.signal })
  const { files, unlisted } = await findFiles(context, path)
  const all = files.filter(isUnreadable)
  const listed = all.filter(isChosen)
  const unreadable: EndangeredFile[] = []
  for (let at = 0; at < listed.length; at += READS_AT_ONCE) {
    const batch = listed.slice(at, at + READS_AT_ONCE)
    const reads = await Promise.all(batch.map((file) => file.path !== '' && canRead(context, file)))
    unreadable.push(...batch.filter((_, i) => !reads[i]))
  }
  return { files: unreadable, unlisted, waiting: all.length - listed.length }
}

/**
 * Checks whether a file is readable by reading all of it. Errors unrelated to the availability of
 * its data are rethrown.
 */
async function canRead(context: CommandContext, { path, cid }: EndangeredFile): Promise<boolean> {
  const { client } = await context.running()
  try {
    const options = { signal: context.signal }
    // An object in an S3 bucket can't be downloaded by path.
    const { body } = await (path.startsWith('s3://')
      ? client.download(cid, options)
      : client.downloadPath(path, options))
    for await (const _ of body);
    return true
  } catch (error) {
    context.signal.throwIfAborted()
    if (['UNAVAILABLE', 'DATA_LOSS', 'NOT_FOUND'].includes(toDpsError(error).code)) return false
    throw error
  }
}

async function confirm(context: CommandContext, files: EndangeredFile[]): Promise<void> {
  showFiles(context, files)
  const what = count(files.length, 'file')
  const waiting = files.filter(({ state }) => state === 'unavailable').length
  if (waiting > 0)
    context.note(
      `note: ${waiting} of them may not be lost: their nodes or disks are offline, need repair, or have not restored them yet`,
    )
  await confirmLoss(context, {
    warning: `this removes ${what}, in the same way as rm`,
    force: false,
    hint: 'continue with: --force',
  })
}

/** Reports any unreadable files in the cluster, and returns whether there are any. */
export async function reportUnreadable(context: CommandContext): Promise<boolean> {
  const { client, offline } = await context.node()
  const hasColdFaults = await reportColdFiles(context)
  // Without a running node, we know nothing about the other members.
  if (offline) return hasColdFaults
  const health = await client.durability
    .repairStatus({}, { signal: context.signal })
    .catch((error) => {
      if (toDpsError(error).code !== 'UNAVAILABLE') throw error
      context.note(
        "note: this node does not yet know whether all of the cluster's files are readable",
      )
      return undefined
    })
  if (health === undefined || health.failuresTolerated >= 0) return hasColdFaults
  const files = (await findFiles(context, '/')).files.filter(isUnreadable).slice(0, NAMED_MAX)
  const examples = files.map(({ path, cid }) => path || cid)
  if (context.json) context.value({ event: 'unreadable', summary: health.summary, examples })
  else {
    context.line(shown(health.summary))
    showFiles(context, files)
    context.note('hint: list them with: dps-node repair ls')
  }
  return true
}

/**
 * Prints a note for each vault with cold files, which `verify` does not check. Returns whether any
 * cold files are already known to be lost or unavailable.
 */
async function reportColdFiles(context: CommandContext): Promise<boolean> {
  const { client } = await context.node()
  // Unlike the list of vaults, the status is available without a quorum and on a stopped node.
  const { vaults } = await client.node.status({}, { signal: context.signal })
  for (const vault of vaults.filter(({ coldBytes }) => coldBytes > 0)) {
    context.note(
      `note: the vault ${vault.name} was not checked: ${coldText(vault)}; check it with: dps-node vault check ${vault.name}`,
    )
  }
  return vaults.some((vault) => vault.lostColdFiles + vault.unavailableColdFiles > 0)
}

function isUnreadable({ state }: EndangeredFile): boolean {
  return state !== 'at-risk'
}

const ORDER = ['lost', 'unavailable', 'at-risk']

/**
 * Returns the lost, unavailable and at-risk files under a path, most severe first. Also returns the
 * number of lost files that only another node can list.
 */
async function findFiles(context: CommandContext, path: string) {
  const { client } = await context.running()
  const files: EndangeredFile[] = []
  let unlisted = 0
  const options = { signal: context.signal, timeoutMs: LIST_TIMEOUT_MS }
  for await (const page of client.durability.listEndangeredFiles({ path }, options)) {
    files.push(...page.files)
    for (const { node, files } of page.unlisted) {
      unlisted += files
      context.note(
        `note: ${shown(node)} has lost ${count(files, 'more file')}; run this command there`,
      )
    }
  }
  files.sort(
    (a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state) || (a.path < b.path ? -1 : 1),
  )
  return { files, unlisted }
}

function showFiles(context: CommandContext, files: readonly EndangeredFile[]): void {
  if (context.json) {
    for (const { path, cid, sizeBytes, state, away, vault } of files)
      context.value({ path: path || null, cid, sizeBytes, state, away, ...(vault && { vault }) })
    return
  }
  const rows = files.map(({ path, cid, sizeBytes, state, awayNames, vault }) => [
    state,
    humanBytes(sizeBytes),
    path === '' ? `pin ${cid}` : shown(path),
    awayNames.length === 0
      ? vault && `cold, in the vault ${vault}`
      : `waiting for ${shown([...new Set(awayNames)].join(', '))}`,
  ])
  context.table(rows, 2)
}
