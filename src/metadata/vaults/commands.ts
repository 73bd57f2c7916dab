/** The commands that change vaults, and move contents into the cold tier. Pure. */

import { DAY_MS, DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ContentRecord, VaultRecord, VaultState } from '../../wire/state/types.js'
import {
  COMMAND_EXTENTS_MAX,
  coldRuleOf,
  coldTotalsOf,
  contentCommand,
  cool,
  copiesCount,
  extentWith,
  type FileId,
  hasColdContents,
  listVaults,
  segmentsOf,
  VAULTS,
  VAULTS_KEY,
} from '../contents/index.js'
import { type Draft, defineCommand, type Getter, withValues } from '../machine/index.js'
import {
  checkExcludesNothing,
  checkOverflow,
  emptyVaultState,
  RETIRED,
  retiredKey,
  vaultNamed,
} from './records.js'
import { withTraffic } from './traffic.js'

/** All vaults share one record. */
const VAULTS_MAX = 8
const NAME = /^[a-z0-9][a-z0-9._-]{0,31}$/

/**
 * @throws INVALID_ARGUMENT for an invalid name, ALREADY_EXISTS if a vault has it, RESOURCE_EXHAUSTED if the cluster can
 * have no more vaults
 */
export function checkNewVault(state: Getter, name: string): void {
  const vaults = listVaults(state)
  if (!NAME.test(name)) {
    throw new DpsError('INVALID_ARGUMENT', `'${name}' can't be the name of a vault`, {
      hint: 'use up to 32 small letters, digits, dots and hyphens, for example: offsite',
    })
  }
  if (vaults.some((each) => each.name === name)) {
    throw new DpsError('ALREADY_EXISTS', `there is a vault '${name}' already`, {
      hint: `change it with: dps-node vault set ${name}`,
    })
  }
  if (vaults.length >= VAULTS_MAX) {
    throw new DpsError('RESOURCE_EXHAUSTED', `a cluster can have at most ${VAULTS_MAX} vaults`)
  }
}

/** Adds a vault, changes its settings, or replaces it by a take-over. A running task of its writer ends. */
const putVault = defineCommand({
  type: 'putVault',
  tag: 220,
  request: wire.PutVault,
  version: 2,
  leastVersion: ({ settings, state }) => (settings.excludedPaths?.length ? 2 : versionFor(state)),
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
      // Objects at another place, and those that were written without a lock, must be locked first.
      const { location, endpoint, lockMs } = former.settings
      const keepsLocks =
        location === settings.location && endpoint === settings.endpoint && lockMs > 0
      const lockedUntilMs = keepsLocks ? former.state.lockedUntilMs : 0
      // The index of tiers lacks what was written while there was no overflow.
      const isNewOverflow = settings.isOverflow && !former.settings.isOverflow
      const datedPolicies = isNewOverflow ? [] : former.state.datedPolicies
      save(view, name, {
        ...former,
        settings,
        state: { ...former.state, lockedUntilMs, datedPolicies },
        writer,
        turn,
      })
      return {}
    }
    // The cluster from which the vault is taken over may use these objects again.
    if (former !== undefined) forgetRetired(view, former)
    const fresh = { state: state ?? emptyVaultState(), firstRetired: 0, nextRetired: 0 }
    save(view, name, { ...former, id, name, settings, writer, turn, ...fresh })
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
    save(view, name, undefined)
    return {}
  },
})

/** Begins a turn. From now on, the commands of earlier turns are refused, also those that are still on their way. */
const claimVault = defineCommand({
  type: 'claimVault',
  tag: 222,
  request: wire.ClaimVault,
  result: wire.ClaimVaultResult,
  audit: null,
  apply: ({ view, index: turn }, command) => {
    const vault = vaultInTurn(view, command)
    save(view, vault.name, { ...vault, writer: command.writer, turn })
    return { turn }
  },
})

const noteVault = defineCommand({
  type: 'noteVault',
  tag: 223,
  request: wire.NoteVault,
  version: 2,
  leastVersion: ({ state }) => versionFor(state),
  audit: null,
  apply: ({ view }, command) => {
    const vault = vaultInTurn(view, command)
    const { id, state = vault.state, retired, isDeleted } = command
    let { firstRetired, nextRetired } = vault
    if (isDeleted && firstRetired < nextRetired) view.delete(retiredKey(id, firstRetired++))
    if (retired.length > 0) view.put(retiredKey(id, nextRetired++), RETIRED.encode(retired))
    save(view, vault.name, { ...vault, state, firstRetired, nextRetired })
    return {}
  },
})

/** Adds to the month of the command. Any member may send it, so it has no turn. */
const countVaultTraffic = defineCommand({
  type: 'countVaultTraffic',
  tag: 229,
  request: wire.CountVaultTraffic,
  audit: null,
  apply: ({ view, timeMs }, { id, traffic }) => {
    const vault = listVaults(view).find((each) => each.id === id)
    if (vault !== undefined) save(view, vault.name, withTraffic(vault, traffic, timeMs))
    return {}
  },
})

