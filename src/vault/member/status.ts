/**
 * Computes the status, alerts and metrics of vaults. Each member derives them from its own replica
 * of the state.
 */

import { DAY_MS, shellWord } from '../../base/index.js'
import type { Backup, WatchedVault } from '../../healing/index.js'
import { type Alert, alertOf, describe, type Fact } from '../../health/index.js'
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
function isAboutBackup({ code }: Alert): boolean {
  return code !== 'vault-lost-branch' && code !== 'vault-nested'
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
 * Returns the problems of one vault as alerts.
 * @param nowMs the current cluster time
 */
export function vaultAlerts(view: Getter, vault: VaultRecord, nowMs: number): Alert[] {
  return [...vaultFacts(view, vault, nowMs)].map((fact) => alertOf(describe(fact)))
}

/**
 * Yields the facts about a vault for the list of problems.
 * @param nowMs the current cluster time
 */
export function* vaultFacts(view: Getter, vault: VaultRecord, nowMs: number): Generator<Fact> {
  const { name: subject, settings, state } = vault
  const { newest, damage, checkedAtMs, branchWarning, failures } = state
  const isOverflow = settings.isOverflow === true
  const hasCold = hasColdContents(view, subject)
  const backup = { subject, completeAtMs: state.complete?.timeMs ?? 0 }
  const contents = { ...backup, ...(hasCold && { coldFiles: coldTotalsOf(view, subject).files }) }
  const [failure] = failures
  if (failure !== undefined) {
    const blocksFiles = hasCold && failures.some(({ isUnreadable }) => isUnreadable)
    const code = blocksFiles ? 'cold-vault-failed' : 'vault-failed'
    yield { code, ...contents, purpose: PURPOSES[failure.task as VaultTask], cause: failure }
  }
  if (isFolderOffline(view, vault)) {
    const { what: message, hint } = describeOfflineFolder(view, vault)
    const writer = readNode(view, vault.writer)
    const isSpareOff = writer?.kind === 'part-time' && writer.state === 'offline'
    const code = isSpareOff ? 'vault-on-offline-spare' : 'vault-offline'
    yield { code: hasCold ? 'cold-vault-offline' : code, ...contents, cause: { message, hint } }
  }
  const { lost } = coldHealthOf(view, [vault])
  if (lost > 0) yield { code: 'cold-files-lost', subject, count: lost }
  if (damage?.hasLosses) {
    yield { code: 'vault-data-lost', subject, detail: damage.message }
  } else if (damage !== undefined) {
    const outcome = failures.some(({ task }) => task === 'backup') ? 'failed' : 'done'
    const repair = damage.isTreated ? outcome : 'pending'
    yield { code: 'vault-corrupt', subject, detail: damage.message, repair }
  }
  if (settings.isReadOnly) {
    yield { code: 'vault-read-only', subject, hasLocks: settings.lockMs > 0, isOverflow }
  } else if (newest !== undefined && newest.missing > 0) {
    yield { code: 'vault-incomplete', ...backup, count: newest.missing }
  } else if (failure === undefined && nowMs - (waitingSinceMs(view, vault) ?? nowMs) > BEHIND_MS) {
    yield { code: 'vault-behind', ...backup }
  }
  if (nowMs - (checkedAtMs || state.addedAtMs) > CHECK_EVERY_MS + CHECK_GRACE_MS)
    yield { code: 'vault-unchecked', subject, checkedAtMs }
  if (branchWarning !== undefined) {
    const hint = branchWarning.hint.replaceAll('restore LOCATION', () => restoreCommand(vault))
    yield { code: 'vault-lost-branch', subject, cause: { ...branchWarning, hint } }
  }
  // The problem ends as soon as the folder is excluded, without waiting for the next backup.
  const folders = [...new Set(state.nestedVaults?.map(folderOfNestedVault))].filter((folder) =>
    canExclude(settings, folder),
  )
  if (folders.length > 0) {
    const excluded = settings.excludedPaths ?? []
    yield { code: 'vault-nested', subject, folders, excluded, storesCold: hasCold || isOverflow }
  }
}

function restoreCommand({ settings: { location, endpoint, region, ca } }: VaultRecord): string {
  const words = [
    `restore ${shellWord(location)}`,
    endpoint && `--endpoint ${shellWord(endpoint)}`,
    region && `--region ${shellWord(region)}`,
    ca && '--endpoint-ca FILE',
  ]
  return words.filter(Boolean).join(' ')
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
