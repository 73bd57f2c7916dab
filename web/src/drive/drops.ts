/** Moves entries that are dragged inside the app, and uploads files that come from outside. */
import type { DragItem, DropItem, DropOperation, Key } from '@react-types/shared'
import { moveInto } from '../state/actions'
import { uploadDropped } from '../state/choose-files'
import { mayChange, person } from '../state/person'

/** Marks entries of the drive while they are dragged. */
const PATHS_TYPE = 'application/x-dps-paths'

interface Types {
  has(type: string): boolean
}

export function dragItems(paths: readonly Key[]): DragItem[] {
  return [{ [PATHS_TYPE]: JSON.stringify(paths), 'text/plain': paths.join('\n') }]
}

export function isInternal(types: Types): boolean {
  return types.has(PATHS_TYPE)
}

/** Returns what a drop into a folder would do. */
export function operationFor(types: Types, folder: string): DropOperation {
  if (!mayChange(person.value, folder)) return 'cancel'
  return isInternal(types) ? 'move' : 'copy'
}

export async function dropInto(folder: string, items: readonly DropItem[]): Promise<void> {
  const [first] = items
  if (first?.kind === 'text' && isInternal(first.types)) {
    await moveInto(JSON.parse(await first.getText(PATHS_TYPE)), folder)
  } else await uploadDropped(folder)
}
