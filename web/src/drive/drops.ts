/**
 * Handles drag and drop: entries dragged within the app are moved, and files dragged in from
 * outside are uploaded.
 */
import type { DragItem, DropItem, DropOperation } from '@react-types/shared'
import { uploadDropped } from '../state/choose-files'
import { mayChange, person } from '../state/person'
import { type Movable, relocate } from '../state/relocate'

/** MIME type that identifies a drag of entries from the drive. */
const PATHS_TYPE = 'application/x-dps-paths'

interface Types {
  has(type: string): boolean
}

/** Builds the drag payload for these entries. */
export function dragItems(entries: readonly Movable[]): DragItem[] {
  const items = entries.map(({ path, kind, sizeBytes, changedAt }) => ({
    path,
    kind,
    sizeBytes,
    changedAt,
  }))
  const text = items.map(({ path }) => path).join('\n')
  return [{ [PATHS_TYPE]: JSON.stringify(items), 'text/plain': text }]
}

/** Returns whether a drag carries entries from the drive rather than files from outside the app. */
export function isInternal(types: Types): boolean {
  return types.has(PATHS_TYPE)
}

/** Returns whether a drop into a folder would move, upload (`copy`) or be rejected (`cancel`). */
export function operationFor(types: Types, folder: string): DropOperation {
  if (!mayChange(person.value, folder)) return 'cancel'
  return isInternal(types) ? 'move' : 'copy'
}

/** Handles a drop by moving the dragged entries, or uploading the dragged files, into `folder`. */
export async function dropInto(folder: string, items: readonly DropItem[]): Promise<void> {
  const [first] = items
  if (first?.kind === 'text' && isInternal(first.types)) {
    await relocate('move', JSON.parse(await first.getText(PATHS_TYPE)), folder)
  } else await uploadDropped(folder)
}
