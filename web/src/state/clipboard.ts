/**
 * The app's clipboard of cut or copied entries. Pasting moves or copies them into the current
 * folder.
 */
import type { Entry } from '../api/drive'
import { copyInto, moveInto } from './actions'
import { person, refusalToChange } from './person'
import { Store } from './store'
import { showToast } from './toasts'

export interface Clipboard {
  readonly paths: ReadonlySet<string>
  readonly isCut: boolean
}

const EMPTY: Clipboard = { paths: new Set(), isCut: false }

export const clipboard = new Store(EMPTY)

/** Puts entries on the app's clipboard, to be moved (`isCut`) or copied by the next paste. */
export function take(entries: readonly Entry[], { isCut }: { isCut: boolean }): void {
  clipboard.set({ paths: new Set(entries.map(({ path }) => path)), isCut })
  // Overwrite the system clipboard, because any local files copied earlier would be pasted instead.
  void navigator.clipboard?.writeText(entries.map(({ name }) => name).join('\n')).catch(() => {})
}

/** Empties the app's clipboard, cancelling a pending move or copy. */
export function clearClipboard(): void {
  clipboard.set(EMPTY)
}

/** Copies or moves the clipboard's entries into `folder`. A move also clears the clipboard. */
export function paste(folder: string): void {
  const { paths, isCut } = clipboard.value
  const refusal = refusalToChange(person.value, folder)
  if (refusal !== undefined) showToast(refusal)
  else if (!isCut) void copyInto([...paths], folder)
  else {
    void moveInto([...paths], folder)
    clearClipboard()
  }
}
