import type { Author } from '../api/drive'
import { useStore } from '../state/store'
import { system } from '../state/system'

/** Says who has made a change: `by mira`, or `through attic` if only the node is known. Empty if neither is. */
export function useByline(author: Author | undefined): string {
  const members = useStore(system)?.cluster.members ?? []
  if (author?.actor) return `by ${author.actor}`
  const name = members.find(({ peerId }) => peerId === author?.node)?.name
  return name ? `through ${name}` : ''
}
