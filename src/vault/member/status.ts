/**
 * Computes the status, alerts and metrics of vaults. Each member derives them from its own replica
 * of the state.
 */

import { DAY_MS, plural, shellWord } from '../../base/index.js'
import type { Alert, Backup, WatchedVault } from '../../healing/index.js'
import {
  blockAt,
  canExclude,
  coldHealthOf,
  coldTotalsOf,
  coversAllFiles,
  type Getter,
  hasColdContents,
  isFolderOffline,
  isInS3,
  lastHeight,
  listVaults,
  readNode,
  type StoreTraffic,
  takesOverflow,
  type VaultRecord,
} from '../../metadata/index.js'
import type { Metrics } from '../../observability/index.js'
import { folderOfNestedVault } from '../tasks/nested-vaults.js'
import type { VaultTask } from '../tasks/report.js'
import { CHECK_EVERY_MS } from './schedule.js'

/** Maximum time that a sealed change may go without being backed up before an alert is raised. */
const BEHIND_MS = DAY_MS
const CHECK_GRACE_MS = 5 * DAY_MS

const LOST_BRANCH = 'lost-branch'
const NESTED_VAULT = 'nested-vault'

const PURPOSES: Record<VaultTask, string> = {
  backup: 'store a backup',
  recall: 'return files to the drive',
  lock: 'renew its locks',
  cool: 'accept cold files',
  prune: 'free up space',
  check: 'complete a test restore',
}

/** Returns the summary of a vault for `status` and dashboards. A timestamp of 0 means "never". */
export function watchedVault(
  view: Getter,
  vault: VaultRecord,
  traffic: StoreTraffic,
): WatchedVault {
  const { name, settings, state } = vault
  const { lost, unavailable } = coldHealthOf(view, [vault])
  const { files, segments = 0, sizeBytes } = coldTotalsOf(view, name)
  return {
    name,
    completeAtMs: state.complete?.timeMs ?? 0,
    isCurrent: state.complete?.height === lastHeight(view),
    checkedAtMs: state.checkedAtMs,
    storedBytes: state.storedBytes,
    coldFiles: files,
    coldSegments: segments,
    coldBytes: sizeBytes,
    lostColdFiles: lost,
    unavailableColdFiles: unavailable,
    isOverflow: settings.isOverflow === true,
    takesOverflow: takesOverflow(view, vault),
    coldBackup:
      listVaults(view).find((other) => other.name !== name && copiesAll(other))?.name ?? '',
    excludedPaths: exclusionsOf(vault),
    ...(isInS3(settings) && { traffic }),
  }
}

/**
 * Returns the folders that are excluded from the newest complete snapshot or will be excluded from
 * the next one, sorted.
 */
function exclusionsOf({ settings, state }: VaultRecord): string[] {
  const both = [settings, state.complete].flatMap((scope) => scope?.excludedPaths ?? [])
  return [...new Set(both)].sort()
}

/**
 * Checks whether an alert means that the vault may not be a reliable backup of the drive's current
 * files.
 */
function isAboutBackup({ id }: Alert): boolean {
  return ![LOST_BRANCH, NESTED_VAULT].some((what) => id.endsWith(`/${what}`))
}

function copiesAll({ state: { complete, damage } }: VaultRecord): boolean {
  return complete !== undefined && coversAllFiles(complete) && !damage?.hasLosses
}

/**
 * Returns the time of the oldest sealed change that is not in a complete snapshot, or undefined if
 * there is none. The snapshot's own age would be misleading, because an idle cluster has an old
 * snapshot but nothing to back up.
 */
function waitingSinceMs(view: Getter, { state }: VaultRecord): number | undefined {
  return state.complete ? blockAt(view, state.complete.height + 1)?.timeMs : state.addedAtMs
}

/**
 * Returns the current alerts for a vault. Their ids have the form `vault/<name>/behind`.
 *
 * @param nowMs the current cluster time
 */
