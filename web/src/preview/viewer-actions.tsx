/** The file commands in the full-page viewer. */
import { useEffect, useEffectEvent } from 'react'
import type { Entry } from '../api/drive'
import { type Command, matchesKeys } from '../drive/commands'
import { starred } from '../state/stars'
import { useStore } from '../state/store'
import { showToast, undoLast } from '../state/toasts'
import { Icon } from '../ui/icons'
import { isForViewer } from '../ui/shortcuts'

const OFFERED = ['share', 'star', 'unstar', 'remove']

interface ViewerActionsProps {
  commands: readonly Command[]
  /** The photo with all its files, which Delete covers. */
  item: Entry
  /** What Share and Star apply to, which is the file on the screen. */
  shown: Entry
}

/** Offers Share, Star and Delete, with their shortcuts, as far as the user may run them. */
export function ViewerActions({ commands, item, shown }: ViewerActionsProps) {
  useStore(starred)
  const offered = commands.filter(({ id }) => OFFERED.includes(id))
  const chosenFor = ({ id }: Command) => [id === 'remove' ? item : shown]
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    // A key that is held down would delete one photo after another.
    if (event.repeat || !isForViewer(event)) return
    const command = offered.find(({ keys }) => keys && matchesKeys(event, keys))
    const refusal = command?.refusal(chosenFor(command))
    if (refusal !== undefined) showToast(refusal)
    else if (command?.isPossible(chosenFor(command))) command.run(chosenFor(command))
    else if (matchesKeys(event, 'Ctrl z')) undoLast()
    else return
    event.preventDefault()
  })
  useEffect(() => {
    addEventListener('keydown', onKey)
    return () => removeEventListener('keydown', onKey)
  }, [])
  const possible = offered.filter((command) => command.isPossible(chosenFor(command)))
  if (possible.length === 0) return null
  return (
    <div className="viewer-actions">
      {possible.map((command) => (
        <button
          type="button"
          // The two commands for stars share one button, so that it keeps the focus.
          key={command.icon}
          className={`btn icon ${command.id}-action`}
          aria-label={command.title}
          title={command.title}
          onClick={() => command.run(chosenFor(command))}
        >
          <Icon name={command.icon} />
        </button>
      ))}
    </div>
  )
}
