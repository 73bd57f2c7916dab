/**
 * The `node` and `repair` commands, which list, configure, drain and remove nodes, and report how
 * many node failures the cluster can tolerate.
 */

import type { ClusterNode, DrainNodeResponse, NodeKind } from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { usageError } from '../output/errors.js'
import { grouped, humanBytes, humanTime, shown } from '../output/format.js'
import { askingIfReduced } from '../questions.js'
import { leftOn, vaultsField, warnOfFolderVaults } from './folder-vaults.js'
import { planRemoval, removalChoices, removeMember } from './remove-member.js'

/**
 * Runs `repair status`: shows the cluster's redundancy, the number of under-replicated extents and
 * the progress of repairs.
 */
export const repairStatus: CliCommand = async (context) => {
  const { client } = await context.running()
  const answer = await client.durability.repairStatus({}, { signal: context.signal })
  const { failuresTolerated, failuresToleratedAfterRepair, extents, underReplicated, leftBytes } =
    answer
  const { rateBytesPerSecond, secondsLeft = null, summary, canHeal } = answer
  if (context.json) {
    context.value({
      failuresTolerated,
      failuresToleratedAfterRepair,
      extents,
      underReplicated,
      leftBytes,
      rateBytesPerSecond,
      secondsLeft,
      summary,
      canHeal,
    })
    return
  }
  context.line(shown(summary))
  const row = (label: string, text: string) => context.line(`${label.padEnd(11)}${text}`)
  row('Extents', `${grouped(extents)}, ${grouped(underReplicated)} with too few copies`)
  if (underReplicated === 0) {
    const balance = await client.durability.balanceStatus({}, { signal: context.signal })
    const bytes = balance.movingBytes + balance.leftBytes
    if (bytes > 0) row('Moving', `${humanBytes(bytes)} to nodes with more free space`)
  }
  if (secondsLeft === null) return
  const rate = rateBytesPerSecond > 0 ? `, at ${humanBytes(rateBytesPerSecond)}/s` : ''
  row('To copy', `${humanBytes(leftBytes)}${rate}`)
  row('Time left', `about ${humanTime(secondsLeft * 1000)}`)
}

/** Runs `node ls`: lists the cluster's nodes with their state, kind, usage and zone. */
export const nodeList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { nodes } = await client.durability.listNodes({}, { signal: context.signal })
  if (context.json) {
    for (const node of nodes) {
      const { peerId, name, zone, state, role, placedBytes } = node
      const { capacityBytes = null, usedBytes = null, freeBytes = null } = node
      const { servedBytes = null, provenRanges = null } = node
      const space = { capacityBytes, usedBytes, freeBytes, placedBytes }
      const kind = { partTime: node.kind === 'part-time', witness: node.kind === 'witness' }
      context.value({
        peerId,
        name,
        zone,
        state,
        role,
        ...space,
        ...kind,
        servedBytes,
        provenRanges,
      })
    }
    return
  }
  const labelOf = context.peerLabels(nodes.map(({ peerId }) => peerId))
  const rows = nodes.map((node) => [
    labelOf(node.peerId),
    shown(node.name) || '-',
    node.state,
    context.verbose ? `${node.kind} ${node.role}` : node.kind,
    `${humanBytes(node.placedBytes)} of files`,
    spaceOf(node),
    context.verbose && node.servedBytes ? `${humanBytes(node.servedBytes)} sent` : '',
    node.zone === '' ? '' : `zone ${shown(node.zone)}`,
  ])
  context.table(rows, 1)
}

function spaceOf({ freeBytes, capacityBytes, kind }: ClusterNode): string {
  if (kind === 'witness') return 'stores no files'
  if (freeBytes === undefined || capacityBytes === undefined) return 'not reported yet'
  return `${humanBytes(freeBytes)} free of ${humanBytes(capacityBytes)}`
}

/** Runs `node set`: changes a node's name, zone, kind or capacity. */
export const nodeSet: CliCommand = async (context, [given], options) => {
  const node = String(given)
  const changes = {
    ...nodeKindOf(options),
    ...(options.zone !== undefined && { zone: String(options.zone) }),
    ...(options.name !== undefined && { name: String(options.name) }),
  }
  if (Object.keys(changes).length === 0) {
    throw usageError('nothing to change', 'see: dps-node node set --help')
  }
  const { client } = await context.running()
  const { peerId } = await askingIfReduced(context, options, (choice) =>
    client.durability.setNode({ node, ...changes, ...choice }, { signal: context.signal }),
  )
  if (context.json) context.value({ event: 'changed', peerId, ...changes })
  else context.line(`changed ${shown(node)}`)
  if (changes.kind === 'witness') context.note('its files will be moved to the other nodes')
}

