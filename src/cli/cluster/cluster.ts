/** The `cluster` commands. They call the API and print its answers. */

import { DpsError, isInstalled, shellWord } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { ClusterStatusResponse, MemberResponse } from '../../contract/index.js'
import type { CliCommand, Session } from '../api/session.js'
import { tilde, usageError } from '../output/errors.js'
import {
  count,
  grouped,
  humanBytes,
  humanTime,
  localTime,
  peerPrefixes,
  shown,
} from '../output/format.js'
import { firstLine, isAccepted, isConfirmed } from '../questions.js'
import { availabilityOf } from './availability.js'
import { nodeKindOf } from './durability.js'
import { removeMember } from './remove-member.js'

/** Without a running node, it shows what is on the disk of this node. */
export const clusterStatus: CliCommand = async (session) => {
  const { client } = await session.node()
  const answer = await client.cluster.clusterStatus({}, { signal: session.signal })
  if (session.json) session.value(statusJson(answer))
  else statusScreen(session, answer)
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
    warnings: answer.warnings.map(({ message, hint }) => ({ message, hint })),
  }
}

function statusScreen(session: Session, answer: ClusterStatusResponse): void {
  const row = (label: string, text: string) => session.line(`${label.padEnd(11)}${text}`)
  const { members, leader, commitIndex } = answer
  row('Cluster', `${answer.clusterId} (${answer.mode})`)
  const led = members.find(({ peerId }) => peerId === leader)
  const name = led === undefined || led.name === '' ? '' : ` (${shown(led.name)})`
  const labelOf = session.peerLabels(members.map(({ peerId }) => peerId))
  row('Leader', leader === undefined ? 'none' : `${labelOf(leader)}${name}`)
  if (session.verbose) {
    row('Term', grouped(answer.term))
    row('Committed', grouped(commitIndex))
    row('Applied', `${grouped(answer.appliedIndex)} here, as ${answer.role}`)
  }
  const rows = members.map((member) => [
    `  ${member.peerId === answer.peerId ? '*' : ' '} ${labelOf(member.peerId)}`,
    shown(member.name) || '-',
    ...(session.verbose ? [member.peerId === leader ? 'leader' : member.role] : []),
    member.state,
    lagOf(member.appliedIndex, commitIndex),
    member.lastHeardMs === undefined ? '' : `heard ${humanTime(member.lastHeardMs)} ago`,
  ])
  row('Members', String(members.length))
  session.table(rows, 1)
  for (const { message, hint: given } of answer.warnings) {
    session.line(`Warning    ${shown(message)}`)
    const hint = session.hint(given)
    if (hint !== '') session.line(`           ${hint}`)
  }
}

function lagOf(appliedIndex: number | undefined, commitIndex: number): string {
  if (appliedIndex === undefined) return 'lag unknown'
  const lag = Math.max(0, commitIndex - appliedIndex)
  return lag === 0 ? 'up to date' : `${grouped(lag)} behind`
}

export const clusterInvite: CliCommand = async (session, _, options) => {
  const { client } = await session.running()
  const ttlMs = (options.ttl as number | undefined) ?? 0
  const uses = (options.uses as number | undefined) ?? 0
  const answer = await client.cluster.invite({ ttlMs, uses }, { signal: session.signal })
  if (session.json) {
    session.value({ token: answer.token, expires: answer.expires, uses: answer.uses })
    return
  }
  session.line(answer.token)
  const who = answer.uses === 1 ? 'one node' : `${answer.uses} nodes`
  session.note(`lets ${who} join until ${localTime(answer.expires)}; keep it secret`)
  const where = isInstalled(session.commandForm) ? '' : ' in a clone of dps-node,'
  session.note(
    `on the other machine,${where} start a node and give it this token: dps-node cluster join TOKEN`,
  )
}

