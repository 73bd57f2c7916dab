/** Commands that manage vaults and move file data to the cold tier. This module is pure. */

import { DAY_MS, DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ContentRecord, VaultRecord } from '../../wire/state/types.js'
import {
  COMMAND_EXTENTS_MAX,
  coldRuleOf,
  coldTotalsOf,
  contentCommand,
  copiesCount,
  extentWith,
  type FileId,
  hasColdContents,
  listVaults,
  markCold,
  segmentsOf,
} from '../contents/index.js'
import {
  defineCommand,
  type Getter,
  type StateTransaction,
  withValues,
} from '../state-machine/index.js'
import {
  checkExcludesNothing,
  checkOverflow,
  emptyVaultState,
  RETIRED,
  retiredKey,
  saveVault,
  vaultNamed,
} from './records.js'
import { withTraffic } from './traffic.js'

/** Maximum number of vaults per cluster. All of them are stored in a single record. */
const VAULTS_MAX = 8
const NAME = /^[a-z0-9][a-z0-9._-]{0,31}$/

/**
 * Checks that a vault with this name can be added.
 * @throws INVALID_ARGUMENT if the name is invalid
 * @throws ALREADY_EXISTS if a vault with this name exists
 * @throws RESOURCE_EXHAUSTED if the cluster already has the maximum number of vaults
 */
export function checkNewVault(state: Getter, name: string): void {
  const vaults = listVaults(state)
  if (!NAME.test(name)) {
    throw new DpsError('INVALID_ARGUMENT', `'${name}' is not a valid vault name`, {
      hint: 'use up to 32 lowercase letters, digits, dots and hyphens, for example: offsite',
    })
  }
  if (vaults.some((each) => each.name === name)) {
    throw new DpsError('ALREADY_EXISTS', `the vault '${name}' already exists`, {
      hint: `change it with: dps-node vault set ${name}`,
    })
  }
  if (vaults.length >= VAULTS_MAX) {
    throw new DpsError('RESOURCE_EXHAUSTED', `a cluster can have at most ${VAULTS_MAX} vaults`)
  }
}

/**
 * Adds a vault, changes its settings, or replaces it in a takeover. This issues a new fencing
 * token, which aborts any task that the vault's writer is running.
 */
const putVault = defineCommand({
  type: 'putVault',
  tag: 220,
  request: wire.PutVault,
  version: 2,
  audit: ({ name, formerId, settings }) => {
    const { location, endpoint, paths, excludedPaths = [], isOverflow } = settings
    const folders = [...paths, ...excludedPaths.map((path) => `except ${path}`)]
    return {
      action: formerId === '' ? 'addVault' : 'setVault',
      subject: withValues(name, [
        location,
        endpoint,
        ...folders,
        ...(isOverflow ? ['overflow'] : []),
      ]),
    }
  },
  apply: ({ view, index: turn }, { id, name, formerId, settings, state, writer }) => {
    const former = formerId === '' ? undefined : vaultNamed(view, name)
    if (former === undefined) checkNewVault(view, name)
    else if (former.id !== formerId) throw changedMeanwhile()
    checkOverflow(view, { name, settings })
    if (hasColdContents(view, name)) checkExcludesNothing({ name, settings })
    if (former?.id === id) {
      // Objects at a new location, and objects that were written without a lock, have yet to be
      // locked.
      const { location, endpoint, lockMs } = former.settings
      const keepsLocks =
        location === settings.location && endpoint === settings.endpoint && lockMs > 0
      const lockedUntilMs = keepsLocks ? former.state.lockedUntilMs : 0
      // The tier index does not cover data that was written while there was no overflow vault.
      const isNewOverflow = settings.isOverflow && !former.settings.isOverflow
      const datedPolicies = isNewOverflow ? [] : former.state.datedPolicies
      saveVault(view, name, {
        ...former,
        settings,
        state: { ...former.state, lockedUntilMs, datedPolicies },
        writer,
        turn,
      })
      return {}
    }
    // The cluster that the vault is being taken over from may be using the retired objects again.
    if (former !== undefined) forgetRetired(view, former)
    const fresh = { state: state ?? emptyVaultState(), firstRetired: 0, nextRetired: 0 }
    saveVault(view, name, { ...former, id, name, settings, writer, turn, ...fresh })
    return {}
  },
})

