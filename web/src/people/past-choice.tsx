/** Controls for whether a person sees a folder's past from before they had access to it. */
import { accessAt } from '../../../src/base/write-scope'
import { parentOf } from '../api/drive'
import { canHidePast, type User } from '../api/people'
import type { AccessEdit } from '../state/access'
import { displayNameOf } from '../state/person'
import { useQuery } from '../state/use-query'

/** Returns false while a machine of the drive is too old to hide the past of a shared folder. */
export function useCanHidePast(): boolean {
  return useQuery((signal) => canHidePast({ signal }), '').value ?? true
}

interface NewPastChoiceProps {
  canHide: boolean
  isShown: boolean
  onChange(isShown: boolean): void
}

/** Offers to include the past in a new permission, or says that it can't be left out. */
export function NewPastChoice({ canHide, isShown, onChange }: NewPastChoiceProps) {
  return (
    <div className="past-choice">
      {canHide ? (
        <label>
          <input type="checkbox" checked={isShown} onChange={() => onChange(!isShown)} />
          Also show versions, trash and history from before they had access
        </label>
      ) : (
        <p className="warn">
          They will also see earlier versions, trash and history. To hide those, update all machines
          of this drive first.
        </p>
      )}
    </div>
  )
}

interface PastChoiceProps {
  user: User
  path: string
  canHide: boolean
  showsPath?: boolean
  onEdit(edit: AccessEdit): Promise<unknown>
}

/**
 * Shows whether a person sees the past of a folder. It can be changed on the folder that was shared
 * with them, unless a folder above it shows its past.
 */
export function PastChoice({ user, path, canHide, showsPath, onEdit }: PastChoiceProps) {
  const showsAt = (at: string) => accessAt({ paths: user.pastPaths }, at) !== 'none'
  const isShown = !canHide || showsAt(path)
  const isInherited = path !== '/' && showsAt(parentOf(path))
  const folder = path === '/' ? 'the whole drive' : path
  const text = `Sees the past ${showsPath ? `of ${folder} ` : ''}from before it was shared`
  if (!canHide || isInherited || !user.paths.includes(path))
    return isShown && <span className="past-choice caption">{text}</span>
  return (
    <span className="past-choice caption">
      <label>
        <input
          type="checkbox"
          aria-label={`${displayNameOf(user)}: ${text}`}
          checked={isShown}
          onChange={() => void onEdit(isShown ? { hidePast: [path] } : { showPast: [path] })}
        />
        {text}
      </label>
    </span>
  )
}
