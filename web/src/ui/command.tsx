/** Components that show CLI commands exactly as the user must type them. */
import { commandIn, howToGetProgram } from '../../../src/base/command-form'
import { useCommandForm } from '../state/commands'

/**
 * Shows a `dps-node` command with the arguments in `words`.
 *
 * @param isElsewhere true if the command is to be run on a machine other than this node's
 */
export function Command({ words = '', isElsewhere = false }) {
  const form = useCommandForm()
  return <code>{commandIn(isElsewhere ? { ...form, nodeFlag: '' } : form, words)}</code>
}

/** Explains how to install `dps-node` on another machine. */
export function GetProgram() {
  const [text, command] = howToGetProgram(useCommandForm())
  return (
    <p className="muted small">
      {text.replace(/^if/, 'If')}: <code>{command}</code>
    </p>
  )
}