const removeVault = defineCommand({
  type: 'removeVault',
  tag: 221,
  request: wire.RemoveVault,
  audit: ({ name }) => ({ subject: name }),
  apply: ({ view }, { name }) => {
    const vault = vaultNamed(view, name)
    if (hasColdContents(view, name)) {
      const { files } = coldTotalsOf(view, name)
      const what = files > 0 ? `cold files (${files})` : 'parts of files'
      const message = `the vault '${name}' has the only copies of ${what}`
      const first = vault.settings.isOverflow
        ? `run: dps-node vault set ${name} --no-overflow`
        : 'set their policies without --cold-after'
      throw new DpsError('FAILED_PRECONDITION', message, {
        hint: `${first}, and wait until they are back; see: dps-node vault status`,
      })
    }
    forgetRetired(view, vault)
    saveVault(view, name, undefined)
    return {}
  },
})

/**
 * Issues and returns a new fencing token for the vault's writer. Commands with an earlier token are
 * rejected from now on, even if they are already in flight.
 */
const claimVault = defineCommand({
  type: 'claimVault',
  tag: 222,
  request: wire.ClaimVault,
  result: wire.ClaimVaultResult,
  audit: null,
  apply: ({ view, index: turn }, command) => {
    const vault = vaultInTurn(view, command)
    saveVault(view, vault.name, { ...vault, writer: command.writer, turn })
    return { turn }
  },
})

const noteVault = defineCommand({
  type: 'noteVault',
  tag: 223,
  request: wire.NoteVault,
  version: 2,
  audit: null,
  apply: ({ view }, command) => {
    const vault = vaultInTurn(view, command)
    const { id, state = vault.state, retired, isDeleted } = command
    let { firstRetired, nextRetired } = vault
    if (isDeleted && firstRetired < nextRetired) view.delete(retiredKey(id, firstRetired++))
    if (retired.length > 0) view.put(retiredKey(id, nextRetired++), RETIRED.encode(retired))
    saveVault(view, vault.name, { ...vault, state, firstRetired, nextRetired })
    return {}
  },
})

/**
 * Adds to a vault's traffic counters for the current month. Any member may send this command, so it
 * has no fencing token.
 */
const countVaultTraffic = defineCommand({
  type: 'countVaultTraffic',
  tag: 229,
  request: wire.CountVaultTraffic,
  audit: null,
  apply: ({ view, timeMs }, { id, traffic }) => {
    const vault = listVaults(view).find((each) => each.id === id)
    if (vault !== undefined) saveVault(view, vault.name, withTraffic(vault, traffic, timeMs))
    return {}
  },
})

/**
 * Moves objects to the cold tier by releasing their holders, once the writer has read them back
 * from the vault. It skips objects whose policy has changed in the meantime, and recently used
 * objects unless the disks are filling up. The result `looked` is the number of objects processed.
 * The rest need another command.
 */
