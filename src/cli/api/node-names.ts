/** Looks up the display names of cluster members for command output. */
import type { ClusterStatusResponse } from '../../api-protocol/index.js'
import { shown } from '../output/format.js'
import type { CommandContext } from './context.js'

type Member = ClusterStatusResponse['members'][number]

export interface MemberNames {
  /** Names by peer id, without the names that aren't unique. */
  names: Map<string, string>
  /** Whether some members are protected disks, so that a number of failures counts disks. */
  hasDisks: boolean
}

/** Fetches the names of the members. There are none if the caller isn't allowed to list them. */
export async function memberNames(context: CommandContext): Promise<MemberNames> {
  const { client } = await context.node()
  const status = await client.cluster.clusterStatus({}, { signal: context.signal }).catch(() => {})
  const members = status?.members ?? []
  const named = members.filter(
    ({ name }) => name !== '' && members.filter((other) => other.name === name).length === 1,
  )
  return {
    names: new Map(named.map((each) => [each.peerId, displayName(context, members, each)])),
    hasDisks: members.some(({ machine }) => machine !== ''),
  }
}

/**
 * Returns a member's name for output, which is empty if it has none. A disk member is shown as its
 * machine and folder, and by its own name only with `--verbose`.
 */
export function displayName(
  { verbose }: Pick<CommandContext, 'verbose'>,
  members: readonly Member[],
  { name, machine, diskPath }: Member,
): string {
  if (machine === '' || verbose) return shown(name)
  const host = members.find(({ peerId }) => peerId === machine)?.name || machine
  return shown(`${host} (${diskPath === '' ? 'one of its disks' : `disk ${diskPath}`})`)
}

/** Checks whether a text ends with the internal name that a disk member announces to its peers. */
export const isDiskName = (text: string) => /-disk\d+$/.test(text)
