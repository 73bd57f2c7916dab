/**
 * The `node what-if` command, which predicts the effect of failures, and `node drill`, which
 * simulates a failure on the live cluster.
 */

import { DpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { memberNames } from '../api/node-names.js'
import { usageError } from '../output/errors.js'
import { count, humanBytes, humanTime, shown } from '../output/format.js'

/**
 * Runs `node what-if`: predicts the effect of losing nodes, a zone or a disk. With `--add`, it
 * estimates the capacity gained from more storage instead.
 */
export const nodeWhatIf: CliCommand = async (context, [given], options) => {
  const nodes = Array.isArray(given) ? given.map(String) : []
  const { zone = '', disk = '' } = options as { zone?: string; disk?: string }
  if (options.add !== undefined) {
    if (nodes.length > 1 || zone !== '' || disk !== '') {
      throw usageError('--add takes at most one node, and no --zone or --disk')
    }
    return showRoom(context, nodes[0], options.add as number)
  }
  if (nodes.length === 0 && zone === '' && disk === '') {
    throw usageError(
      'specify the node, zone or disk whose failure you want to check',
      'for example: dps-node node what-if nas',
    )
  }
  const { client } = await context.running()
  const request = { nodes, zone, disk }
  const answer = await client.monitor.whatIf(request, { signal: context.signal })
  const { summary, failed, receivers, unreadableBytes, copyBytes, seconds = null } = answer
  const {
    votersLeft,
    votersNeeded,
    electsLeader,
    failuresTolerated,
    failuresToleratedAfterRepair,
  } = answer
  const { usableBytes, usableBytesThen } = answer
  if (context.json) {
    context.value({
      summary,
      failed,
      unreadableBytes,
      votersLeft,
      votersNeeded,
      electsLeader,
      failuresTolerated,
      failuresToleratedAfterRepair,
      copyBytes,
      receivers,
      seconds,
      usableBytes,
      usableBytesThen,
    })
    return
  }
  context.line(shown(summary))
  const row = (label: string, text: string) => context.line(`${label.padEnd(12)}${text}`)
  row(
    'Unreadable',
    unreadableBytes === 0 ? 'nothing' : `at least ${humanBytes(unreadableBytes)} of files`,
  )
  const votes = `${count(votersLeft, 'vote')} left, ${votersNeeded} needed`
  const election = electsLeader ? ', after another leader is elected' : ''
  row('Changes', votersLeft >= votersNeeded ? `possible${election}` : `not possible: ${votes}`)
  const later =
    failuresToleratedAfterRepair > failuresTolerated
      ? `, ${failuresToleratedAfterRepair} after the repair`
      : ''
  row('Can lose', `${Math.max(0, failuresTolerated)} more${later}`)
  const { names } = await memberNames(context)
  row(
    'To copy',
    seconds === null
      ? 'nothing'
      : `${humanBytes(copyBytes)} to ${receivers.map((id) => names.get(id) ?? id).join(', ')}, done in about ${humanTime(seconds * 1000)}`,
  )
  row(
    'Free space',
    `${humanBytes(usableBytesThen)} for files (currently ${humanBytes(usableBytes)})`,
  )
}

/**
 * Prints how much more the cluster could store with `sizeBytes` of additional storage.
 *
 * @param name the node that would get the new disk, or undefined for a new node
 */
async function showRoom(
  context: CommandContext,
  name: string | undefined,
  sizeBytes: number,
): Promise<void> {
  const { signal } = context
  const { client } = await context.running()
  const { nodes } = await client.durability.listNodes({}, { signal })
  const found = nodes.filter((node) => name && (node.name === name || node.peerId.startsWith(name)))
  if (name !== undefined && found.length !== 1) {
    const what = `${found.length === 0 ? 'no' : 'more than one'} node is called ${shown(name)}`
    throw new DpsError('NOT_FOUND', what, { hint: 'list the nodes with: dps-node node ls' })
  }
  const request = { peerId: found[0]?.peerId ?? '', sizeBytes }
  const { usableBytes } = await client.durability.estimateRoom(request, { signal })
  if (context.json) return context.value({ sizeBytes, usableBytes })
  const what = `${humanBytes(sizeBytes)} ${name === undefined ? 'in a new node' : `more in ${shown(name)}`}`
  const isUseful = usableBytes >= sizeBytes / 1000
  context.line(
    isUseful
      ? `With ${what}, the cluster could store ${humanBytes(usableBytes)} more`
      : `With ${what}, the cluster would gain no capacity: each file is stored on several nodes, so the other nodes need more space too`,
  )
}

/** Runs `node drill`: makes a node simulate a failure for a limited time. */
export const nodeDrill: CliCommand = async (context, [given], options) => {
  const node = String(given)
  const { client } = await context.running()
  const request = { node, durationMs: Number(options.for ?? 0) }
  const { peerId, untilMs } = await client.monitor.runDrill(request, { signal: context.signal })
  const until = new Date(untilMs).toISOString()
  if (context.json) context.value({ event: 'drill', peerId, until })
  else context.line(`${shown(node)} is simulating a failure until ${until}`)
  context.note('watch how the other nodes respond: dps-node status')
}
