/** Controls for whether a person sees a folder's past from before they had access to it. */
import { accessAt } from '../../../src/base/write-scope'
import { parentOf } from '../api/drive'
import type { User } from '../api/people'
import type { AccessEdit } from '../state/access'
import { displayNameOf } from '../state/person'

interface NewPastChoiceProps {
  isShown: boolean
  onChange(isShown: boolean): void
}

/** Offers to include the past in a new permission. */
export function NewPastChoice({ isShown, onChange }: NewPastChoiceProps) {
  return (
    <div className="past-choice">
      <label>
        <input type="checkbox" checked={isShown} onChange={() => onChange(!isShown)} />
        Also show versions, trash and history from before they had access
      </label>
    </div>
  )
}

interface PastChoiceProps {
  user: User
  path: string
  showsPath?: boolean
  onEdit(edit: AccessEdit): Promise<unknown>
}

/**
 * Shows whether a person sees the past of a folder. It can be changed on the folder that was shared
 * with them, unless a folder above it shows its past.
 */
export function PastChoice({ user, path, showsPath, onEdit }: PastChoiceProps) {
  const showsAt = (at: string) => accessAt({ paths: user.pastPaths }, at) !== 'none'
  const isShown = showsAt(path)
  const isInherited = path !== '/' && showsAt(parentOf(path))
  const folder = path === '/' ? 'the whole drive' : path
  const text = `Sees the past ${showsPath ? `of ${folder} ` : ''}from before it was shared`
  if (isInherited || !user.paths.includes(path))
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
