/**
 * The `cluster` commands, which show and change the cluster's membership: status, invitations,
 * joining, leaving, Raft roles and recovery.
 *
 * The node performs every change. These handlers only translate options into API calls and print
 * the responses, as text or as JSON. Membership changes use a ten-minute timeout instead of the
 * API's default, because they can be delayed by a leader election or a snapshot transfer.
 *
 * Without `--force`, changes that can lose data take two steps. If this node has the only copies of
 * some files, `leave` gets a report of them instead of leaving, and repeats the call only after the
 * user confirms. `recover` prints its warnings and changes nothing. `remove` shares its
 * confirmation with `node remove`, in `remove-member.ts`.
 *
 * `join` also explains the result, because users can't tell from the number of machines which
 * failures the drive survives. It says what works while each machine is offline, and suggests
 * making a node part-time or full-time where that would help. It asks no questions if the token was
 * read from stdin, because stdin is closed by then.
 */

import type { ClusterStatusResponse, MemberOutcome } from '../../api-protocol/index.js'
import { DpsError, shellWord, toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { noteNewMachine } from '../api/new-machine.js'
import { displayName, memberNames } from '../api/node-names.js'
import { setJournalsAside } from '../node/mount-journals.js'
import { tilde, usageError } from '../output/errors.js'
import {
  count,
  grouped,
  humanBytes,
  humanTime,
  localTime,
  peerPrefixes,
  shown,
  someOf,
} from '../output/format.js'
import { askingIfReduced, confirmLoss, firstLine, isAccepted, isConfirmed } from '../questions.js'
import { availabilityOf } from './availability.js'
import { nodeKindOf } from './durability.js'
import { howToMoveFiles, vaultsField, warnOfFolderVaults } from './folder-vaults.js'
import { printCredentials, removalChoices, removeMember } from './remove-member.js'

/**
 * Runs `cluster status`: shows the leader, the members and any warnings. If no node is running, it
 * shows the state stored on this node's disk.
 */
export const clusterStatus: CliCommand = async (context) => {
  const { client } = await context.node()
  const answer = await client.cluster.clusterStatus({}, { signal: context.signal })
  if (context.json) context.value(statusJson(answer))
  else statusScreen(context, answer)
}

function statusJson(answer: ClusterStatusResponse): Record<string, unknown> {
  const { clusterId, leader, term, commitIndex, appliedIndex, role, peerId, mode } = answer
  return {
    clusterId,
    leader: leader ?? null,
    term,
    commitIndex,
    appliedIndex,
    role,
    peerId,
    mode,
    members: answer.members.map((member) => ({
      peerId: member.peerId,
      name: member.name,
      role: member.role,
      state: member.state,
      appliedIndex: member.appliedIndex ?? null,
      zone: member.zone,
      addrs: member.addrs,
      lastHeardMs: member.lastHeardMs ?? null,
      wantedRole: member.wantedRole,
    })),
    warnings: answer.warnings.map(({ message, hint, code }) => ({ message, hint, code })),
  }
}

function statusScreen(context: CommandContext, answer: ClusterStatusResponse): void {
  const row = (label: string, text: string) => context.line(`${label.padEnd(11)}${text}`)
  const { members, leader, commitIndex } = answer
  row('Cluster', answer.clusterId)
  const led = members.find(({ peerId }) => peerId === leader)
  const nameOf = (member: (typeof members)[number]) => displayName(context, members, member)
  const name = led === undefined || led.name === '' ? '' : ` (${nameOf(led)})`
  const labelOf = context.peerLabels(members.map(({ peerId }) => peerId))
  row('Leader', leader === undefined ? 'none' : `${labelOf(leader)}${name}`)
  if (context.verbose) {
    row('Term', grouped(answer.term))
    row('Committed', grouped(commitIndex))
    row('Applied', `${grouped(answer.appliedIndex)} on this node (${answer.role})`)
  }
  const withDisks = members
    .filter(({ machine }) => members.every(({ peerId }) => peerId !== machine))
    .flatMap((host) => [host, ...members.filter(({ machine }) => machine === host.peerId)])
  const rows = withDisks.map((member) => [
    `  ${member.peerId === answer.peerId ? '*' : ' '} ${labelOf(member.peerId)}`,
    nameOf(member) || '-',
    ...(context.verbose ? [member.peerId === leader ? 'leader' : member.role] : []),
    member.state,
    lagOf(member.appliedIndex, commitIndex),
    member.lastHeardMs === undefined ? '' : `last seen ${humanTime(member.lastHeardMs)} ago`,
  ])
  row('Members', String(members.length))
  context.table(rows, 1)
  for (const { message, hint: given } of answer.warnings) {
    context.line(`Warning    ${shown(message)}`)
    const hint = context.hint(given)
    if (hint !== '') context.line(`           ${hint}`)
  }
}

function lagOf(appliedIndex: number | undefined, commitIndex: number): string {
  if (appliedIndex === undefined) return 'lag unknown'
  const lag = Math.max(0, commitIndex - appliedIndex)
  return lag === 0 ? 'up to date' : `${grouped(lag)} behind`
}

/**
 * Runs `cluster invite`: creates an invitation, and prints its token with instructions for the new
 * machine.
 */
export const clusterInvite: CliCommand = async (context, _, options) => {
  const { client } = await context.running()
  const ttlMs = (options.ttl as number | undefined) ?? 0
  const uses = (options.uses as number | undefined) ?? 0
  const answer = await client.cluster.invite({ ttlMs, uses }, { signal: context.signal })
  if (context.json) {
    context.value({
      id: answer.id,
      token: answer.token,
      expires: answer.expires,
      uses: answer.uses,
    })
    return
  }
  context.line(answer.token)
  const who = answer.uses === 1 ? 'one node' : `${answer.uses} nodes`
  context.note(`this token lets ${who} join until ${localTime(answer.expires)}; keep it secret`)
  noteNewMachine(context, 'start a node and give it this token', 'cluster join TOKEN')
}

/**
 * Runs `cluster invitation ls`: lists the open invitations with their remaining uses and expiry
 * times.
 */
export const invitationList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { invitations } = await client.cluster.listInvitations({}, { signal: context.signal })
  if (context.json) {
    for (const { id, expires, usesLeft, createdBy, usedBy } of invitations) {
      context.value({ id, expires, usesLeft, createdBy, usedBy })
    }
    return
  }
  const rows = invitations.map(({ id, expires, usesLeft, createdBy, usedBy }) => [
    id,
    `for ${count(usesLeft, 'node')}`,
    `until ${localTime(expires)}`,
    `created on ${shown(createdBy)}`,
    usedBy.length === 0 ? '' : `used by ${usedBy.map(shown).join(', ')}`,
  ])
  if (rows.length > 0) context.table(rows, 4)
  else context.note('there are no open invitations; create one with: dps-node cluster invite')
}

