/** The `vault ls` and `vault status` commands. */

import type { VaultDetails, VaultProgress, VaultSummary } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, grouped, humanBytes, humanTime, localTime, shown } from '../output/format.js'

const ADD_ONE = 'add one with: dps-node vault add NAME s3://BUCKET/PREFIX'

const DOING: Record<string, string> = {
  backup: 'backing up',
  check: 'checking',
  prune: 'pruning',
  lock: 'renewing locks',
  cool: 'moving files to cold storage and verifying them',
  recall: 'downloading files',
}

async function allVaults(context: CommandContext): Promise<VaultDetails[]> {
  const { client } = await context.node()
  return (await client.vaults.listVaults({}, { signal: context.signal })).vaults
}

/**
 * Returns the vault with the given name, or all vaults if no name is given.
 *
 * @throws NOT_FOUND if there is no matching vault
 */
export async function chosenVaults(
  context: CommandContext,
  name: unknown,
): Promise<VaultDetails[]> {
  const all = await allVaults(context)
  const chosen = all.filter(({ summary }) => name === undefined || summary?.name === name)
  if (chosen.length > 0) return chosen
  throw new DpsError(
    'NOT_FOUND',
    name === undefined ? 'no vaults are set up' : `there is no vault '${name}'`,
    {
      hint: all.length === 0 ? ADD_ONE : 'list the vaults with: dps-node vault ls',
    },
  )
}

/** Implements `vault ls`: lists each vault with its location, size and latest complete backup. */
export const vaultList: CliCommand = async (context) => {
  const vaults = await allVaults(context)
  const rowOf = ({ summary, location, alerts }: VaultDetails) => [
    summary!.name,
    shown(location),
    humanBytes(summary!.storedBytes),
    copyText(summary!),
    alerts.length > 0 ? count(alerts.length, 'problem') : '',
  ]
  if (context.json) for (const vault of vaults) context.value(detailsJson(vault))
  else context.table(vaults.map(rowOf), 1)
  if (vaults.length === 0) context.note(`no vaults are set up; ${ADD_ONE}`)
}

/**
 * Implements `vault status`: prints the details of one vault or all vaults. Exits with 3 if any of
 * them has a problem.
 */
export const vaultStatus: CliCommand = async (context, [name]) => {
  const vaults = await (name === undefined ? allVaults(context) : chosenVaults(context, name))
  if (vaults.length === 0) context.note(`no vaults are set up; ${ADD_ONE}`)
  for (const vault of vaults) {
    if (context.json) context.value(detailsJson(vault))
    else {
      if (vault !== vaults[0]) context.line('')
      screen(context, vault)
    }
  }
  return vaults.some(({ alerts }) => alerts.length > 0) ? EXIT_PARTIAL : 0
}

function screen(context: CommandContext, vault: VaultDetails): void {
  const { location, endpoint, paths, limitBytesPerSecond, lockMs, lockedUntilMs, activity } = vault
  const { name, completeAtMs, isCurrent, checkedAtMs, storedBytes, coldBytes, traffic } =
    vault.summary!
  const row = (label: string, text: string) => context.line(`${label.padEnd(15)}${shown(text)}`)
  const moment = (timeMs: number) => `${localTime(timeMs)} (${ago(timeMs)})`
  row('Vault', name)
  row('Location', endpoint === '' ? location : `${location} at ${endpoint}`)
  row('Folders', paths.join(', '))
  if (vault.excludedPaths.length > 0) row('Excluded', vault.excludedPaths.join(', '))
  row(
    'Last backup',
    completeAtMs === 0
      ? 'no complete backup yet'
      : `${moment(completeAtMs)}${exceptText(vault.summary!)}${isCurrent ? '' : ', with newer changes pending'}`,
  )
  const untested = context.hint(`not yet; to test it, run: dps-node vault check ${name}`)
  row('Restore tested', checkedAtMs === 0 ? untested : moment(checkedAtMs))
  row('Size', `${humanBytes(storedBytes)}, ${count(vault.snapshots, 'snapshot')}`)
  if (vault.summary!.isOverflow) row('Overflow', overflowText(vault.summary!))
  if (coldBytes > 0) row('Cold', coldText(vault.summary!))
  if (traffic) {
    const { writeRequests, uploadedBytes, readRequests, downloadedBytes } = traffic
    const way = (bytes: number, where: string, requests: number) =>
      `${humanBytes(bytes)} ${where} in ${count(requests, 'request')}`
    row(
      'This month',
      `${way(uploadedBytes, 'up', writeRequests)}, ${way(downloadedBytes, 'down', readRequests)}`,
    )
  }
  if (limitBytesPerSecond > 0) row('Limit', `${humanBytes(limitBytesPerSecond)}/s`)
  if (lockMs > 0)
    row(
      'Object Lock',
      `${humanTime(lockMs)}, ${lockedUntilMs > 0 ? `at least until ${localTime(lockedUntilMs)}` : 'not renewed yet'}`,
    )
  row(
    'Writer',
    activity === undefined ? vault.writer : `${vault.writer}, ${activityText(activity)}`,
  )
  if (vault.shortcoming) row('Note', vault.shortcoming)
  if (activity?.notice) row('Problem', activity.notice)
  for (const { message, hint } of vault.alerts)
    row('Problem', [message, context.hint(hint)].filter(Boolean).join('; '))
}

