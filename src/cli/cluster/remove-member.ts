/**
 * Removes a member from the cluster after confirming the consequences. This is the final step of
 * `cluster remove` and `node remove`.
 */

import type { ClusterStatusResponse, Credential, MemberOutcome } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { displayName } from '../api/node-names.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { usageError } from '../output/errors.js'
import { count, grouped, shown } from '../output/format.js'
import { askingIfReduced, confirmLoss, isConfirmed, isInteractive } from '../questions.js'
import { printAuthorities } from './authority.js'
import { howToMoveFiles, vaultsField, warnOfFolderVaults } from './folder-vaults.js'

/** Timeout for a removal, which scans all paths and can be delayed by elections and snapshots. */
const TIMEOUT_MS = 10 * 60_000

export interface RemovalChoices {
  force: boolean
  lost: boolean
  keepAccess: boolean
}

/**
 * Reads the `--force`, `--lost` and `--keep-access` options. Throws a usage error if they conflict.
 */
export function removalChoices({ force, lost, keepAccess }: Options): RemovalChoices {
  if (lost && keepAccess) throw usageError("--lost and --keep-access can't be used together")
  return { force: force === true, lost: lost === true, keepAccess: keepAccess === true }
}

/**
 * Performs a dry run of a removal. Returns the files that would become unreadable and the
 * credentials that would be revoked.
 */
export async function planRemoval(
  context: CommandContext,
  peer: string,
  choices: Partial<RemovalChoices> = {},
): Promise<MemberOutcome> {
  const { client } = await context.running()
  const call = { signal: context.signal, timeoutMs: TIMEOUT_MS }
  return client.cluster.remove({ peer, ...choices, dryRun: true }, call)
}

/**
 * Removes a member. It first lists the affected files, vaults and credentials, and asks for
 * confirmation unless `force` is set.
 *
 * @param options.namesVaults whether to warn about the member's folder vaults; false if the caller
 *   has already done so
 * @param options.yes accepts that files lose redundancy
 */
export async function removeMember(
  context: CommandContext,
  peer: string,
  choices: RemovalChoices,
  { namesVaults = !choices.lost, yes = false } = {},
): Promise<undefined> {
  const plan = await planRemoval(context, peer, choices)
  printCredentials(context, 'revoke', plan.revoked)
  if (namesVaults) warnOfFolderVaults(context, shown(peer), plan.folderVaults)
  await confirmRemoval(context, peer, plan, choices)
  const { client } = await context.running()
  const call = { signal: context.signal, timeoutMs: TIMEOUT_MS }
  const force = choices.force || plan.onlyCopies > 0
  // The removal may revoke the caller's own token, so it must be the last call.
  const status = choices.lost ? await client.cluster.clusterStatus({}, call) : undefined
  const removal = await askingIfReduced(context, { yes }, (choice) =>
    client.cluster.remove({ peer, ...choices, force: force || choice.force }, call),
  )
  const { peerId, role, onlyCopies, revoked, kept } = removal
  const planned = new Set(plan.revoked.map(({ id }) => id))
  printCredentials(
    context,
    'revoke',
    revoked.filter(({ id }) => !planned.has(id)),
  )
  if (context.json)
    context.value({
      event: 'removed',
      peerId,
      role,
      onlyCopies,
      ...vaultsField(removal.folderVaults),
    })
  else context.line(`removed ${peerId}`)
  if (status !== undefined) {
    const others = status.members.filter((member) => member.peerId !== peerId)
    return reportLockOut(context, removal, { ...status, members: others })
  }
  printCredentials(context, 'keep', kept)
  for (const name of removal.folderVaults)
    context.note(`when you erase the machine, keep the folder of the vault '${shown(name)}'`)
  context.note(
    `its disk still contains the cluster's keys; if you can't erase it, run: dps-node node remove --lost ${peerId}`,
  )
}

async function confirmRemoval(
  context: CommandContext,
  peer: string,
  { names, onlyCopies: files, revoked, wasLost, folderVaults }: MemberOutcome,
  { force, lost }: RemovalChoices,
): Promise<void> {
  if (files > 0) {
    for (const name of names) {
      if (context.json) context.value({ event: 'unreadable', name })
      else context.line(`unreadable without ${shown(peer)}: ${shown(name)}`)
    }
    if (files > names.length) context.note(`and ${grouped(files - names.length)} more`)
    const warning = `${count(files, 'file')} can't be read without ${shown(peer)}`
    return confirmLoss(context, {
      warning: lost ? warning : `${warning} until it rejoins with its disks`,
      force,
      hint: lost
        ? 'to lock it out anyway, add --force'
        : `if the node is still running, ${howToMoveFiles(peer, folderVaults)}; to remove it anyway, add --force`,
    })
  }
  // Scripts continue without confirmation, because revoked access can be granted again.
  const endsAccess = lost ? !wasLost : revoked.some(({ kind }) => kind !== 'invitation')
  if (force || !endsAccess || !isInteractive(context)) return
  const warning = lost
    ? `this permanently locks out ${shown(peer)}, logs out all users, and replaces the certificate authority`
    : `the tokens, links and S3 keys listed above will stop working; use --keep-access to keep them`
  if (await isConfirmed(context, `${warning}\ncontinue?`)) return
  throw new DpsError('FAILED_PRECONDITION', 'nothing was changed')
}

