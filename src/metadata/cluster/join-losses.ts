/** Lists what a node's own drive would lose if the node joined an unrelated one. */
import { type AbortOptions, DpsError, plural } from '../../base/index.js'
import { readAlertChannels, readRelays } from '../members/index.js'
import { PAST_VERSIONS_RANGE } from '../namespace/index.js'
import type { View } from '../state-machine/index.js'
import { listS3Keys, listTokens, listUsers } from '../users/index.js'

const NAMES_SHOWN = 5

/**
 * Describes the parts of a drive that a join can't import, such as "2 users (anna, ben)".
 *
 * @param options.isImporting whether the user asked for an import. That option states that it leaves
 *   out the trash and earlier versions, so they are then listed only along with other losses
 * @returns an empty list if the join needs no confirmation
 */
export async function joinLosses(
  view: View,
  { nowMs, isImporting, ...options }: AbortOptions & { nowMs: number; isImporting: boolean },
): Promise<string[]> {
  const users = (await listUsers(view, options)).map(({ name }) => name)
  const tokens = (await listTokens(view, options)).filter(
    ({ expiresAtMs }) => expiresAtMs === 0 || expiresAtMs > nowMs,
  )
  const devices = tokens.filter(({ device }) => device === 'joined').map(({ label }) => label)
  const { mail, webhook } = readAlertChannels(view)
  const losses = [
    ...named(users, 'user'),
    ...named(devices, 'paired device'),
    ...counted(tokens.filter(({ share }) => share).length, 'share link'),
    ...counted(tokens.filter(({ share, device }) => !share && !device).length, 'token'),
    ...counted((await listS3Keys(view, options)).length, 'S3 key'),
    ...counted(readRelays(view).length, 'relay'),
    ...(mail.length + webhook.length > 0 ? ['the alert settings'] : []),
  ]
  if (isImporting && losses.length === 0) return []
  for await (const rows of view.range(PAST_VERSIONS_RANGE, options))
    if (rows.length > 0) return [...losses, 'the trash and all earlier versions of files']
  return losses
}

function counted(count: number, noun: string): string[] {
  return count === 0 ? [] : [plural(count, noun)]
}

function named(names: readonly string[], noun: string): string[] {
  const shown = [...names.slice(0, NAMES_SHOWN), ...(names.length > NAMES_SHOWN ? ['…'] : [])]
  return counted(names.length, noun).map((text) => `${text} (${shown.join(', ')})`)
}

/** Returns the error for a join that would cause these losses, and has not been confirmed. */
export function replacesDrive(losses: readonly string[], cause: unknown): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `joining would replace this machine's own drive, which loses its history, its settings and: ${losses.join('; ')}`,
    {
      cause,
      reason: 'REPLACES_DRIVE',
      hint: 'to keep this drive, let the other machine join it instead: dps-node cluster invite; to give it up, add: --force',
    },
  )
}
