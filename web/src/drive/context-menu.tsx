/** The context menu of the file list. */
import { useRef } from 'react'
import { Menu, MenuItem } from 'react-aria-components/Menu'
import { Popover } from 'react-aria-components/Popover'
import { Separator } from 'react-aria-components/Separator'
import type { Entry } from '../api/drive'
import { Icon } from '../ui/icons'
import { type Command, shownKeys } from './commands'

export interface MenuPlace {
  readonly x: number
  readonly y: number
}

interface ContextMenuProps {
  place: MenuPlace | undefined
  commands: readonly Command[]
  chosen: readonly Entry[]
  onClose(): void
}

/**
 * Shows the commands that are available for the selection, in a menu at the pointer's position, and
 * explains why others are missing.
 */
export function ContextMenu({ place, commands, chosen, onClose }: ContextMenuProps) {
  const anchor = useRef<HTMLSpanElement>(null)
  const possible = commands.filter((command) => !command.isKeyOnly && command.isPossible(chosen))
  const refusal = place && commands.findLast((command) => command.refusal(chosen))?.refusal(chosen)
  return (
    <>
      <span ref={anchor} className="anchor" style={{ left: place?.x ?? 0, top: place?.y ?? 0 }} />
      <Popover
        className="menu"
        aria-label="Actions"
        triggerRef={anchor}
        isOpen={place !== undefined && possible.length > 0}
        onOpenChange={(isOpen) => !isOpen && onClose()}
        placement="bottom start"
        offset={0}
      >
        <Menu aria-label="Actions" onClose={onClose}>
          {possible.flatMap((command) => [
            ...(command.isDanger ? [<Separator key="line" />] : []),
            <MenuItem
              key={command.id}
              id={command.id}
              className={command.isDanger ? 'bad' : ''}
              textValue={command.title}
              onAction={() => command.run(chosen)}
            >
              <Icon name={command.icon} small />
              {command.title}
              {command.keys && <kbd>{shownKeys(command.keys)}</kbd>}
            </MenuItem>,
          ])}
        </Menu>
        {refusal && <p className="caption">Some actions aren’t available. {refusal}</p>}
      </Popover>
    </>
  )
}