const KIND_NAMES: Record<string, string> = {
  's3-key': 'S3 key',
  user: 'login of',
  'public-bucket': 'public access to',
}

/** Prints one line for each credential, stating whether it is revoked or kept. */
export function printCredentials(
  context: CommandContext,
  event: 'revoke' | 'keep',
  credentials: readonly Credential[],
): void {
  for (const { kind, id, description } of credentials) {
    if (context.json) context.value({ event, kind, id, description })
    else context.line(`${event} ${KIND_NAMES[kind] ?? kind} ${shown(id)} (${shown(description)})`)
  }
}

const READABLE = [
  'the files and earlier versions that were stored or cached on it',
  'the vault credentials, and everything stored in the vaults so far',
  'the mail server password and the webhook URL for alerts',
  'the names, sizes and times of all files in the cluster, and their history, up to the time of removal',
  'histories that were exported with the old key, and anything that was published',
  'the hashes of all passwords, from which weak passwords can be guessed',
  'the secrets in its own settings',
]

/**
 * Prints what a thief can still read from a locked-out node, and the steps that the user must take
 * next.
 */
function reportLockOut(
  context: CommandContext,
  removal: MemberOutcome,
  { members, warnings }: ClusterStatusResponse,
): undefined {
  const { authorities } = removal
  if (authorities === undefined) throw incompleteStreamError()
  const nameOf = (member: (typeof members)[number]) =>
    displayName(context, members, member) || member.peerId
  const away = members.filter(({ state }) => state !== 'online').map(nameOf)
  const keptOf = (kind: string) =>
    removal.kept.flatMap((each) => (each.kind === kind ? each.id : []))
  const [admins, buckets] = [keptOf('user'), keptOf('public-bucket')]
  const hasRevoked = (kind: string) => removal.revoked.some((each) => each.kind === kind)
  const steps = [
    away.length > 0 &&
      `start ${away.join(', ')} soon: an offline member keeps trusting the lost machine until it has caught up`,
    warnings.some(({ code }) => code === 'features-blocked') &&
      "update all members: until then, the lost machine can still use the drive's relays and pose as its web address",
    ...removal.folderVaults.map(
      (name) =>
        `the vault '${name}' was a folder on the lost machine. Add a new vault, or if you still have that folder: dps-node vault set ${name} --location FOLDER`,
    ),
    'for each vault in a bucket, replace the access key with the storage provider, and enter the new one: dps-node vault set NAME --login',
    authorities.former.length > 0 &&
      'on each device, remove the old certificate authority and trust the new one; then update DPS_CA',
    hasRevoked('user') &&
      'remove any users listed above that you do not recognize, and give the others a new password: dps-node user set NAME --new-password',
    'ask all other users to change their passwords',
    hasRevoked('s3-key') && 'give each S3 client a new key: dps-node s3 key create --path /BUCKET',
    'revoke any other tokens that were stored on the machine: dps-node token ls',
    removal.hasHistoryKey && 'write down the new history key: dps-node history key show',
    'change any secrets that other nodes have in common with the lost machine: s3.secret_key, api.shared_key, api.key, openid.client_secret, and the alert settings',
    `check that you recognize all members (${members.map(nameOf).join(', ')}) and all admins (${admins.join(', ') || 'none'})`,
    hasRevoked('public-bucket') &&
      'the buckets listed above are now private; restore the policies and ACLs that you still want',
    buckets.length > 0 &&
      `check the buckets that are still public (${buckets.join(', ')}): dps-node s3 public ls`,
    'check for changes made by the thief: dps-node audit',
  ].filter((step) => step !== false)
  if (context.json) {
    const { peerId, wasLost } = removal
    const { current = null, former } = authorities
    const nameOnly = ({ name, fingerprint }: (typeof former)[number]) => ({ name, fingerprint })
    context.value({
      event: 'locked-out',
      peerId,
      wasLost,
      authority: current && nameOnly(current),
      formerAuthorities: former.map(nameOnly),
      readable: READABLE,
      steps,
    })
    return
  }
  context.line(
    removal.wasLost
      ? 'the node was already locked out, so nothing has changed'
      : 'the node can never rejoin, all browsers are logged out, and the cluster has new keys',
  )
  printAuthorities(context, authorities)
  context.line('\nUnless its disk is encrypted, a thief can still read:')
  for (const what of READABLE) context.line(`  - ${what}`)
  context.line('\nWhat to do now:')
  for (const [at, step] of steps.entries())
    context.line(`  ${at + 1}. ${context.hint(shown(step))}`)
}
