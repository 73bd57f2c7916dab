/**
 * Copies text to the clipboard. Falls back to `execCommand` on pages without TLS, where
 * `navigator.clipboard` is unavailable.
 */
export async function copyText(text: string): Promise<void> {
  if (isSecureContext) return navigator.clipboard.writeText(text)
  const onCopy = (event: ClipboardEvent) => {
    event.clipboardData?.setData('text/plain', text)
    event.preventDefault()
    // Stop the drive's own handlers from copying the selected files instead.
    event.stopImmediatePropagation()
  }
  addEventListener('copy', onCopy, { capture: true })
  document.execCommand('copy')
  removeEventListener('copy', onCopy, { capture: true })
}
