/** The viewer's button for editing a text file. */
import type { Entry } from '../api/drive'
import { edited, isEditable } from '../state/editing'
import { mayChange, person } from '../state/person'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'

/** Opens the editor and calls `onEdit`. Renders nothing unless the user can edit the file. */
export function EditButton({ entry, onEdit }: { entry: Entry; onEdit(): void }) {
  if (!mayChange(useStore(person), entry.path) || !isEditable(entry)) return null
  const edit = () => {
    onEdit()
    edited.set({ path: entry.path })
  }
  return (
    <button type="button" className="btn icon" aria-label="Edit" title="Edit" onClick={edit}>
      <Icon name="rename" />
    </button>
  )
}
