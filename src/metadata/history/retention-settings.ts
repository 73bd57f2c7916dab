/**
 * Reads and restores a cluster's retention, policy and quota settings. These settings are not
 * sealed into history blocks, because their records may be too large for a page.
 */
import { toDpsError } from '../../base/index.js'
import type { Metadata } from '../client/index.js'
import type { Command } from '../commands/index.js'
import { isPublicPolicy, privateCounterpart } from '../contents/index.js'
import { type DirectoryId, folderPolicies, quotas, undoWindows } from '../namespace/index.js'
import { type RetentionRule, retentionOf } from '../seals/index.js'
import type { Getter } from '../state-machine/index.js'

interface KeepingRules {
  retention: RetentionRule
  undoWindowMs: number
  policies: [folder: DirectoryId, policy: string][]
  quotas: [folder: DirectoryId, limitBytes: number][]
  undoWindows: [folder: DirectoryId, windowMs: number][]
}

/** Returns the history retention, the undo windows, and the policies and quotas of folders. */
export function retentionSettingsOf(state: Getter): KeepingRules {
  const { allMs, hourlyMs, dailyMs, weeklyMs, monthlyMs } = retentionOf(state)
  const { clusterMs, folders } = undoWindows(state)
  return {
    retention: { allMs, hourlyMs, dailyMs, weeklyMs, monthlyMs },
    undoWindowMs: clusterMs,
    policies: [...folderPolicies(state)],
    quotas: quotas(state).map(({ directoryId, limitBytes }) => [directoryId, limitBytes]),
    undoWindows: [...folders],
  }
}

/**
 * Applies saved settings to a rebuilt cluster, skipping the settings of folders that no longer
 * exist. Public folders become private, because their public access may have ended since.
 *
 * @returns an error message for each setting that was rejected
 */
export async function applyRetentionSettings(
  metadata: Pick<Metadata, 'execute' | 'read'>,
  rules: KeepingRules,
): Promise<string[]> {
  const at = (directoryId: DirectoryId) => ({ place: { directoryId, names: [] } })
  const view = await metadata.read({ stale: true })
  const policies = rules.policies.map(([id, name]): Command => {
    const policy = isPublicPolicy(view, name) ? privateCounterpart(view, name) : name
    return { type: 'applyPolicy', ...at(id), policy }
  })
  const commands: Command[] = [
    { type: 'setRetention', ...rules.retention, lockMs: 0 },
    { type: 'setUndoWindow', windowMs: rules.undoWindowMs },
    ...policies,
    ...rules.quotas.map(
      ([id, limitBytes]): Command => ({ type: 'setQuota', ...at(id), limitBytes }),
    ),
    ...rules.undoWindows.map(
      ([id, windowMs]): Command => ({ type: 'setFolderWindow', ...at(id), windowMs }),
    ),
  ]
  const refused: string[] = []
  for (const command of commands) {
    await metadata.execute(command).catch((error) => {
      const { code, message } = toDpsError(error)
      if (code !== 'NOT_FOUND') refused.push(`a setting was not restored: ${message}`)
    })
  }
  return refused
}
