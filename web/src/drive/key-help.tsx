/** The keyboard shortcut reference, which the `?` key opens. */
import { MessageBox } from '../ui/message-box'
import { type Command, shownKeys } from './commands'

const LIST_KEYS = [
  ['↑ ↓', 'Go to another entry'],
  ['Letters', 'Go to the entry with this name'],
  ['Shift ↑ ↓', 'Select several'],
  ['Ctrl A', 'Select all'],
  ['Space', 'Preview. Then ← and → show the next file'],
  ['Backspace', 'One folder up'],
  ['Esc', 'Close, or select nothing'],
] as const

const APP_KEYS = [
  ['/', 'Search'],
  ['Ctrl Z', 'Undo the last change'],
  ['?', 'Show these keys'],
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
    <MessageBox title="Keys" isOpen={isOpen} onClose={onClose}>
      <h2 className="lead">Keys</h2>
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