const coolContents = contentCommand({
  type: 'coolContents',
  tag: 224,
  request: wire.CoolContents,
  result: wire.CoolContentsResult,
  version: 2,
  audit: null,
  apply: (tx, command, { timeMs, confirmedMs = timeMs }) => {
    const { name, settings } = vaultInTurn(tx.view, command)
    const isForRoom = command.isForRoom && settings.isOverflow
    const { checkedIndex = Number.POSITIVE_INFINITY } = command
    // Compute this first, because releasing holders also changes extents.
    const changed = command.fileIds.filter((fileId) =>
      hasNewerSegment(tx.view, fileId, checkedIndex),
    )
    let looked = 0
    for (const fileId of command.fileIds) {
      if (tx.extentChanges >= COMMAND_EXTENTS_MAX) break
      looked++
      if (changed.includes(fileId)) continue
      const content = tx.content(fileId)
      const rule = content && coldRuleOf(tx.view, content, name)
      if (content === undefined || content.vault !== undefined || rule?.vault !== name) continue
      const isUnused = (content.usedAtMs || confirmedMs) + rule.afterMs <= confirmedMs
      if (isForRoom || isUnused || copiesCount(tx.view, fileId) === 0) markCold(tx, fileId, name)
    }
    return { looked }
  },
})

/**
 * Checks whether any segment of a file is in an extent that has changed since the given log index.
 */
function hasNewerSegment(state: Getter, fileId: FileId, index: number): boolean {
  if (index === Number.POSITIVE_INFINITY) return false
  const segments = segmentsOf(state, fileId) ?? []
  return segments.some((segment) => (extentWith(state, segment.fileId)?.version ?? 0) > index)
}

/**
 * Records that these objects were used, which restarts the idle time after which they move to cold
 * storage.
 */
const noteUse = contentCommand({
  type: 'noteUse',
  tag: 225,
  request: wire.NoteUse,
  audit: null,
  apply: (tx, { fileIds }, { timeMs }) => {
    for (const fileId of fileIds) {
      const content = tx.content(fileId)
      if (content === undefined || content.vault !== undefined) continue
      const hasDeadline = Number.isFinite(coldRuleOf(tx.view, content)?.afterMs)
      const isKnown = hasDeadline || content.usedAtMs !== undefined
      const usedAtMs = isKnown ? timeMs : assumedUseMs(content, timeMs)
      tx.setContent(fileId, { ...content, usedAtMs })
    }
    return {}
  },
})

/**
 * Returns an assumed last-use time for an object that predates the overflow vault, and so has no
 * recorded use. Such objects count as used yesterday, ordered by extent number.
 */
function assumedUseMs({ extent = DAY_MS }: ContentRecord, nowMs: number): number {
  return Math.max(1, nowMs - (nowMs % DAY_MS) - DAY_MS + Math.min(extent, DAY_MS))
}

/**
 * Records that cold objects are partly missing from their vault, or clears that fault. Objects that
 * are no longer cold in this vault are skipped.
 */
const noteColdFault = contentCommand({
  type: 'noteColdFault',
  tag: 240,
  request: wire.NoteColdFault,
  audit: null,
  apply: (tx, command) => {
    const { name } = vaultInTurn(tx.view, command)
    const { fault } = command
    for (const fileId of command.fileIds) {
      const content = tx.content(fileId)
      if (content?.vault !== name) continue
      const { fault: _, ...sound } = content
      tx.setContent(fileId, { ...sound, ...(fault && { fault }) })
    }
    return {}
  },
})

export const VAULT_COMMANDS = [
  putVault,
  removeVault,
  claimVault,
  noteVault,
  countVaultTraffic,
  coolContents,
  noteUse,
  noteColdFault,
] as const

/**
 * Returns the vault with this id, provided that `turn` is still its current fencing token.
 * @throws ABORTED if the token is stale or the vault was removed
 */
export function vaultInTurn(
  state: Getter,
  { id, turn }: { id: string; turn: number },
): VaultRecord {
  const vault = listVaults(state).find((each) => each.id === id)
  if (vault?.turn === turn) return vault
  throw changedMeanwhile()
}

function changedMeanwhile(): DpsError {
  return new DpsError('ABORTED', "the vault's settings or its writer changed in the meantime", {
    hint: 'try again',
  })
}

function forgetRetired(
  view: StateTransaction,
  { id, firstRetired, nextRetired }: VaultRecord,
): void {
  for (let number = firstRetired; number < nextRetired; number++)
    view.delete(retiredKey(id, number))
}
