/** Looks up the display names of cluster members for command output. */
import { shown } from '../output/format.js'
import type { CommandContext } from './context.js'

/**
 * Returns a map from peer id to member name, leaving out names that aren't unique. The map is empty
 * if the caller isn't allowed to list the members.
 */
export async function nodeNames(context: CommandContext): Promise<Map<string, string>> {
  const { client } = await context.node()
  const status = await client.cluster.clusterStatus({}, { signal: context.signal }).catch(() => {})
  const members = status?.members ?? []
  const named = members.filter(
    ({ name }) => name !== '' && members.filter((other) => other.name === name).length === 1,
  )
  return new Map(named.map(({ peerId, name }) => [peerId, shown(name)]))
}