/** Runs `cluster invitation rm`: revokes an invitation by its id. */
export const invitationRemove: CliCommand = async (context, [id]) => {
  const { client } = await context.running()
  await client.cluster.removeInvitation({ id: String(id) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', id })
  else context.line(`removed the invitation ${shown(String(id))}`)
}

/**
 * Runs `cluster join`: joins this node to a cluster with an invitation token (`-` reads it from
 * stdin), then explains what works while a machine is offline.
 */
export const clusterJoin: CliCommand = async (context, [argument], options) => {
  context.refuseDevice('cluster join')
  // Checked here, because someone who has a device code must not be told to start a node.
  if (String(argument).startsWith('dpsdevice1')) {
    throw usageError(
      'this is not an invitation token',
      'this is a device code; to use it, run: dps-node device join CODE',
    )
  }
  const { client } = await context.running()
  const importUnder = (options.importUnder as string | undefined) ?? ''
  const token = argument === '-' ? await firstLine(context) : String(argument)
  if (token === '') throw usageError('no token was provided on stdin')
  const { kind: given, capacityBytes = 0 } = nodeKindOf(options)
  const isLaptop = given === undefined && !context.isRemote && (await context.io.hasBattery())
  // If the token was read from stdin, stdin is now closed and we can't prompt.
  const isPartTime =
    isLaptop && argument !== '-' ? await isAccepted(context, PART_TIME_PROPOSAL) : undefined
  const kind = given ?? (isPartTime ? 'part-time' : '')
  const prefersSpare = given === undefined && isPartTime === undefined
  const request = { token, importUnder, kind, capacityBytes, prefersSpare } as const
  const join = (force: boolean) => client.cluster.join({ ...request, force }, longCall(context))
  // Even with --force, the first call is made without it, so that the losses are listed.
  const answer = await join(false).catch(async (error) => {
    const { reason, message: warning, hint = '' } = toDpsError(error)
    const force = options.force === true
    if (reason !== 'REPLACES_DRIVE' || (argument === '-' && !force)) throw error
    await confirmLoss(context, { warning, force, hint })
    return await join(true)
  })
  await setJournalsAside(context)
  const { clusterId, caughtUp, imported, keptAside, usableBytes } = answer
  if (context.json) {
    const space = { usableBytes: usableBytes ?? null }
    context.value({ event: 'joined', clusterId, caughtUp, imported, keptAside, ...space })
  } else context.line(`joined ${clusterId}`)
  if (answer.newerFiles > 0) {
    const files = `${count(answer.newerFiles, 'file')} that the drive is missing`
    context.noteAsIs(`warning: this node has ${files}, such as ${answer.newerExamples.join(', ')}`)
    context.note('they are kept until you import or discard them: dps-node recover')
  }
  const isSpare = await noteAvailability(context, client, {
    isDefault: prefersSpare,
    // Don't ask whether the node is always on if the user has just made it part-time.
    mayAsk: argument !== '-' && kind !== 'part-time',
    proposesPartTime: isLaptop && isPartTime === undefined,
  })
  if (context.json) return
  if (kind === 'witness') {
    context.note('this node is a witness: it votes but stores no files')
  } else if (isSpare) {
    context.note(
      'this node will keep a copy of everything that fits; check the progress with: dps-node status',
    )
  } else if (usableBytes !== undefined && usableBytes >= MIB) {
    context.note(`with this node, the cluster can store ${humanBytes(usableBytes)} more`)
  } else if (usableBytes !== undefined) {
    context.note('this node will store copies of the files, but does not add capacity yet')
  }
  if (imported > 0)
    context.note(`${count(imported, 'file')} ${imported === 1 ? 'is' : 'are'} at ${importUnder}`)
  // Mention the saved paths only if the node had files, because otherwise the user has nothing to
  // look for.
  if (importUnder !== '' || context.verbose) noteKept(context, keptAside)
  if (!caughtUp) {
    context.note(`this node is still catching up; see: dps-node cluster status`)
  }
}

const PART_TIME_PROPOSAL =
  'This machine has a battery. As a part-time node, it can go offline at any time, and it stores only extra copies of files.\nJoin as a part-time node?'

/**
 * Explains what works while a machine is offline, and suggests alternative setups. Prints nothing
 * if the members aren't known yet.
 *
 * @param options.isDefault true if the user didn't choose the kind of this node
 * @returns whether this node is a spare (a part-time node)
 */
async function noteAvailability(
  context: CommandContext,
  client: ApiClient,
  {
    proposesPartTime,
    isDefault,
    mayAsk,
  }: Record<'proposesPartTime' | 'isDefault' | 'mayAsk', boolean>,
): Promise<boolean> {
  const call = { signal: context.signal }
  const known = await Promise.all([
    client.durability.listNodes({}, call),
    client.cluster.clusterStatus({}, call),
    client.disks.listDisks({}, call),
  ]).catch(() => context.signal.throwIfAborted())
  if (!known) return false
  const [listed, { members, peerId: self }, { disks }] = known
  // This machine's protected disks are joining now, and may not be recorded as disks yet.
  const nodes = listed.nodes.filter(
    ({ peerId }) => !disks.some(({ id }) => id && peerId.endsWith(id)),
  )
  if (nodes.length < 2) return false
  const idOf = context.verbose
    ? (id: string) => id
    : peerPrefixes(nodes.map(({ peerId }) => peerId))
  const machines = nodes.map(({ peerId, name, kind }) => ({
    peerId,
    kind,
    name:
      name !== '' && nodes.filter((node) => node.name === name).length === 1 ? name : idOf(peerId),
    mayVote: members.find((member) => member.peerId === peerId)?.wantedRole !== 'learner',
  }))
  const spares = machines.filter(({ kind }) => kind === 'part-time')
  const canBeThree = machines.length === 3 && spares.length > 0
  const question = `With three machines that are always on, the drive keeps working if any one of them fails. Will ${spares.map(({ name }) => name).join(' and ')} always be on?`
  if (canBeThree && mayAsk && (await isConfirmed(context, question))) {
    for (const spare of spares.splice(0)) {
      await client.durability.setNode({ node: spare.peerId, kind: 'full-time' }, call)
      spare.kind = 'full-time'
    }
  }
  const own = machines.find(({ peerId }) => peerId === self)
  const isSpare = own?.kind === 'part-time'
  if (isSpare && isDefault)
    context.note('this machine is a spare, so it can go offline at any time')
  context.note(availabilityOf(machines))
  const toFullTime = spares.map(({ name }) => `: dps-node node set ${shellWord(name)} --full-time`)
  if (canBeThree && spares.length > 0) {
    context.note(
      `if all three machines are always on, the drive can keep working when any one of them fails${toFullTime.join('; then')}`,
    )
  } else if (isSpare && isDefault && machines.length === 2) {
    context.note(`to make every change wait for both machines instead${toFullTime[0]}`)
  }
  const other = machines.find(({ peerId }) => peerId !== self)!
  if (isDefault && machines.length === 2 && spares.length === 0 && other.kind === 'full-time') {
    context.note(
      `if ${other.name} is often offline, make it a spare: dps-node node set ${shellWord(other.name)} --part-time`,
    )
  }
  const ownName = nodes.find(({ peerId }) => peerId === self)?.name
  if (own !== undefined && ownName && own.name !== ownName) {
    context.note(
      `another member is also named ${ownName}; rename this one (${own.name}) with: dps-node node set ${own.name} --name NAME`,
    )
  }
  if (proposesPartTime && own?.kind === 'full-time') {
    context.note(
      `this machine has a battery; if it is often offline, run: dps-node node set ${shellWord(own.name)} --part-time`,
    )
  } else if (machines.length === 2 && machines.every(({ kind }) => kind === 'full-time')) {
    context.note(
      'if one machine is often offline, let the other work without it: dps-node node set NAME --part-time',
    )
  }
  return isSpare
}

/**
 * Runs `cluster leave`: removes this node from its cluster and turns it into a single-node cluster.
 * Asks for confirmation if files would lose redundancy, or their only copies.
 */
export const clusterLeave: CliCommand = async (context, _, options) => {
  const { client } = await context.running()
  const leave = (force: boolean) => client.cluster.leave({ force }, longCall(context))
  let answer = await askingIfReduced(context, options, ({ force }) =>
    leave(force || options.force === true),
  )
  warnOfFolderVaults(context, 'this node', answer.folderVaults)
  if (!answer.left) {
    const files = count(answer.onlyCopies, 'file')
    await confirmLoss(context, {
      warning: `the only copies of ${files} are on this node: ${someOf(answer.examples, answer.onlyCopies)}`,
      force: false,
      hint: `the cluster can't read them without this node; ${howToMoveFiles('NAME', answer.folderVaults)}; to leave anyway: dps-node cluster leave --force`,
    })
    answer = await leave(true)
  }
  await setJournalsAside(context)
  const { clusterId, leftClusterId, keptAside, onlyCopies } = answer
  printCredentials(context, 'revoke', answer.revoked)
  if (context.json) {
    context.value({
      event: 'left',
      clusterId,
      leftClusterId,
      keptAside,
      onlyCopies,
      ...vaultsField(answer.folderVaults),
    })
    return
  }
  context.line(`left ${leftClusterId}; this node is now ${clusterId}, a single-node cluster`)
  warnOfCopies(context, onlyCopies)
  context.note('the files that the old cluster stored on this node remain on disk')
  context.note(`if they are no longer needed, free the space with: dps-node gc --former`)
  noteKept(context, keptAside)
}

/** Runs `cluster promote`: makes a member a Raft voter. */
export const clusterPromote = change('promoted', (context, peer) => call(context, 'promote', peer))
/** Runs `cluster demote`: makes a member a non-voting Raft learner. */
export const clusterDemote = change('demoted', (context, peer) => call(context, 'demote', peer))
/** Runs `cluster transfer`: transfers Raft leadership to another member. */
export const clusterTransfer = change('transferred', (context, peer) =>
  call(context, 'transfer', peer),
)

async function call(
  context: CommandContext,
  method: 'promote' | 'demote' | 'transfer',
  peer: string,
): Promise<MemberOutcome> {
  const { client } = await context.running()
  return client.cluster[method]({ peer }, longCall(context))
}

function change(
  event: string,
  act: (context: CommandContext, peer: string) => Promise<MemberOutcome>,
): CliCommand {
  return async (context, [peer]) => {
    const { peerId, role } = await act(context, String(peer))
    if (context.json) context.value({ event, peerId, role })
    else
      context.line(event === 'transferred' ? `${peerId} is now the leader` : `${event} ${peerId}`)
  }
}

/** Runs `cluster remove`: removes a member without draining its files first. */
export const clusterRemove: CliCommand = (context, [peer], options) =>
  removeMember(context, String(peer), removalChoices(options), { yes: options.yes === true })

/**
 * Runs `cluster recover`: forms a new single-node cluster from this node's state after the quorum
 * was lost. Without `--force`, it only prints warnings and fails.
 */
export const clusterRecover: CliCommand = async (context, _, options) => {
  const { client } = await context.running()
  const force = options.force === true
  // The former members are unknown afterwards.
  const names = force && !context.json ? (await memberNames(context)).names : undefined
  const answer = await client.cluster.recover({ force }, longCall(context))
  const { clusterId, formerClusterId, keptAside, lost, warnings } = answer
  if (context.json && force) {
    context.value({ event: 'recovered', clusterId, formerClusterId, keptAside, lost, warnings })
    return
  }
  for (const warning of warnings) context.note(`warning: ${warning}`)
  if (!force) {
    throw new DpsError('FAILED_PRECONDITION', 'recover: nothing was changed', {
      hint: `to continue with the data on this node: dps-node cluster recover --force`,
    })
  }
  context.line(`recovered ${formerClusterId} as ${clusterId}, with this node as its only member`)
  for (const peerId of lost) context.line(`no longer a member: ${names?.get(peerId) ?? peerId}`)
  noteKept(context, keptAside)
  if (lost.length === 0) return
  context.note('if one of them was lost or stolen, lock it out: dps-node node remove --lost NAME')
  context.note(
    'spares and disks rejoin by themselves; invite other machines with: dps-node cluster invite',
  )
}

const MIB = 1024 * 1024
/**
 * Timeout for membership changes. It is longer than the API's default of one minute because
 * elections and snapshots can delay the call.
 */
const CHANGE_TIMEOUT_MS = 10 * 60_000

function longCall({ signal }: CommandContext) {
  return { signal, timeoutMs: CHANGE_TIMEOUT_MS }
}

function noteKept(context: CommandContext, path: string): void {
  if (path !== '')
    context.note(`the file listing of the previous cluster was saved in ${tilde(path)}`)
}

/** Prints a warning if the node that left had the only copies of some files. */
function warnOfCopies(context: CommandContext, onlyCopies: number): void {
  if (onlyCopies === 0) return
  const files = count(onlyCopies, 'file')
  context.note(
    `warning: the only copies of ${files} are on this node; the old cluster still lists them`,
  )
}