/** Describes the progress of a running vault task, for example `backing up: 1.5 GiB so far`. */
export function activityText({ task, doneBytes, notice }: VaultProgress): string {
  return `${DOING[task] ?? task}: ${humanBytes(doneBytes)} so far${notice && '; waiting for the storage service'}`
}

/** Returns the one-line summary of a vault that the `status` command shows. */
export function summaryText(summary: VaultSummary): string {
  const { name, checkedAtMs, coldBytes } = summary
  const tried = checkedAtMs === 0 ? 'restore not tested yet' : `restore tested ${ago(checkedAtMs)}`
  return `${name}: ${copyText(summary)}, ${tried}${coldBytes > 0 ? `; ${coldText(summary)}` : ''}`
}

function copyText(summary: VaultSummary): string {
  const { completeAtMs } = summary
  if (completeAtMs === 0) return 'no complete backup yet'
  return `last complete backup ${ago(completeAtMs)}${exceptText(summary)}`
}

/**
 * Returns a suffix that lists a backup's excluded folders, such as " except for /anna". Returns an
 * empty string if nothing is excluded.
 */
export function exceptText({ excludedPaths = [] }: { excludedPaths?: string[] | undefined }) {
  return excludedPaths.length > 0 ? ` except for ${shown(excludedPaths.join(', '))}` : ''
}

/** Describes whether files can currently move to the overflow vault when the disks fill up. */
export function overflowText({ name, takesOverflow }: VaultSummary): string {
  return takesOverflow
    ? `files move to ${name} when the disks fill up; its capacity is unknown`
    : `files can't move to ${name} right now, so only the free space on the disks is available`
}

/**
 * Describes the cold files in a vault: their number and size, whether another vault backs them up,
 * and how many are lost or unavailable.
 */
export function coldText(summary: VaultSummary): string {
  const { coldFiles, coldBytes, coldBackup, lostColdFiles, unavailableColdFiles } = summary
  const parts = summary.coldSegments > 0 ? ' and parts of others' : ''
  const what = coldFiles > 0 ? `${count(coldFiles, 'file')}${parts}` : 'parts of large files'
  const facts = [
    `${what} (${humanBytes(coldBytes)}) stored only in this vault`,
    coldBackup === '' ? 'with no backup' : `apart from any backup in ${coldBackup}`,
    lostColdFiles > 0 && `${grouped(lostColdFiles)} lost`,
    unavailableColdFiles > 0 && `${grouped(unavailableColdFiles)} unavailable`,
  ]
  return facts.filter(Boolean).join(', ')
}

function ago(timeMs: number): string {
  return `${humanTime(Math.max(0, Date.now() - timeMs))} ago`
}

/** Formats a timestamp in milliseconds as ISO 8601. Returns null for 0, which means "never". */
export function isoOrNull(timeMs: number): string | null {
  return timeMs === 0 ? null : new Date(timeMs).toISOString()
}

/** Converts a vault's summary to its `--json` form. */
export function summaryJson({
  name,
  completeAtMs,
  isCurrent,
  checkedAtMs,
  storedBytes,
  coldFiles,
  coldSegments,
  coldBytes,
  lostColdFiles,
  unavailableColdFiles,
  isOverflow,
  takesOverflow,
  coldBackup,
  excludedPaths,
  traffic,
}: VaultSummary) {
  return {
    name,
    completeAt: isoOrNull(completeAtMs),
    current: isCurrent,
    checkedAt: isoOrNull(checkedAtMs),
    storedBytes,
    coldFiles,
    coldSegments,
    coldBytes,
    lostColdFiles,
    unavailableColdFiles,
    coldBackup: coldBackup || null,
    excludedPaths,
    overflow: isOverflow,
    takesOverflow,
    thisMonth: traffic
      ? {
          writeRequests: traffic.writeRequests,
          uploadedBytes: traffic.uploadedBytes,
          readRequests: traffic.readRequests,
          downloadedBytes: traffic.downloadedBytes,
        }
      : null,
  }
}

function detailsJson(vault: VaultDetails) {
  const { location, endpoint, paths, limitBytesPerSecond, lockMs, writer, snapshots, activity } =
    vault
  return {
    ...summaryJson(vault.summary!),
    location,
    endpoint,
    paths,
    excludedPaths: vault.excludedPaths,
    limitBytesPerSecond,
    lockMs,
    lockedUntil: isoOrNull(vault.lockedUntilMs),
    readOnly: vault.isReadOnly,
    writer,
    snapshots,
    newestSnapshot: vault.newestId || null,
    activity: activity
      ? { task: activity.task, doneBytes: activity.doneBytes, notice: activity.notice || null }
      : null,
    problems: vault.alerts.map(({ level, message, hint }) => ({ level, message, hint })),
  }
}