/**
 * Releases the holders of contents that the writer has read back from the vault. It skips those that got another policy
 * meanwhile, and those that were used unless the disks fill. `looked` is the number of contents that it has handled: the others need a further command.
 */
const coolContents = contentCommand({
  type: 'coolContents',
  tag: 224,
  request: wire.CoolContents,
  result: wire.CoolContentsResult,
  version: 2,
  leastVersion: ({ checkedIndex }) => (checkedIndex === undefined ? 1 : 2),
  audit: null,
  apply: (draft, command, { timeMs, confirmedMs = timeMs }) => {
    const { name, settings } = vaultInTurn(draft.view, command)
    const isForRoom = command.isForRoom && settings.isOverflow
    const { checkedIndex = Number.POSITIVE_INFINITY } = command
    // Found first, because the releases change extents too.
    const changed = command.fileIds.filter((fileId) =>
      hasNewerSegment(draft.view, fileId, checkedIndex),
    )
    let looked = 0
    for (const fileId of command.fileIds) {
      if (draft.extentChanges >= COMMAND_EXTENTS_MAX) break
      looked++
      if (changed.includes(fileId)) continue
      const content = draft.content(fileId)
      const rule = content && coldRuleOf(draft.view, content, name)
      if (content === undefined || content.vault !== undefined || rule?.vault !== name) continue
      const isUnused = (content.usedAtMs || confirmedMs) + rule.afterMs <= confirmedMs
      if (isForRoom || isUnused || copiesCount(draft.view, fileId) === 0) cool(draft, fileId, name)
    }
    return { looked }
  },
})

/** Whether a segment of a file is in an extent that has changed after a log index. */
function hasNewerSegment(state: Getter, fileId: FileId, index: number): boolean {
  if (index === Number.POSITIVE_INFINITY) return false
  const segments = segmentsOf(state, fileId) ?? []
  return segments.some((segment) => (extentWith(state, segment.fileId)?.version ?? 0) > index)
}

/** Begins anew the time after which these contents become cold. */
const noteUse = contentCommand({
  type: 'noteUse',
  tag: 225,
  request: wire.NoteUse,
  audit: null,
  apply: (draft, { fileIds }, { timeMs }) => {
    for (const fileId of fileIds) {
      const content = draft.content(fileId)
      if (content === undefined || content.vault !== undefined) continue
      const hasDeadline = Number.isFinite(coldRuleOf(draft.view, content)?.afterMs)
      const isKnown = hasDeadline || content.usedAtMs !== undefined
      const usedAtMs = isKnown ? timeMs : assumedUseMs(content, timeMs)
      draft.setContent(fileId, { ...content, usedAtMs })
    }
    return {}
  },
})

/** Nobody has noted the use of contents that are older than the overflow. They count as used yesterday, in the order of their extents. */
function assumedUseMs({ extent = DAY_MS }: ContentRecord, nowMs: number): number {
  return Math.max(1, nowMs - (nowMs % DAY_MS) - DAY_MS + Math.min(extent, DAY_MS))
}

/** Sets or ends the fault of contents. It skips those that are no longer cold in this vault. */
const noteColdFault = contentCommand({
  type: 'noteColdFault',
  tag: 240,
  request: wire.NoteColdFault,
  audit: null,
  apply: (draft, command) => {
    const { name } = vaultInTurn(draft.view, command)
    const { fault } = command
    for (const fileId of command.fileIds) {
      const content = draft.content(fileId)
      if (content?.vault !== name) continue
      const { fault: _, ...sound } = content
      draft.setContent(fileId, { ...sound, ...(fault && { fault }) })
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

/** Returns the vault if `turn` is still its fencing token. @throws ABORTED if the turn is over */
export function vaultInTurn(
  state: Getter,
  { id, turn }: { id: string; turn: number },
): VaultRecord {
  const vault = listVaults(state).find((each) => each.id === id)
  if (vault?.turn === turn) return vault
  throw changedMeanwhile()
}

/** Returns the lowest version of `putVault` and `noteVault` that can carry a state. Release 0.2 would drop these fields. */
function versionFor(state: VaultState | undefined): number {
  const lists = [state?.nestedVaults, state?.newest?.excludedPaths, state?.complete?.excludedPaths]
  return lists.some((list) => list?.length) ? 2 : 1
}

function changedMeanwhile(): DpsError {
  return new DpsError('ABORTED', 'the vault has got other settings or another writer meanwhile', {
    hint: 'try again',
  })
}

function forgetRetired(view: Draft, { id, firstRetired, nextRetired }: VaultRecord): void {
  for (let number = firstRetired; number < nextRetired; number++)
    view.delete(retiredKey(id, number))
}

function save(view: Draft, name: string, vault: VaultRecord | undefined): void {
  const vaults = [
    ...listVaults(view).filter((each) => each.name !== name),
    ...(vault ? [vault] : []),
  ]
  if (vaults.length === 0) view.delete(VAULTS_KEY)
  else view.put(VAULTS_KEY, VAULTS.encode(vaults.sort((a, b) => (a.name < b.name ? -1 : 1))))
}
