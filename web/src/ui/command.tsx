/** Shows a command as it must be typed. */
import { commandIn, howToGetProgram } from '../../../src/base/command-form'
import { useCommandForm } from '../state/commands'

/** @param isElsewhere true if the command is for another machine than that of this node */
export function Command({ words = '', isElsewhere = false }) {
  const form = useCommandForm()
  return <code>{commandIn(isElsewhere ? { ...form, nodeFlag: '' } : form, words)}</code>
}

/** Says how the program gets onto another machine. */
export function GetProgram() {
  const [text, command] = howToGetProgram(useCommandForm())
  return (
    <p className="muted small">
      {text.replace(/^if/, 'If')}: <code>{command}</code>
    </p>
  )
}
