/** A text field with a copy button. */

import { showToast } from '../state/toasts'
import { copyText } from './copy-text'
import { Icon } from './icons'

/**
 * Shows a text with a button that copies it to the clipboard.
 *
 * @param name what the text is, such as `link`, for the button's label and the toast
 */
export function CopyableText({ text, name }: { text: string; name: string }) {
  const copy = async () => {
    await copyText(text)
    showToast(`Copied the ${name}`)
  }
  return (
    <code className="flex copied">
      <span className="cut grow">{text}</span>
      <button
        type="button"
        className="btn icon tiny"
        aria-label={`Copy the ${name}`}
        onClick={copy}
      >
        <Icon name="copy" small />
      </button>
    </code>
  )
}
