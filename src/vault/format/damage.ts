/**
 * The state of a vault has no field for the warning about lost branches. So that warning follows the message of its
 * damage, each part after a NUL. Alone it looks like mended damage, which an older program shows and doesn't act on.
 */
import type { VaultState } from '../../metadata/index.js'

export interface BranchWarning {
  /** Continues "The vault NAME". */
  message: string
  /** Has `restore LOCATION` for the place of the vault, which may move. */
  hint: string
}

export function splitDamage(stored: VaultState['damage']): {
  damage: VaultState['damage']
  warning: BranchWarning | undefined
} {
  const [own, message, hint] = stored?.message.split('\0') ?? []
  if (!stored || message === undefined || hint === undefined)
    return { damage: stored, warning: undefined }
  return { damage: own ? { ...stored, message: own } : undefined, warning: { message, hint } }
}

export function joinDamage(
  damage: VaultState['damage'],
  warning: BranchWarning | undefined,
): VaultState['damage'] {
  if (damage === undefined && warning === undefined) return undefined
  const parts = [damage?.message ?? '', ...(warning ? [warning.message, warning.hint] : [])]
  const message = parts.map((part) => part.replaceAll('\0', '')).join('\0')
  return { isTreated: true, hasLosses: false, ...damage, message }
}
