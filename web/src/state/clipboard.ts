/**
 * The app's clipboard of cut or copied entries. Pasting moves or copies them into the current
 * folder.
 */
import type { Entry } from '../api/drive'
import { whatOf } from './actions'
import { person, refusalToChange } from './person'
import { type Movable, relocate } from './relocate'
import { Store } from './store'
import { showToast } from './toasts'

export interface Clipboard {
  /** The entries by path. */
  readonly items: ReadonlyMap<string, Movable>
  readonly isCut: boolean
}

const EMPTY: Clipboard = { items: new Map(), isCut: false }

export const clipboard = new Store(EMPTY)

/** Puts entries on the app's clipboard, to be moved (`isCut`) or copied by the next paste. */
export function take(entries: readonly Entry[], { isCut }: { isCut: boolean }): void {
  const items = new Map(entries.map((entry) => [entry.path, entry]))
  clipboard.set({ items, isCut })
  showToast(`To ${isCut ? 'move' : 'copy'} ${whatOf([...items.keys()])}, open a folder and paste`)
  // Overwrite the system clipboard, because any local files copied earlier would be pasted instead.
  void navigator.clipboard?.writeText(entries.map(({ name }) => name).join('\n')).catch(() => {})
}

/** Empties the app's clipboard, cancelling a pending move or copy. */
export function clearClipboard(): void {
  clipboard.set(EMPTY)
}

/**
 * Copies or moves the clipboard's entries into `folder`. A move also clears the clipboard, unless it
 * is refused or cancelled.
 */
export function paste(folder: string): void {
  const { items, isCut } = clipboard.value
  const refusal = refusalToChange(person.value, folder)
  if (refusal !== undefined) showToast(refusal)
  else {
    const onStart = isCut ? clearClipboard : undefined
    void relocate(isCut ? 'move' : 'copy', [...items.values()], folder, onStart)
  }
}
