/** The keyboard shortcut reference, which the `?` key opens. */
import { MessageBox } from '../ui/message-box'
import { type Command, shownKeys } from './commands'

const LIST_KEYS = [
  ['↑ ↓', 'Go to the previous or next item'],
  ['Letters', 'Jump to an item by name'],
  ['Shift ↑ ↓', 'Extend the selection'],
  ['Ctrl A', 'Select all'],
  ['Space', 'Preview (use ← and → to switch files)'],
  ['Backspace', 'Go to the parent folder'],
  ['Esc', 'Close, or clear the selection'],
] as const

const APP_KEYS = [
  ['/', 'Search'],
  ['Ctrl Z', 'Undo the last change'],
  ['?', 'Show keyboard shortcuts'],
] as const

interface KeyHelpProps {
  commands: readonly Command[]
  isOpen: boolean
  onClose(): void
}

/** Shows a dialog that lists all keyboard shortcuts. */
export function KeyHelp({ commands, isOpen, onClose }: KeyHelpProps) {
  const ofCommands = commands.flatMap(({ keys, title }) => (keys ? [[keys, title] as const] : []))
  return (
    <MessageBox title="Keyboard shortcuts" isOpen={isOpen} onClose={onClose}>
      <h2 className="lead">Keyboard shortcuts</h2>
      <div className="keys">
        <Keys keys={[...LIST_KEYS, ...APP_KEYS]} />
        <Keys keys={ofCommands} />
      </div>
    </MessageBox>
  )
}

function Keys({ keys }: { keys: readonly (readonly [keys: string, meaning: string])[] }) {
  return (
    <dl>
      {keys.map(([key, meaning]) => (
        <div key={key}>
          <dt>
            <kbd>{shownKeys(key)}</kbd>
          </dt>
          <dd>{meaning}</dd>
        </div>
      ))}
    </dl>
  )
}
