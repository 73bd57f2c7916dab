/** Tracks what the text editor has open. The editor itself is loaded on demand. */
import { type Entry, isPresent } from '../api/drive'
import { previewOf } from '../preview/kinds'
import { ownDraftKey, removeDrafts } from './drafts'
import { Store } from './store'

/** An existing file, a stored draft, or a file that the user has yet to name. */
export type EditTarget =
  | { readonly path: string }
  | { readonly draftKey: string; readonly movedTo?: string | undefined }
  | { readonly folder: string; readonly extension: '.md' | '.txt' }

export const edited = new Store<EditTarget | undefined>(undefined)

/** Returns whether an entry is the current version of a text file in the drive. */
export function isEditable(entry: Entry): boolean {
  return previewOf(entry) === 'text' && isPresent(entry) && entry.guestUrl === undefined
}

/**
 * Deletes the drafts of other users, and reopens the editor if this tab was reloaded with unsaved
 * text. Call this after each login.
 */
export function resumeEditing(user: string): void {
  removeDrafts(user)
  const draftKey = ownDraftKey()
  if (draftKey !== undefined && !edited.value) edited.set({ draftKey })
}
