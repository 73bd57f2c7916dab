/** The commands that change vaults, and move contents into the cold tier. Pure. */
import { DpsError } from '../../base/index.js'
import {
  COLD_FAULTS,
  COMMAND_EXTENTS_MAX,
  coldRuleOf,
  coldTotalsOf,
  contentCommand,
  cool,
  copiesCount,
} from '../contents/index.js'
import {
  COMMAND_NUMBERS,
  type Draft,
  defineCommand,
  type Getter,
  packed,
  readMessage,
} from '../machine/index.js'
import {
  CLAIM_VAULT,
  type ClaimVaultCommand,
  COOL_CONTENTS,
  type CoolContentsCommand,
  emptyVaultState,
  encodeRetired,
  encodeVaults,
  NOTE_COLD_FAULT,
  NOTE_USE,
  NOTE_VAULT,
  type NoteColdFaultCommand,
  type NoteUseCommand,
  type NoteVaultCommand,
  PUT_VAULT,
  type PutVaultCommand,
  REMOVE_VAULT,
  type RemoveVaultCommand,
  type VaultRecord,
} from './codec.js'
import { listVaults, retiredKey, VAULTS_KEY, vaultNamed } from './records.js'

/** All vaults share one record. */
const VAULTS_MAX = 8
const NAME = /^[a-z0-9][a-z0-9._-]{0,31}$/

type Nothing = Record<never, never>
const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }

/** @throws INVALID_ARGUMENT, ALREADY_EXISTS or RESOURCE_EXHAUSTED if no vault with this name can be added */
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
const putVault = defineCommand<PutVaultCommand, Nothing>({
  ...PUT_VAULT,
  tag: COMMAND_NUMBERS.putVault,
  apply: ({ view, index: turn }, { id, name, formerId, settings, state, writer }) => {
    const former = formerId === '' ? undefined : vaultNamed(view, name)
    if (former === undefined) checkNewVault(view, name)
    else if (former.id !== formerId) throw changedMeanwhile()
    if (former?.id === id) {
      // Objects at another place, and those that were written without a lock, must be locked first.
      const { location, endpoint, lockMs } = former.settings
      const keepsLocks =
        location === settings.location && endpoint === settings.endpoint && lockMs > 0
      const lockedUntilMs = keepsLocks ? former.state.lockedUntilMs : 0
      save(view, name, {
        ...former,
        settings,
        state: { ...former.state, lockedUntilMs },
        writer,
        turn,
      })
      return {}
    }
    // The cluster from which the vault is taken over may use these objects again.
    if (former !== undefined) forgetRetired(view, former)
    const fresh = { state: state ?? emptyVaultState(), firstRetired: 0, nextRetired: 0 }
    save(view, name, { id, name, settings, writer, turn, ...fresh })
    return {}
  },
  ...NOTHING,
})

const removeVault = defineCommand<RemoveVaultCommand, Nothing>({
  ...REMOVE_VAULT,
  tag: COMMAND_NUMBERS.removeVault,
  apply: ({ view }, { name }) => {
    const vault = vaultNamed(view, name)
    const { files } = coldTotalsOf(view, name)
    if (files > 0) {
      const message = `the vault '${name}' has the only copies of cold files (${files})`
      throw new DpsError('FAILED_PRECONDITION', message, {
        hint: 'set their policies without --cold-after, and wait until they are back; see: dps-node vault status',
      })
    }
    forgetRetired(view, vault)
    save(view, name, undefined)
    return {}
  },
  ...NOTHING,
})

/** Begins a turn. From now on, the commands of earlier turns are refused, also those that are still on their way. */
const claimVault = defineCommand<ClaimVaultCommand, { turn: number }>({
  ...CLAIM_VAULT,
  tag: COMMAND_NUMBERS.claimVault,
  apply: ({ view, index: turn }, command) => {
    const vault = vaultInTurn(view, command)
    save(view, vault.name, { ...vault, writer: command.writer, turn })
    return { turn }
  },
  encodeResult: ({ turn }) => packed((into) => into.u64(turn)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ turn: from.u64() })),
})

const noteVault = defineCommand<NoteVaultCommand, Nothing>({
  ...NOTE_VAULT,
  tag: COMMAND_NUMBERS.noteVault,
  apply: ({ view }, command) => {
    const vault = vaultInTurn(view, command)
    const { id, state = vault.state, retired, isDeleted } = command
    let { firstRetired, nextRetired } = vault
    if (isDeleted && firstRetired < nextRetired) view.delete(retiredKey(id, firstRetired++))
    if (retired.length > 0) view.put(retiredKey(id, nextRetired++), encodeRetired(retired))
    save(view, vault.name, { ...vault, state, firstRetired, nextRetired })
    return {}
  },
  ...NOTHING,
})

/**
 * Releases the holders of contents that the writer has read back from the vault. It skips those that were used or got
 * another policy meanwhile. `looked` is the number of contents that it has handled: the others need a further command.
 */
const coolContents = contentCommand<CoolContentsCommand, { looked: number }>({
  ...COOL_CONTENTS,
  apply: (draft, command, { timeMs, confirmedMs = timeMs }) => {
    const { name } = vaultInTurn(draft.view, command)
    let looked = 0
    for (const fileId of command.fileIds) {
      if (draft.extentChanges >= COMMAND_EXTENTS_MAX) break
      looked++
      const content = draft.content(fileId)
      const rule = content && coldRuleOf(draft.view, content)
      if (content === undefined || content.vault !== undefined || rule?.vault !== name) continue
      const isUnused = (content.usedAtMs ?? confirmedMs) + rule.afterMs <= confirmedMs
      if (isUnused || copiesCount(draft.view, fileId) === 0) cool(draft, fileId, name)
    }
    return { looked }
  },
  encodeResult: ({ looked }) => packed((into) => into.u64(looked)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ looked: from.u64() })),
})

/** Begins anew the time after which these contents become cold. */
const noteUse = contentCommand<NoteUseCommand, Nothing>({
  ...NOTE_USE,
  apply: (draft, { fileIds }, { timeMs }) => {
    for (const fileId of fileIds) {
      const content = draft.content(fileId)
      if (content === undefined || content.vault !== undefined) continue
      draft.setContent(fileId, { ...content, usedAtMs: timeMs })
    }
    return {}
  },
  ...NOTHING,
})

/** Sets or ends the fault of contents. It skips those that are no longer cold in this vault. */
const noteColdFault = contentCommand<NoteColdFaultCommand, Nothing>({
  ...NOTE_COLD_FAULT,
  apply: (draft, command) => {
    const { name } = vaultInTurn(draft.view, command)
    const fault = COLD_FAULTS.find((each) => each === command.fault)
    for (const fileId of command.fileIds) {
      const content = draft.content(fileId)
      if (content?.vault !== name) continue
      const { fault: _, ...sound } = content
      draft.setContent(fileId, { ...sound, ...(fault && { fault }) })
    }
    return {}
  },
  ...NOTHING,
})

export const VAULT_COMMANDS = [
  putVault,
  removeVault,
  claimVault,
  noteVault,
  coolContents,
  noteUse,
  noteColdFault,
] as const

/** @throws ABORTED if the turn is over */
export function vaultInTurn(
  state: Getter,
  { id, turn }: { id: string; turn: number },
): VaultRecord {
  const vault = listVaults(state).find((each) => each.id === id)
  if (vault?.turn === turn) return vault
  throw changedMeanwhile()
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
  else view.put(VAULTS_KEY, encodeVaults(vaults.sort((a, b) => (a.name < b.name ? -1 : 1))))
}