export const clusterJoin: CliCommand = async (session, [argument], options) => {
  const { client } = await session.running()
  const importUnder = (options.importUnder as string | undefined) ?? ''
  const token = argument === '-' ? await firstLine(session.io.stdin) : String(argument)
  if (token === '') throw usageError('no token came from stdin')
  const { kind: given, capacityBytes = 0 } = nodeKindOf(options)
  const isLaptop = given === undefined && !session.isRemote && (await session.io.hasBattery())
  // Reading the token has closed stdin.
  const isPartTime =
    isLaptop && argument !== '-' ? await isAccepted(session, PART_TIME_PROPOSAL) : undefined
  const kind = given ?? (isPartTime ? 'part-time' : '')
  const request = { token, importUnder, kind, capacityBytes }
  const answer = await client.cluster.join(request, longCall(session))
  const { clusterId, caughtUp, imported, keptAside, usableBytes } = answer
  if (session.json) {
    const space = { usableBytes: usableBytes ?? null }
    session.value({ event: 'joined', clusterId, caughtUp, imported, keptAside, ...space })
  } else session.line(`joined ${clusterId}`)
  await noteAvailability(session, client, {
    proposesPartTime: isLaptop && isPartTime === undefined,
  })
  if (session.json) return
  if (usableBytes !== undefined && usableBytes >= MIB) {
    session.note(`with this node, the cluster can store ${humanBytes(usableBytes)} more`)
  } else if (usableBytes !== undefined) {
    session.note('this node gets copies of the files, and adds no room for more of them yet')
  }
  if (imported > 0)
    session.note(`${count(imported, 'file')} ${imported === 1 ? 'is' : 'are'} at ${importUnder}`)
  // A node that had no files has nothing there that its user would miss.
  if (importUnder !== '' || session.verbose) noteKept(session, keptAside)
  if (!caughtUp) {
    session.note(`this node is still catching up; see: dps-node cluster status`)
  }
}

const PART_TIME_PROPOSAL =
  'This machine has a battery. As a part-time node it may be off at any time, and its copies of files are extra ones.\nJoin as a part-time node?'

/** Says what works while a machine is off. Says nothing if the members are not known yet. */
async function noteAvailability(
  session: Session,
  client: ApiClient,
  { proposesPartTime = false } = {},
): Promise<void> {
  const call = { signal: session.signal }
  const known = await Promise.all([
    client.durability.listNodes({}, call),
    client.cluster.clusterStatus({}, call),
  ]).catch(() => session.signal.throwIfAborted())
  if (!known || known[0].nodes.length < 2) return
  const [{ nodes }, { members, peerId: self }] = known
  const idOf = session.verbose
    ? (id: string) => id
    : peerPrefixes(nodes.map(({ peerId }) => peerId))
  const machines = nodes.map(({ peerId, name, kind }) => ({
    peerId,
    kind,
    name:
      name !== '' && nodes.filter((node) => node.name === name).length === 1 ? name : idOf(peerId),
    mayVote: members.find((member) => member.peerId === peerId)?.wantedRole !== 'learner',
  }))
  session.note(availabilityOf(machines))
  const own = machines.find(({ peerId }) => peerId === self)
  const ownName = nodes.find(({ peerId }) => peerId === self)?.name
  if (own !== undefined && ownName && own.name !== ownName) {
    session.note(
      `another member has the name ${ownName} too; give this one (${own.name}) its own: dps-node node set ${own.name} --name NAME`,
    )
  }
  if (proposesPartTime && own?.kind === 'full-time') {
    session.note(
      `this machine has a battery; if it is often off, run: dps-node node set ${shellWord(own.name)} --part-time`,
    )
  } else if (machines.length === 2 && machines.every(({ kind }) => kind === 'full-time')) {
    session.note(
      'if one of them is often off, let the other work alone with: dps-node node set NAME --part-time',
    )
  }
}

