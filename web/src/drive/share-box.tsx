/** The Share dialog, which shows and changes who has access to a file or folder. */
import { Fragment, useEffect, useRef } from 'react'
import { pathPrefix } from '../../../src/base/write-scope'
import type { Entry } from '../api/drive'
import { type Link, listLinks, readAddress, removeLink } from '../api/people'
import { pictureOf } from '../preview/kinds'
import { nameOf } from '../state/actions'
import { useIsDevice } from '../state/commands'
import { type SharedItem, sharedItem, shareLink, shownLink } from '../state/links'
import { mayLink, person, useIsAdmin } from '../state/person'
import { otherCopiesOf } from '../state/photo-copies'
import { page, place } from '../state/place'
import { publicBuckets } from '../state/public'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { Failure, useAttempt } from '../system/attempt'
import { AddressNote } from '../ui/for-others'
import { plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { LinkSettings } from './link-box'
import { LinkLine } from './link-line'
import { LocationNote } from './location-note'
import { PublicLine } from './public-access'
import { SharePeople } from './share-people'

/** Renders a button that opens the Share dialog for an item, or by default for the open folder. */
export function ShareButton({ item }: { item?: SharedItem }) {
  const folder = { path: useStore(place), kind: 'directory' } as const
  const hasFolder = useStore(page) === 'files'
  const who = useStore(person)
  const shared = item ?? (hasFolder ? folder : undefined)
  if (!shared || shared.kind === 'symlink' || !mayLink(who, shared.path)) return null
  return (
    <button type="button" className="btn line share-button" onClick={() => sharedItem.set(shared)}>
      <Icon name="share" small />
      Share
    </button>
  )
}

/** Says which of a photo's files a link covers, or returns '' if it has only one. */
function coverageOf(tile: Entry): string {
  const { path } = pictureOf(tile)
  const { length } = tile.companions ?? []
  const copies = otherCopiesOf([tile])
  const others = [length > 0 && plural(length, 'companion file'), copies].filter(Boolean)
  if (others.length === 0) return ''
  return `A link covers only ${copies ? path : nameOf(path)}, not its ${others.join(' or its ')}. `
}

/** Shows the dialog for the item in `sharedItem`, if there is one. Opening it shares nothing. */
export function ShareBox() {
  const chosen = useStore(sharedItem)
  const tile = chosen && 'name' in chosen ? chosen : undefined
  // The original of an edited photo may show what the owner has cropped away.
  const item = tile ? pictureOf(tile) : chosen
  const isAdmin = useIsAdmin()
  const isDevice = useIsDevice()
  const title = `Share “${nameOf(item?.path ?? '/')}”`
  const close = () => {
    shownLink.set(undefined)
    sharedItem.set(undefined)
  }
  return (
    <MessageBox title={title} isOpen={item !== undefined} onClose={close}>
      {item && (
        <div className="share-box">
          <h2>{title}</h2>
          {isAdmin && <SharePeople item={item} />}
          <ShareLinks item={item} />
          <LocationNote path={item.path} kind={item.kind} />
          <p className="caption">
            {tile && coverageOf(tile)}
            {item.kind === 'directory'
              ? item.path !== '/' &&
                'People and links follow this folder when it is renamed or moved.'
              : 'Saving this file keeps its link. If the file is deleted or renamed, the link ends once its name has been vacant for 10 seconds.'}
            {!isAdmin &&
              ` You see only ${isDevice ? 'the links that this device created' : 'your own links'}. To share with a person who has an account, ask an administrator.`}
          </p>
        </div>
      )}
    </MessageBox>
  )
}

/** Lists the links and public buckets that lead to an item, and creates links. */
function ShareLinks({ item: { path } }: { item: SharedItem }) {
  const shown = useStore(shownLink)
  const all = useQuery((signal) => listLinks({ signal }), JSON.stringify([path, shown]))
  const { isBusy, error, run } = useAttempt()
  const isDevice = useIsDevice()
  const mayGrant = mayLink(useStore(person), path)
  // A device serves no guests, so a link needs an address of the drive's own.
  const { value: address } = useQuery(
    async (signal) => (isDevice ? readAddress({ signal }) : undefined),
    '',
  )
  const mayCreate = mayGrant && (!isDevice || address?.isForOthers === true)
  const contains = (folder: string) => pathPrefix(path).startsWith(pathPrefix(folder))
  const buckets = useStore(publicBuckets).filter((bucket) => contains(bucket.path))
  // The guests of an upload link can't see anything inside its folder.
  const leadsHere = (link: Link) =>
    link.path === path || (contains(link.path) && !link.canAdd && !link.isBroken)
  const listed = all.value?.filter(leadsHere) ?? []
  // A new link's address can't be fetched again, so it must not depend on the listing.
  const isUnlisted = shown !== undefined && !listed.some(({ id }) => id === shown.id)
  const links = isUnlisted ? [...listed, shown] : listed
  const remove = ({ id }: Link) =>
    run(async () => {
      await removeLink(id)
      if (shown?.id === id) shownLink.set(undefined)
      all.read()
    })
  return (
    <section aria-label="Links">
      <header>
        <h3>Links</h3>
        {mayCreate && (
          <button
            type="button"
            className="btn line"
            aria-disabled={isBusy}
            onClick={() => run(() => shareLink(path))}
          >
            <Icon name="plus" small />
            Create a link
          </button>
        )}
      </header>
      {!mayGrant && <p className="note">Only people who may edit this can create links to it.</p>}
      {mayGrant && address?.isForOthers === false && <AddressNote address={address} />}
      <Failure error={error} />
      {all.error && <p className="note warn">{all.error}</p>}
      {mayCreate && all.value && links.length + buckets.length === 0 && (
        <p className="muted small">
          No links yet. Anyone who has a link can open it without an account.
        </p>
      )}
      <ul className="two-lines">
        {buckets.map((bucket) => (
          <PublicLine key={bucket.path} bucket={bucket} />
        ))}
        {links.map((link) => (
          <Fragment key={link.id}>
            <LinkLine
              link={link}
              title={
                link.path === path
                  ? 'Anyone with the link'
                  : `Anyone with the link to “${nameOf(link.path)}”`
              }
              onChange={shown?.id === link.id ? undefined : () => shownLink.set(link)}
              onRemove={() => remove(link)}
            />
            {shown?.id === link.id && <OpenLink link={shown} />}
          </Fragment>
        ))}
      </ul>
    </section>
  )
}

function OpenLink({ link }: { link: Link }) {
  const element = useRef<HTMLLIElement>(null)
  useEffect(() => {
    element.current?.scrollIntoView({ block: 'nearest' })
  }, [])
  return (
    <li ref={element} className="open-link">
      <LinkSettings link={link} />
    </li>
  )
}
