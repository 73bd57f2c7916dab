/** The Links page. */
import { type Link, listLinks, removeLink } from '../api/people'
import { LinkLine } from '../drive/link-line'
import { PublicLines } from '../drive/public-access'
import { nameOf, report } from '../state/actions'
import { useIsDevice } from '../state/commands'
import { shownLink } from '../state/links'
import { publicBuckets } from '../state/public'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'

/** Links move and break with their files, which other people can change. */
const READ_EVERY_MS = 3_000

/** Lists guest links and public buckets, and lets the user change or revoke them. */
export function Links() {
  // Reload the list whenever a link is changed in its dialog.
  const shown = useStore(shownLink)
  const key = shown === undefined ? '' : JSON.stringify(shown)
  const {
    value: links,
    error,
    read,
  } = useQuery((signal) => listLinks({ signal }), key, READ_EVERY_MS)
  const hasPublic = useStore(publicBuckets).length > 0
  const isDevice = useIsDevice()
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
            <b>{isDevice ? 'This device has created no links' : 'Nothing is shared with guests'}</b>
            <p>
              {isDevice
                ? 'Links that were created elsewhere are not shown here.'
                : 'Select a file or folder, and choose “Share”.'}
            </p>
          </div>
        )}
        <ul className="two-lines">
          <PublicLines />
          {links?.map((link) => (
            <LinkLine
              key={link.id}
              link={link}
              onChange={() => shownLink.set(link)}
              onRemove={() => remove(link)}
            />
          ))}
        </ul>
      </div>
    </>
  )
}
