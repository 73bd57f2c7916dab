/**
 * Decides whether a global shortcut may take a key press or a paste. It looks for open dialogs
 * instead of relying on the event's target, because a dialog loses the focus to the page when its
 * focused button disappears.
 */

const FIELDS = 'input, textarea, select, [contenteditable], [role="menu"]'

function isFree({ target }: Event, dialogs: string): boolean {
  const isInField = target instanceof Element && target.closest(FIELDS) !== null
  return !isInField && document.querySelector(dialogs) === null
}

/** Returns false in a field or a menu, and while the viewer, the editor or a dialog is open. */
export function isForPage(event: Event): boolean {
  return isFree(event, '.viewer-back')
}

/** Returns false in a field or a menu, and while a dialog is open on top of the viewer. */
export function isForViewer(event: Event): boolean {
  return isFree(event, '.viewer-back > .box')
}