/**
 * Converts the `--witness`, `--part-time`, `--full-time` and `--capacity` options to request
 * fields. Throws a usage error if more than one kind is given.
 */
export function nodeKindOf(options: Options): { kind?: NodeKind; capacityBytes?: number } {
  const kinds = (['witness', 'partTime', 'fullTime'] as const).filter((each) => options[each])
  if (kinds.length > 1) throw usageError('use only one of --full-time, --part-time and --witness')
  const [kind] = kinds
  const { capacity } = options
  return {
    ...(kind !== undefined && { kind: KINDS[kind] }),
    ...(capacity !== undefined && { capacityBytes: Number(capacity) }),
  }
}

const KINDS = { witness: 'witness', partTime: 'part-time', fullTime: 'full-time' } as const

/** Runs `node drain`: moves all files off a node, and waits until it is empty. */
export const nodeDrain: CliCommand = async (context, [node], options) => {
  await askingIfReduced(context, options, (choice) =>
    drain(context, { node: String(node), ...choice }),
  )
}

/** Runs `node undrain`: cancels a drain, so that the node receives files again. */
export const nodeUndrain: CliCommand = async (context, [node]) => {
  const { client } = await context.running()
  const { signal } = context
  const { peerId } = await client.durability.undrainNode({ node: String(node) }, { signal })
  if (context.json) context.value({ event: 'undrained', peerId })
  else context.line(`${shown(String(node))} will receive files again`)
}

/**
 * Runs `node remove`: drains a node and then removes it from the cluster. With `--lost`, it skips
 * the drain and locks the node out immediately.
 */
export const nodeRemove: CliCommand = async (context, [given], options) => {
  const { client } = await context.running()
  const { signal } = context
  const node = String(given)
  const choices = removalChoices(options)
  // Skip the drain, because the lockout is urgent and a stolen node must not be asked for files.
  // The cluster re-replicates the missing copies afterwards.
  if (choices.lost) return removeMember(context, node, choices)
  const { peerId: self, name } = await client.node.id({}, { signal })
  if (node === name || (node.length >= PREFIX_CHARS_MIN && self.startsWith(node))) {
    throw new DpsError('FAILED_PRECONDITION', 'a node cannot remove itself', {
      hint: 'to leave the cluster, run: dps-node cluster leave',
    })
  }
  const yes = options.yes === true || choices.force
  let hasBegunDrain = false
  const peer = await askingIfReduced(context, { yes }, (choice) =>
    drain(context, { node, ...choice }, ({ wasDraining }) => {
      hasBegunDrain = !wasDraining
    }).catch(async (error) => {
      // If the drain is stuck and this node has the only copies of some files, continue to the
      // confirmation prompt.
      const { code, reason } = toDpsError(error)
      const isStuck =
        ['RESOURCE_EXHAUSTED', 'FAILED_PRECONDITION'].includes(code) &&
        reason !== 'REDUCES_REDUNDANCY'
      if (!isStuck || (await planRemoval(context, node)).onlyCopies === 0) throw error
      context.note(toDpsError(error).message)
      return node
    }),
  )
  await removeMember(context, peer, choices, { namesVaults: false, yes }).catch(async (error) => {
    // The node remains a member, so cancel the drain. Otherwise files would end up with one copy
    // fewer.
    if (hasBegunDrain && toDpsError(error).code === 'FAILED_PRECONDITION')
      await client.durability.undrainNode({ node: peer }, { signal })
    throw error
  })
}

/** Minimum length of a peer id prefix. A shorter argument is always treated as a node name. */
const PREFIX_CHARS_MIN = 6

/**
 * Drains a node while showing progress. Returns the node's peer id once all of the cluster's files
 * have moved off it.
 */
async function drain(
  context: CommandContext,
  { node, force }: { node: string; force: boolean },
  onBegun?: (first: DrainNodeResponse) => void,
): Promise<string> {
  const { client } = await context.running()
  const { signal } = context
  let totalBytes: number | undefined
  for await (const event of client.durability.drainNode({ node, force }, { signal })) {
    const { peerId, folderVaults } = event
    if (totalBytes === undefined) {
      context.progress.start('moving files')
      onBegun?.(event)
      warnOfFolderVaults(context, shown(node), folderVaults)
    }
    totalBytes = Math.max(totalBytes ?? 0, event.leftBytes)
    context.progress.update(totalBytes - event.leftBytes, totalBytes)
    if (!event.isEmpty) continue
    if (context.json) context.value({ event: 'drained', peerId, ...vaultsField(folderVaults) })
    else context.line(leftOn(shown(node), folderVaults, 'no file of the drive'))
    context.note(
      `files that ${shown(node)} pinned or published without a policy stay there; before you erase it, list them on that machine with "pin ls"`,
    )
    return peerId
  }
  throw incompleteStreamError()
}
