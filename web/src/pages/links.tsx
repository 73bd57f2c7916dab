/** The Links page. */
import { useState } from 'react'
import { type Link, listLinks, removeLink } from '../api/people'
import { describeLink } from '../drive/link-box'
import { PublicLines } from '../drive/public-access'
import { nameOf, report } from '../state/actions'
import { shownLink } from '../state/links'
import { person, useDisplayName } from '../state/person'
import { publicBuckets } from '../state/public'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'

/** Lists guest links and public buckets, and lets the user change or revoke them. */
export function Links() {
  // Reload the list whenever a link is changed in its dialog.
  const shown = useStore(shownLink)
  const key = shown === undefined ? '' : JSON.stringify(shown)
  const { value: links, error, read } = useQuery((signal) => listLinks({ signal }), key)
  const hasPublic = useStore(publicBuckets).length > 0
  const [nowMs] = useState(Date.now)
  const remove = ({ id, path }: Link) =>
    removeLink(id).then(() => {
      showToast(`The link to “${nameOf(path)}” was revoked`)
      read()
    }, report)
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Links</h1>
        </div>
      </header>
      <div className="scroll">
        {error && <p className="note warn">{error}</p>}
        {links?.length === 0 && !hasPublic && (
          <div className="empty">
            <Icon name="share" />
            <b>Nothing is shared with guests</b>
            <p>Right-click a file or folder, and choose “Share”.</p>
          </div>
        )}
        <ul className="two-lines">
          <PublicLines />
          {links?.map((link) => (
            <Line key={link.id} link={link} nowMs={nowMs} onRemove={remove} />
          ))}
        </ul>
      </div>
    </>
  )
}

interface LineProps {
  link: Link
  nowMs: number
  onRemove(link: Link): void
}

function Line({ link, nowMs, onRemove }: LineProps) {
  const name = nameOf(link.path)
  const hasEnded = link.expiresAtMs > 0 && link.expiresAtMs <= nowMs
  const own = useStore(person).user
  const creator = useDisplayName(link.user) || 'the owner'
  const by = link.user === own ? '' : ` Created by ${creator}.`
  return (
    <li>
      <Icon name="share" />
      <span className="grow">
        <span className="cut what">{name}</span>
        <span className="cut caption">
          {hasEnded ? 'This link is no longer valid.' : describeLink(link)}
          {by}
        </span>
      </span>
      <button
        type="button"
        className="btn tiny line"
        aria-label={`Change the link to ${name}`}
        onClick={() => shownLink.set(link)}
      >
        Change
      </button>
      <button
        type="button"
        className="btn icon tiny"
        aria-label={`Remove the link to ${name}`}
        onClick={() => onRemove(link)}
      >
        <Icon name="trash" small />
      </button>
    </li>
  )
}
