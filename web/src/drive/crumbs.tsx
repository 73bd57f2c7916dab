/** Breadcrumb navigation for the current folder. */
import { Fragment } from 'react'
import { parentOf } from '../api/drive'
import { nameOf } from '../state/actions'
import { addressOf, pathWithAncestors } from '../state/place'
import { Icon } from '../ui/icons'
import { DropLink } from './drop-link'

/** Shows the current folder's name, preceded by links to its ancestors that also accept drops. */
export function Crumbs({ folder }: { folder: string }) {
  const above = pathWithAncestors(folder).slice(0, -1)
  const parent = parentOf(folder)
  return (
    <nav className="crumbs" aria-label="Parent folders">
      {above.length > 0 && (
        <a className="btn icon only-phone" href={addressOf(parent)} aria-label={nameOf(parent)}>
          <Icon name="left" />
        </a>
      )}
      {above.map((path) => (
        <Fragment key={path}>
          <DropLink folder={path} className="hide-phone" href={addressOf(path)}>
            {nameOf(path)}
          </DropLink>
          <Icon name="right" small />
        </Fragment>
      ))}
      <h1 title={nameOf(folder)}>{nameOf(folder)}</h1>
    </nav>
  )
}
