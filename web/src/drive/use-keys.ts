/** Global keyboard shortcuts, which work everywhere except in text fields, menus and dialogs. */
import { useEffect, useRef } from 'react'
import { setInteractionModality } from 'react-aria/useFocusVisible'
import { type Entry, parentOf } from '../api/drive'
import { uploadFiles } from '../state/choose-files'
import { clipboard, paste } from '../state/clipboard'
import { edited } from '../state/editing'
import { person, refusalToChange } from '../state/person'
import { openFolder, place } from '../state/place'
import { isPrompting } from '../state/prompt'
import { showToast, undoLast } from '../state/toasts'
import { isForPage } from '../ui/shortcuts'
import { type Command, matchesKeys } from './commands'

interface KeysInit {
  commands: readonly Command[]
  chosen: readonly Entry[]
  /** Disables the shortcuts, for example on a page without files. */
  isOff: boolean
  onPreview(entry: Entry): void
  onHelp(): void
}

/**
 * Type-ahead timeout. For this long after a key press, a space counts as part of the name being
 * typed rather than as a shortcut.
 */
const TYPING_MS = 1000

/**
 * Commands whose shortcuts are handled elsewhere: `open` by the list, and `paste` by the browser's
 * paste event.
 */
const OTHERS = new Set(['open', 'paste'])

/** Like {@link isForPage}, but also false while the code of a dialog is still loading. */
function isForList(event: Event): boolean {
  return isForPage(event) && edited.value === undefined && !isPrompting()
}

const MOVES = new Set(['ArrowDown', 'ArrowUp', 'Home', 'End', 'PageDown', 'PageUp'])

/**
 * Moves the focus to the list on a navigation or type-ahead key, so that these keys still work
 * after a click outside the list.
 *
 * @returns whether the key was handled
 */
function enterList(event: KeyboardEvent): boolean {
  const isLetter = /^[\p{L}\p{N}]$/u.test(event.key)
  if (event.ctrlKey || event.metaKey || event.altKey) return false
  if (!MOVES.has(event.key) && !isLetter) return false
  document.querySelector<HTMLElement>('.list')?.focus()
  // The first arrow key only focuses the list, but a letter is replayed for type-ahead.
  if (isLetter) document.activeElement?.dispatchEvent(new KeyboardEvent(event.type, event))
  event.preventDefault()
  return true
}

/**
 * Installs the drive's global keyboard shortcuts and paste handler while the component is mounted.
 */
export function useKeys(init: KeysInit): void {
  const latest = useRef(init)
  latest.current = init
  useEffect(() => {
    let typedAt = Number.NEGATIVE_INFINITY
    const onKey = (event: KeyboardEvent) => {
      const { commands, chosen, isOff, onPreview, onHelp } = latest.current
      if (isOff || !isForList(event)) return
      if (event.target === document.body && enterList(event)) return
      const [first] = chosen
      const isTyping = event.timeStamp - typedAt < TYPING_MS
      if (event.key.length === 1 && (event.key !== ' ' || isTyping)) typedAt = event.timeStamp
      if (matchesKeys(event, 'Ctrl c') && getSelection()?.isCollapsed === false) return
      const command = commands.find(
        ({ id, keys }) => !OTHERS.has(id) && keys && matchesKeys(event, keys),
      )
      const refusal = command?.refusal(chosen)
      if (refusal !== undefined) showToast(refusal)
      else if (command?.isPossible(chosen)) command.run(chosen)
      else if (
        !isTyping &&
        matchesKeys(event, 'Space') &&
        chosen.length === 1 &&
        first?.kind === 'file'
      ) {
        onPreview(first)
      } else if (event.key === '?') onHelp()
      else if (matchesKeys(event, 'Ctrl z')) undoLast()
      else if (matchesKeys(event, 'Backspace') && place.value !== '/') {
        openFolder(parentOf(place.value))
      } else return
      // React Aria doesn't see this key press, so set the modality here. Otherwise the next folder
      // wouldn't get the keyboard focus.
      setInteractionModality('keyboard')
      event.preventDefault()
      event.stopPropagation()
    }
    const onPaste = (event: ClipboardEvent) => {
      if (latest.current.isOff || !isForList(event)) return
      const files = [...(event.clipboardData?.files ?? [])]
      const refusal = refusalToChange(person.value, place.value)
      if (refusal && files.length > 0) showToast(refusal)
      else if (files.length > 0) uploadFiles(files, place.value)
      else if (clipboard.value.items.size > 0) paste(place.value)
    }
    // Listen in the capture phase, because the list would use the space bar for selection.
    addEventListener('keydown', onKey, { capture: true })
    addEventListener('paste', onPaste)
    return () => {
      removeEventListener('keydown', onKey, { capture: true })
      removeEventListener('paste', onPaste)
    }
  }, [])
}