export const clusterLeave: CliCommand = async (session, _, options) => {
  const { client } = await session.running()
  const leave = (force: boolean) => client.cluster.leave({ force }, longCall(session))
  let answer = await leave(options.force === true)
  if (!answer.left) {
    const files = count(answer.onlyCopies, 'file')
    const message = `the only copies of ${files} are on this node: ${someOf(answer)}`
    if (!(await isConfirmed(session, `${message}\nleave anyway?`))) {
      throw new DpsError('FAILED_PRECONDITION', message, {
        hint: `the cluster can't read them without this node; to leave anyway: dps-node cluster leave --force`,
      })
    }
    answer = await leave(true)
  }
  const { clusterId, leftClusterId, keptAside, onlyCopies } = answer
  if (session.json) {
    session.value({ event: 'left', clusterId, leftClusterId, keptAside, onlyCopies })
    return
  }
  session.line(`left ${leftClusterId}; this node is now ${clusterId}, a cluster of one`)
  warnOfCopies(session, onlyCopies)
  session.note('the files that this cluster placed here stay on the disk')
  session.note(`if nobody needs them, free their space with: dps-node gc --former`)
  noteKept(session, keptAside)
}

export function someOf({
  examples,
  onlyCopies,
}: {
  examples: string[]
  onlyCopies: number
}): string {
  const more = onlyCopies - examples.length
  return examples.map(shown).join(', ') + (more > 0 ? ` and ${grouped(more)} more` : '')
}

export const clusterPromote = change('promoted', (session, peer) => call(session, 'promote', peer))
export const clusterDemote = change('demoted', (session, peer) => call(session, 'demote', peer))
export const clusterTransfer = change('transferred', (session, peer) =>
  call(session, 'transfer', peer),
)

async function call(
  session: Session,
  method: 'promote' | 'demote' | 'transfer',
  peer: string,
): Promise<MemberResponse> {
  const { client } = await session.running()
  return client.cluster[method]({ peer }, longCall(session))
}

function change(
  event: string,
  act: (session: Session, peer: string) => Promise<MemberResponse>,
): CliCommand {
  return async (session, [peer]) => {
    const { peerId, role } = await act(session, String(peer))
    if (session.json) session.value({ event, peerId, role })
    else session.line(event === 'transferred' ? `${peerId} leads` : `${event} ${peerId}`)
  }
}

export const clusterRemove: CliCommand = (session, [peer], options) =>
  removeMember(session, String(peer), options.force === true)

export const clusterRecover: CliCommand = async (session, _, options) => {
  const { client } = await session.running()
  const force = options.force === true
  const answer = await client.cluster.recover({ force }, longCall(session))
  const { clusterId, formerClusterId, keptAside, lost, warnings } = answer
  if (session.json && force) {
    session.value({ event: 'recovered', clusterId, formerClusterId, keptAside, lost, warnings })
    return
  }
  for (const warning of warnings) session.note(`warning: ${warning}`)
  if (!force) {
    throw new DpsError('FAILED_PRECONDITION', 'recover: nothing was changed', {
      hint: `to go on with what this node has: dps-node cluster recover --force`,
    })
  }
  session.line(`recovered ${formerClusterId} as ${clusterId}, with this node alone`)
  for (const peerId of lost) session.line(`no longer a member: ${peerId}`)
  noteKept(session, keptAside)
  session.note(`invite the others again with: dps-node cluster invite`)
}

/** Longer than the API's usual minute, because elections and snapshots can delay the call. */
const MIB = 1024 * 1024
const CHANGE_TIMEOUT_MS = 10 * 60_000

function longCall({ signal }: Session) {
  return { signal, timeoutMs: CHANGE_TIMEOUT_MS }
}

function noteKept(session: Session, path: string): void {
  if (path !== '') session.note(`the paths of the former cluster are kept in ${tilde(path)}`)
}

/** Warns if the node that left had the only copies of files. */
function warnOfCopies(session: Session, onlyCopies: number): void {
  if (onlyCopies === 0) return
  const files = count(onlyCopies, 'file')
  session.note(
    `warning: the only copies of ${files} are on that node; the cluster still lists them`,
  )
}
