/** The button that restores an earlier version, a deleted item or a state from the history. */
import type { ReactNode } from 'react'
import { Button } from 'react-aria-components/Button'
import { Menu, MenuItem, MenuTrigger } from 'react-aria-components/Menu'
import { Popover } from 'react-aria-components/Popover'
import { nameOf, restoreCopy } from '../state/actions'
import { changeableFolders, mayUse, person, refusalToChangeAll } from '../state/person'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'

interface RestoreButtonProps {
  path: string
  /** Adds the item's name to the accessible name, for lists of different items. */
  isNamed?: boolean
  className?: string
  children?: ReactNode
  onRestore(): void
  /** Restores a copy to a path that must not exist yet. */
  onCopy(to: string): Promise<unknown>
}

/**
 * Restores an item in place. If the user may only read it, offers to restore a copy into one of
 * their writable folders instead.
 */
export function RestoreButton(props: RestoreButtonProps) {
  const {
    path,
    isNamed,
    className = 'btn tiny line',
    children = 'Restore',
    onRestore,
    onCopy,
  } = props
  const who = useStore(person)
  const refusal = refusalToChangeAll(who, path)
  const folders = changeableFolders(who)
  if (refusal === undefined) {
    return (
      <button
        type="button"
        className={className}
        aria-label={isNamed ? `Restore ${nameOf(path)}` : undefined}
        onClick={onRestore}
      >
        {children}
      </button>
    )
  }
  if (!mayUse(who, path)) return null
  if (folders.length === 0) return <span className="caption">Read-only for you</span>
  return (
    <MenuTrigger>
      <Button
        className={className}
        {...(isNamed && { 'aria-label': `Restore a copy of ${nameOf(path)}` })}
      >
        Restore a copy
      </Button>
      <Popover className="menu" placement="bottom end">
        <Menu aria-label="Restore a copy">
          {folders.map((folder) => (
            <MenuItem
              key={folder}
              textValue={folder}
              onAction={() => void restoreCopy(path, folder, onCopy)}
            >
              <Icon name="folder" small />
              <span className="cut">To {folder === '/' ? 'the top folder' : folder}</span>
            </MenuItem>
          ))}
        </Menu>
        <p className="caption">{refusal}</p>
      </Popover>
    </MenuTrigger>
  )
}