export function vaultAlerts(view: Getter, vault: VaultRecord, nowMs: number): Alert[] {
  const { name, settings, state } = vault
  const { complete, newest, damage, checkedAtMs, branchWarning: warning } = state
  const alerts: Alert[] = []
  const add = (what: string, message: string, hint: string, isCritical = false) => {
    const level = isCritical ? 'critical' : 'warning'
    alerts.push({
      id: `vault/${name}/${what}`,
      level,
      message: `The vault ${name} ${message}`,
      hint,
      node: '',
    })
  }
  const coldFiles = coldTotalsOf(view, name).files
  const hasCold = hasColdContents(view, name)
  const what = coldFiles > 0 ? plural(coldFiles, 'cold file') : 'parts of files'
  const cold = hasCold ? ` It has the only copy of ${what}.` : ''
  const copy = complete
    ? `Its newest complete backup is from ${minuteOf(complete.timeMs)}`
    : 'It has no complete backup'
  const [failure] = state.failures
  if (failure !== undefined) {
    const message = `failed to ${PURPOSES[failure.task as VaultTask]}: ${failure.message.replace(/\.$/, '')}.${cold} ${copy}`
    add(
      'failure',
      message,
      failure.hint,
      hasCold && state.failures.some(({ isUnreadable }) => isUnreadable),
    )
  }
  if (isFolderOffline(view, vault)) {
    const { what, hint } = describeOfflineFolder(view, vault)
    add('writer', `${what}.${cold} ${copy}`, hint, hasCold)
  }
  const { lost } = coldHealthOf(view, [vault])
  if (lost > 0) {
    const hint =
      'if this is an older copy of the vault, connect the right disk. To list the affected files, run: dps-node repair ls'
    add('lost', `has lost the only copy of ${plural(lost, 'cold file')}`, hint, true)
  }
  if (damage !== undefined) {
    const isRepaired = damage.isTreated && !damage.hasLosses
    const hasFailed = state.failures.some(({ task }) => task === 'backup')
    const repairedText = hasFailed
      ? 'had a fault'
      : 'had a fault and was repaired with the data that the cluster still has'
    const what = isRepaired ? repairedText : 'is damaged'
    add(
      'damage',
      `${what}: ${damage.message}`,
      `check the whole vault: dps-node vault check ${name} --all`,
      damage.hasLosses,
    )
  }
  if (settings.isReadOnly) {
    const hint = `if the previous cluster is permanently gone, run: dps-node vault take-over ${name}`
    add(
      'read-only',
      `receives no new backups${settings.lockMs > 0 ? ' or lock renewals' : ''} from this cluster, which was rebuilt from it${settings.isOverflow ? '. No files are moved there, so writes will fail when the disks are full' : ''}`,
      hint,
    )
  } else if (newest !== undefined && newest.missing > 0) {
    add(
      'incomplete',
      `is missing files or folders in its newest snapshot (${newest.missing} in total). ${copy}`,
      `list them: dps-node vault run ${name}`,
    )
  } else if (failure === undefined && nowMs - (waitingSinceMs(view, vault) ?? nowMs) > BEHIND_MS) {
    add(
      'behind',
      `is more than a day behind. ${copy}`,
      `see what it is doing: dps-node vault status ${name}`,
    )
  }
  if (nowMs - (checkedAtMs || state.addedAtMs) > CHECK_EVERY_MS + CHECK_GRACE_MS) {
    const since = checkedAtMs > 0 ? `since ${minuteOf(checkedAtMs)}` : 'yet'
    add(
      'unchecked',
      `has not had a test restore ${since}`,
      `run one with: dps-node vault check ${name}`,
    )
  }
  if (warning !== undefined) {
    const { location, endpoint, region, ca } = settings
    const place = [
      `restore ${shellWord(location)}`,
      endpoint && `--endpoint ${shellWord(endpoint)}`,
      region && `--region ${shellWord(region)}`,
      ca && '--endpoint-ca FILE',
    ]
    const hint = warning.hint.replaceAll('restore LOCATION', () => place.filter(Boolean).join(' '))
    add(LOST_BRANCH, warning.message, hint)
  }
  // The alert clears as soon as the folder is excluded, without waiting for the next backup.
  const nested = [...new Set(state.nestedVaults?.map(folderOfNestedVault))].filter((folder) =>
    canExclude(settings, folder),
  )
  if (nested.length > 0) {
    const flags = [...(settings.excludedPaths ?? []), ...nested].map(
      (path) => `--except ${shellWord(path)}`,
    )
    add(
      NESTED_VAULT,
      `backs up what looks like another vault, in ${nested.join(', ')}. If two drives back up each other's vaults, both will grow endlessly`,
      hasCold || settings.isOverflow
        ? "a vault that stores cold files can't use --except, so move the other vault off this drive"
        : `if you don't need a backup of anything there, exclude it: dps-node vault set ${name} ${flags.join(' ')}`,
    )
  }
  return alerts
}

/**
 * Returns a sentence that explains why a vault is not a full backup of the drive, or an empty
 * string if there is no such reason. Alerts and excluded folders are not considered.
 */
export function shortcomingOf(view: Getter, { name, settings, state }: VaultRecord): string {
  const reason =
    (settings.isOverflow &&
      'is used as overflow storage, so it is not a backup of the files that are moved there') ||
    (hasColdContents(view, name) &&
      'has the only copy of cold files, so it is not a backup of them') ||
    (state.isOnOwnDisk && 'is on the same disk as your files. If that disk fails, you lose both') ||
    (state.complete === undefined && 'has no complete backup yet') ||
    (!(settings.paths.includes('/') && state.complete?.paths.includes('/')) &&
      'backs up only some folders')
  return reason ? `The vault ${name} ${reason}.` : ''
}

