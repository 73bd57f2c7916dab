/** The overflow menu of the phone layout. */
import { Button } from 'react-aria-components/Button'
import { Menu, MenuItem, MenuTrigger } from 'react-aria-components/Menu'
import { Popover } from 'react-aria-components/Popover'
import { person, seesEverything, useIsOwner } from '../state/person'
import { historyOf } from '../state/place'
import { useStore } from '../state/store'
import { system } from '../state/system'
import { changeTheme } from '../state/theme'
import { useIsOffered } from '../state/usable-pages'
import { plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { logOut } from './log-out'

/** Renders the "More" menu, with the pages and actions that don't fit in a phone's bottom bar. */
export function MoreMenu() {
  const who = useStore(person)
  const isOwner = useIsOwner()
  const isOffered = useIsOffered()
  const lacking = useStore(system)?.lacking ?? 0
  return (
    <MenuTrigger>
      <Button className="more">
        <Icon name="more" />
        <span>More</span>
      </Button>
      <Popover className="menu" placement="top end">
        <Menu aria-label="More">
          {lacking > 0 && (
            <MenuItem href="#system">
              <Icon name="alert" small />
              Protect your files: {plural(lacking, 'step')} left
            </MenuItem>
          )}
          <MenuItem href={historyOf('/')}>
            <Icon name="history" small />
            History
          </MenuItem>
          <MenuItem href="#links">
            <Icon name="share" small />
            Links
          </MenuItem>
          <MenuItem href="#devices">
            <Icon name="laptop" small />
            Devices
          </MenuItem>
          {isOffered('conflicts') && (
            <MenuItem href="#conflicts">
              <Icon name="copy" small />
              Conflicts
            </MenuItem>
          )}
          {seesEverything(who) && (
            <MenuItem href="#system">
              <Icon name="settings" small />
              Settings
            </MenuItem>
          )}
          <MenuItem onAction={changeTheme}>
            <Icon name="theme" small />
            Switch theme
          </MenuItem>
          <MenuItem href="#account">
            <Icon name="key" small />
            Account
          </MenuItem>
          {!isOwner && (
            <MenuItem onAction={() => void logOut()}>
              <Icon name="leave" small />
              Log out {who.displayName || who.user}
            </MenuItem>
          )}
        </Menu>
      </Popover>
    </MenuTrigger>
  )
}
