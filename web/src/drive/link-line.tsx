/** One guest link in a list. */
import { useState } from 'react'
import { parentOf, statIfThere } from '../api/drive'
import type { Link } from '../api/people'
import { nameOf } from '../state/actions'
import { mayUse, person, useDisplayName } from '../state/person'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'
import { describeLink } from './link-box'

interface LinkLineProps {
  link: Link
  /** Replaces the name of the linked item as the heading. */
  title?: string
  /** Shows the link's settings. Undefined if they are shown already. */
  onChange: (() => void) | undefined
  onRemove(): void
}

/** Describes a link or explains why it is broken, with buttons to change and to revoke it. */
export function LinkLine({ link, title, onChange, onRemove }: LinkLineProps) {
  const name = nameOf(link.path)
  const [nowMs] = useState(Date.now)
  const hasExpired = link.expiresAtMs > 0 && link.expiresAtMs <= nowMs
  const isBroken = link.isBroken && !hasExpired
  const isOwn = link.user === useStore(person).user
  const creator = useDisplayName(link.user) || 'the owner'
  const folder = parentOf(link.path)
  return (
    <li>
      <Icon name={isBroken ? 'alert' : 'share'} />
      <span className="grow">
        <span className="cut what">
          {title ?? name}
          {title === undefined && folder !== '/' && <span className="faint"> in {folder}</span>}
        </span>
        <span className="caption own-line">
          {hasExpired && 'This link is no longer valid.'}
          {isBroken && <Breakage link={link} creator={isOwn ? undefined : creator} />}
          {!hasExpired && !isBroken && describeLink(link)}
          {!isOwn && ` Created by ${creator}.`}
        </span>
      </span>
      {!isBroken && onChange && (
        <button
          type="button"
          className="btn tiny line"
          aria-label={`Change the link to ${name}`}
          onClick={onChange}
        >
          Change
        </button>
      )}
      <button
        type="button"
        className="btn icon tiny"
        aria-label={`Remove the link to ${name}`}
        onClick={onRemove}
      >
        <Icon name="trash" small />
      </button>
    </li>
  )
}

/** @param creator who created the link, or undefined for the logged-in user */
function Breakage({ link, creator }: { link: Link; creator: string | undefined }) {
  const { path, suspendedPaths } = link
  const { value: isThere } = useQuery(
    async (signal) => (await statIfThere(path, { signal })) !== undefined,
    `${path} ${suspendedPaths}`,
  )
  const mayStat = mayUse(useStore(person), path)
  const reason = () => {
    if (suspendedPaths.length > 0)
      return 'It stopped working when the shared item was deleted or renamed. To share what has this name now, create a new link.'
    if (isThere === undefined) return ''
    if (!isThere && mayStat)
      return 'The shared item was deleted or has another name. Restoring a deleted folder repairs its link; otherwise, create a new link.'
    return creator === undefined
      ? 'You no longer have the access that it gives, or the item was replaced. Remove the link.'
      : `The item was replaced, or ${creator} no longer has the access that the link gives. Create a new link.`
  }
  return (
    <>
      <b className="warn">This link is broken.</b> {reason()}
    </>
  )
}
