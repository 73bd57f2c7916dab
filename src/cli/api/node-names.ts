/** The names by which commands show members to people. */
import { shown } from '../output/format.js'
import type { CommandContext } from './context.js'

/** The names that only one member has, by peer id. Empty if the caller may not see the members. */
export async function nodeNames(context: CommandContext): Promise<Map<string, string>> {
  const { client } = await context.node()
  const status = await client.cluster.clusterStatus({}, { signal: context.signal }).catch(() => {})
  const members = status?.members ?? []
  const named = members.filter(
    ({ name }) => name !== '' && members.filter((other) => other.name === name).length === 1,
  )
  return new Map(named.map(({ peerId, name }) => [peerId, shown(name)]))
}
