/**
 * State of the toasts, which are short messages shown one at a time at the bottom of the page. Many
 * have an undo button.
 */
import { Store } from './store'

export interface Toast {
  readonly id: number
  readonly text: string
  /** Undoes the change that the toast reports. */
  readonly undo?: () => void
}

export const toast = new Store<Toast | undefined>(undefined)

/** Undoes the most recent undoable change. It stays available after its toast has disappeared. */
let lastUndo: (() => void) | undefined
let lastId = 0

/** Shows a toast, replacing the current one. If `undo` is given, the toast has an undo button. */
export function showToast(text: string, { undo }: Pick<Toast, 'undo'> = {}): void {
  const once = undo && (() => undoOnce(undo))
  lastUndo = once ?? lastUndo
  toast.set({ id: ++lastId, text, ...(once && { undo: once }) })
}

/** Dismisses the current toast. */
export function dismissToast(): void {
  toast.set(undefined)
}

/** Undoes the most recent undoable change, even if its toast has disappeared. */
export function undoLast(): void {
  lastUndo?.()
}

function undoOnce(undo: () => void): void {
  lastUndo = undefined
  toast.set(undefined)
  undo()
}
