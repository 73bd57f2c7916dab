/**
 * The `reset` command, which deletes a node's data after listing the files that exist nowhere else.
 */
import { toDpsError } from '../../base/index.js'
import { type ApiClient, hasDataDir } from '../../client/index.js'
import { type CliCommand, type CommandContext, noDataDirError } from '../api/context.js'
import { tilde } from '../output/errors.js'
import { count, someOf } from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { checkMountsEnded, setJournalsAside } from './mount-journals.js'
import { stopNode } from './status.js'

/** Maximum number of pins that are listed by name in the warning. */
const EXAMPLES = 5

/**
 * Implements `reset`: warns about data that would be lost, asks for confirmation, then stops the
 * node and erases its data. The identity is kept unless `--identity` is given.
 */
export const reset: CliCommand = async (context, _, options) => {
  context.requireOwnNode('reset')
  const { dataDir } = context.settings
  if (!hasDataDir(dataDir)) throw noDataDirError(dataDir)
  const identity = options.identity === true
  await checkMountsEnded(context, options.force === true)
  const losses = await dataLossWarnings(context)
  for (const loss of losses) context.note(`warning: ${loss}`)
  const place = tilde(dataDir)
  const what = identity ? 'all data and the identity' : 'all data'
  await confirmLoss(context, {
    warning: `this will delete ${what} in ${place}`,
    force: options.force === true,
    hint: 'continue with: --force',
  })
  await setJournalsAside(context)
  await stopNode(context)
  // Close any node running inside this process, because it also holds the data directory.
  await context.close()
  const { DataDir } = await import('../../store/index.js')
  await DataDir.erase(dataDir, { identity })
  if (context.json) context.value({ event: 'reset', dataDir, identityDeleted: identity })
  else context.line(`deleted ${what} in ${place}`)
}

/**
 * Returns warnings about data that would be lost if this node were erased, such as files that have
 * no other copy. Returns an empty list if nothing would be lost.
 */
export async function dataLossWarnings(
  context: CommandContext,
  connected?: ApiClient,
): Promise<string[]> {
  const losses: string[] = []
  try {
    const client = connected ?? (await context.node()).client
    const { signal } = context
    const { members, clusterId, peerId } = await client.cluster.clusterStatus({}, { signal })
    const disks = members.filter(({ machine }) => machine === peerId).length
    if (disks > 0) {
      losses.push(
        `the drive and its keys will remain on ${count(disks, 'protected disk')}, from which it can be restored; erase them separately`,
      )
    } else if (members.length > 1) {
      losses.push(
        `this node is a member of ${clusterId}; leave it first with: dps-node cluster leave`,
      )
    }
    const answer = await client.cluster.onlyCopies({}, { signal })
    if (answer.onlyCopies > 0) {
      const files = count(answer.onlyCopies, 'file')
      losses.push(
        `the only copies of ${files} are on this node: ${someOf(answer.examples, answer.onlyCopies)}`,
      )
    }
    const examples: string[] = []
    let onlyCopies = 0
    for await (const { name, cid } of client.content.pinList({}, { signal })) {
      onlyCopies++
      if (examples.length < EXAMPLES) examples.push(name || cid)
    }
    if (onlyCopies > 0) {
      const pins = count(onlyCopies, 'pin')
      losses.push(
        `${pins} on this node may have no copy elsewhere: ${someOf(examples, onlyCopies)}`,
      )
    }
    // If there are other members, they keep the names and keys of cold files, so no warning is
    // needed.
    const { vaults = [] } = members.length > 1 ? {} : await client.vaults.listVaults({}, { signal })
    for (const { summary } of vaults) {
      if (!summary?.coldBytes) continue
      losses.push(
        `the cold files in the vault '${summary.name}' can only be restored with its 24 recovery words, and only if a snapshot includes them; create one with: dps-node vault run`,
      )
    }
  } catch (error) {
    context.signal.throwIfAborted()
    losses.push(`could not check which files exist only on this node: ${toDpsError(error).message}`)
  }
  return losses
}
