/** The indicator in the file list that shows the state of a file's copies. */
import type { Placement } from '../api/drive'
import { useStore } from '../state/store'
import { system } from '../state/system'
import { plural } from './format'

type CopyState = 'there' | 'half' | 'away' | 'lost'

/**
 * Returns the state of each copy of a file. A copy is `lost` if its node and all other nodes that
 * store the file are offline.
 */
function copyStates(
  { holders, pendingHolders }: Placement,
  isOnline: (peerId: string) => boolean,
): CopyState[] {
  const isReadable = holders.some(isOnline)
  const missing = isReadable ? 'away' : 'lost'
  return [
    ...holders.map((peerId) => (isOnline(peerId) ? 'there' : missing)),
    ...pendingHolders.map(() => 'half' as const),
  ].sort((a, b) => ORDER.indexOf(a) - ORDER.indexOf(b))
}

const ORDER: readonly CopyState[] = ['there', 'half', 'away', 'lost']

function describeCopies(states: readonly CopyState[]): string {
  const count = (state: CopyState) => states.filter((each) => each === state).length
  if (count('lost') > 0) return 'Unavailable: all machines that store this file are offline'
  const others = [
    count('half') > 0 && `${count('half')} in progress`,
    count('away') > 0 && `${count('away')} offline`,
  ]
  return [plural(count('there'), 'copy', 'copies'), ...others].filter(Boolean).join(', ')
}

/**
 * Draws a file's copies as blocks whose shapes show their states, or a label if the file is in cold
 * storage.
 */
export function Copies({ placement }: { placement: Placement }) {
  const members = useStore(system)?.cluster.members ?? []
  if (placement.vault !== undefined) {
    const isPart = placement.holders.length > 0
    const title = `${isPart ? 'Part of this file' : 'This file'} is only in cold storage (“${placement.vault}”)`
    return (
      <span className="caption" title={title}>
        {isPart ? 'Partly cold' : 'Cold'}
      </span>
    )
  }
  const away = members.filter(({ state }) => state !== 'online').map(({ peerId }) => peerId)
  const states = copyStates(placement, (peerId) => !away.includes(peerId))
  const text = describeCopies(states)
  return (
    <span className="pips" role="img" aria-label={text} title={text}>
      {states.map((state, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: blocks have no identity
        <i key={index} className={state === 'there' ? 'pip' : `pip ${state}`} />
      ))}
    </span>
  )
}
