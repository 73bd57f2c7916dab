/** Finds the member of the drive whose `api.public_url` links can use. */
import type { AbortOptions } from '../base/index.js'
import type { ClusterMembers, NodeReports } from '../metadata/index.js'
import { isLoopback } from '../parsing/index.js'

/** Each response carries the reports of other members too, so it is enough to ask a few. */
const ASKED_MAX = 8

/**
 * Returns the public URL of another member that is online and is not leaving, or undefined if there
 * is none. All members choose the same one, preferring machines that are always on.
 */
export async function memberPublicUrl(
  {
    members,
    reports,
  }: {
    members: Pick<ClusterMembers, 'records' | 'others'>
    reports: Pick<NodeReports, 'of' | 'pull'>
  },
  options: AbortOptions = {},
): Promise<string | undefined> {
  const others = members.others()
  const peerIds = members.records
    .filter(({ peerId, state }) => others.includes(peerId) && state === 'online')
    .filter(({ leaving, draining }) => !leaving && !draining)
    .sort((a, b) => Number(a.kind === 'part-time') - Number(b.kind === 'part-time'))
    .map(({ peerId }) => peerId)
  // Reports are kept only in memory, so they are missing just after a start or a join.
  const unknown = peerIds.filter((peerId) => reports.of(peerId) === undefined)
  await reports.pull(unknown.slice(0, ASKED_MAX), options)
  return peerIds
    .map((peerId) => URL.parse(reports.of(peerId)?.machine?.publicUrl ?? ''))
    .find((url) => url !== null && isForOthers(url))?.origin
}

function isForOthers({ protocol, hostname }: URL): boolean {
  const isLocal = hostname === 'localhost' || isLoopback(hostname.replace(/^\[|\]$/g, ''))
  return /^https?:$/.test(protocol) && !isLocal
}