/**
 * Assesses how well a vault serves as a backup of the drive.
 *
 * @param nowMs the current cluster time
 */
export function backupOf(view: Getter, vault: VaultRecord, nowMs: number): Backup {
  const { name, settings } = vault
  const isOverflow = settings.isOverflow === true
  const alerts = isOverflow ? [] : vaultAlerts(view, vault, nowMs)
  const alert = alerts.find(isAboutBackup)
  const doubt = alert ? `${alert.message}.` : shortcomingOf(view, vault)
  const isFolder = !isInS3(settings)
  const worksElsewhere = (other: VaultRecord) =>
    (isInS3(other.settings) || other.writer !== vault.writer) &&
    vaultAlerts(view, other, nowMs).length === 0
  const isOnlyMachine =
    isFolder &&
    hasColdContents(view, name) &&
    !listVaults(view).filter(worksElsewhere).some(copiesAll)
  return { name, doubt, isOverflow, isFolder, isOnlyMachine, excludedPaths: exclusionsOf(vault) }
}

function minuteOf(timeMs: number): string {
  return `${new Date(timeMs).toISOString().slice(0, 16).replace('T', ' ')} UTC`
}

/**
 * Registers the `dps_vault_*` gauges, each with the label `vault`.
 *
 * @param state returns this node's replica of the state, or undefined if it is not open
 */
export function vaultMetrics(
  metrics: Metrics,
  state: () => Getter | undefined,
  nowMs: () => number,
  trafficOf: (vault: VaultRecord) => StoreTraffic,
): void {
  const gauge = (name: string, help: string, read: (vault: VaultRecord, view: Getter) => number) =>
    metrics.gauge({
      name,
      help,
      labelNames: ['vault'],
      collect: (values) => {
        values.reset()
        const view = state()
        for (const vault of view ? listVaults(view) : [])
          values.set({ vault: vault.name }, read(vault, view!))
      },
    })
  gauge(
    'dps_vault_complete_timestamp_seconds',
    'Time of the newest complete snapshot; 0 if there is none',
    ({ state }) => (state.complete?.timeMs ?? 0) / 1000,
  )
  gauge(
    'dps_vault_behind_seconds',
    'Age of the oldest sealed change that is not in a complete snapshot',
    (vault, view) => Math.max(0, nowMs() - (waitingSinceMs(view, vault) ?? Infinity)) / 1000,
  )
  gauge(
    'dps_vault_checked_timestamp_seconds',
    'Time of the last test restore; 0 if there was none',
    ({ state }) => state.checkedAtMs / 1000,
  )
  gauge(
    'dps_vault_stored_bytes',
    'Size of the objects in the vault',
    ({ state }) => state.storedBytes,
  )
  gauge(
    'dps_vault_cold_bytes',
    'Size of the files that are only in the vault',
    ({ name }, view) => coldTotalsOf(view, name).sizeBytes,
  )
  gauge(
    'dps_vault_cold_lost_files',
    'Number of cold files in the vault that cannot be restored from any vault',
    (vault, view) => coldHealthOf(view, [vault]).lost,
  )
  gauge(
    'dps_vault_cold_unavailable_files',
    'Number of cold files that currently cannot be read from the vault, but are not known to be lost',
    (vault, view) => coldHealthOf(view, [vault]).unavailable,
  )
  for (const [name, field, what] of [
    ['write_requests', 'writeRequests', 'Write requests sent to the store'],
    ['uploaded_bytes', 'uploadedBytes', 'Bytes sent to the store'],
    ['read_requests', 'readRequests', 'Read and list requests sent to the store'],
    ['downloaded_bytes', 'downloadedBytes', 'Bytes received from the store'],
  ] as const) {
    const help = `${what} this month (UTC), summed over all members`
    gauge(`dps_vault_month_${name}`, help, (vault) => trafficOf(vault)[field])
  }
  gauge(
    'dps_vault_alerts',
    'Number of alerts about the vault',
    (vault, view) => vaultAlerts(view, vault, nowMs()).length,
  )
}

/**
 * Returns the text and hint for a vault whose folder is on a node that is offline or was removed.
 * `what` completes a sentence that starts with the vault's name.
 */
export function describeOfflineFolder(view: Getter, { name, writer }: VaultRecord) {
  const { name: node, state = 'removed' } = readNode(view, writer) ?? {}
  const move = `move the folder to another node and run this there: dps-node vault set ${name} --location FOLDER`
  const [absence, hint] =
    state === 'removed' ? ['no longer a member', move] : ['offline', `start that node, or ${move}`]
  return { what: `is a folder on ${node || 'a node'}, which is ${absence}`, hint }
}
