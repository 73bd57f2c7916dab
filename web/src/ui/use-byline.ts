import type { Author } from '../api/drive'
import { useDisplayName } from '../state/person'
import { useStore } from '../state/store'
import { system } from '../state/system'

/**
 * Returns a phrase that says who made a change: `by mira`, or `via attic` if only the node is
 * known. Returns an empty string if neither is known.
 */
export function useByline(author: Author | undefined): string {
  const members = useStore(system)?.cluster.members ?? []
  const actor = useDisplayName(author?.actor ?? '')
  if (actor) return `by ${actor}`
  const name = members.find(({ peerId }) => peerId === author?.node)?.name
  return name ? `via ${name}` : ''
}
