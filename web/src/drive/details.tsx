/** The details pane, which describes the selected entries or the current folder. */

import { useEffect, useState } from 'react'
import type { Member } from '../api/drive'
import { type Entry, type Details as Known, statPath } from '../api/drive'
import { Content } from '../preview/content'
import { pictureOf, thumbnailOf } from '../preview/kinds'
import { arriving } from '../state/actions'
import { filesOf } from '../state/items'
import { useStore } from '../state/store'
import { system } from '../state/system'
import { showToast } from '../state/toasts'
import { copyText } from '../ui/copy-text'
import { formatExactTime, formatTimeInSentence, plural } from '../ui/format'
import { Icon, kindOfFile } from '../ui/icons'
import { memberName } from '../ui/member-name'
import { useByline } from '../ui/use-byline'
import { FolderLimit } from './folder-limit'
import { PhotoDetails } from './photo-details'
import { PublicAccess } from './public-access'
import { Glyph, itemsOf, sizeOf } from './row'
import { totalOf } from './selection-bar'
import { ShareButton } from './share-box'
import { Versions } from './versions'

interface DetailsProps {
  /** Heading to show when nothing is selected. */
  title: string
  entries: readonly Entry[]
  /** False while `entries` is still loading, or if loading failed. */
  isKnown: boolean
  /** True if `entries` are the matches of a search, and not the folder's contents. */
  isSearch: boolean
  chosen: readonly Entry[]
  onOpen(entry: Entry): void
  onDownload(chosen: readonly Entry[]): void
  onClose(): void
}

/**
 * Shows full details if exactly one entry is selected. Otherwise shows a summary of the selection
 * or the folder.
 */
export function Details(props: DetailsProps) {
  const { chosen, onClose } = props
  const [entry] = chosen
  return (
    <aside className="sheet pane" aria-label="Details">
      <button
        type="button"
        className="btn icon pane-close"
        aria-label="Close details"
        onClick={onClose}
      >
        <Icon name="close" />
      </button>
      {chosen.length === 1 && entry ? (
        <OneEntry key={`${entry.version} ${entry.path}`} {...props} entry={entry} />
      ) : (
        <Several {...props} />
      )}
    </aside>
  )
}

const PICTURES_MAX = 4

/** Summarizes a multiple selection, or the folder or search results if nothing is selected. */
function Several({ title, entries, isKnown, isSearch, chosen }: DetailsProps) {
  const isFolder = chosen.length === 0
  const heading = isSearch ? 'Search results' : title
  const shown = filesOf(isFolder ? entries : chosen)
  const folders = shown.filter(({ kind }) => kind === 'directory').length
  const counts = [
    folders > 0 && plural(folders, 'folder'),
    shown.length > folders && plural(shown.length - folders, 'file'),
  ].filter(Boolean)
  const pictures = chosen.filter(thumbnailOf).slice(0, PICTURES_MAX)
  return (
    <>
      {pictures.length > 1 && (
        <div className={`preview pictures n${pictures.length}`}>
          {pictures.map((entry) => (
            <Glyph key={entry.path} entry={entry} />
          ))}
        </div>
      )}
      <section>
        <h2 className="lead">{isFolder ? heading : `${chosen.length} selected`}</h2>
        <p className="small muted">
          {shown.length === 0
            ? isKnown && (isSearch ? 'No matches' : 'Empty')
            : `${counts.join(', ')} · ${totalOf(shown)}`}
        </p>
        {isFolder && !isSearch && <ShareButton />}
      </section>
      {isFolder && entries.length > 0 && (
        <p className="hint">Select a file to see its preview, versions and copies.</p>
      )}
    </>
  )
}

function kindName({ kind, name }: Entry): string {
  if (kind !== 'file') return kind === 'directory' ? 'Folder' : 'Link'
  if (/\.(md|markdown)$/i.test(name)) return 'Markdown'
  const ending = /\.([^.]{1,8})$/.exec(name)?.[1]
  const known = kindOfFile(name)
  const type = known === 'file' ? 'file' : known
  return ending === undefined || known === 'pdf'
    ? (ending ?? 'File').toUpperCase()
    : `${ending.toUpperCase()} ${type}`
}

function OneEntry({ entry, onOpen, onDownload }: DetailsProps & { entry: Entry }) {
  const { path } = entry
  const [known, setKnown] = useState<Known>()
  const byline = useByline(known?.putBy)
  const isThere = !useStore(arriving).has(path)
  useEffect(() => {
    if (!isThere) return
    const reading = new AbortController()
    statPath(path, { signal: reading.signal })
      .then(setKnown)
      // The entry was deleted or renamed in the meantime, which the file list will show.
      .catch(() => {})
    return () => reading.abort()
  }, [path, isThere])
  return (
    <>
      {entry.kind === 'file' && (
        <div className="preview">{isThere && <Content entry={pictureOf(entry)} isSmall />}</div>
      )}
      <section>
        <h2 className="lead">{entry.name}</h2>
        <p className="small muted">
          {[kindName(entry), entry.kind === 'directory' && itemsOf(entry), sizeOf(entry)]
            .filter(Boolean)
            .join(' · ')}
          <br />
          <span title={formatExactTime(entry.changedAt)}>
            Changed {formatTimeInSentence(entry.changedAt)} {byline}
          </span>
        </p>
        <div className="flex">
          <button type="button" className="btn main" onClick={() => onOpen(entry)}>
            Open
          </button>
          <button type="button" className="btn line" onClick={() => onDownload([entry])}>
            <Icon name="download" small />
            Download
          </button>
          <ShareButton item={entry} />
        </div>
      </section>
      {isThere && <PhotoDetails entry={entry} />}
      {isThere && <PublicAccess entry={entry} />}
      {known && (known.holders.length > 0 || known.vault) && <CopyPlaces {...known} />}
      {entry.kind === 'file' && isThere && (
        <Versions entry={entry} byline={byline} onOpen={onOpen} />
      )}
      {entry.kind === 'directory' && isThere && <FolderLimit folder={entry} />}
      {entry.cid !== '' && (
        <section>
          <dl className="kv">
            <dt>CID</dt>
            <dd>
              <CopyCid cid={entry.cid} />
            </dd>
          </dl>
        </section>
      )}
    </>
  )
}

/**
 * Describes a file's redundancy or cold storage state for the user. Returns undefined if there is
 * nothing to report.
 */
function outlookOf(
  { holders, failuresTolerated, vault }: Known,
  places: string,
): string | undefined {
  if (vault !== undefined && failuresTolerated === -1)
    return `This file is missing from cold storage (“${vault}”).`
  if (vault !== undefined && holders.length > 0)
    return `Part of this file is only in cold storage (“${vault}”).`
  if (vault !== undefined)
    return `Moved to cold storage (“${vault}”) because it hasn’t been opened in a while.`
  if (failuresTolerated === undefined || holders.length < 2) return undefined
  // With erasure coding, a holder has only a part of the file.
  const isWhole = failuresTolerated === holders.length - 1
  const copies = isWhole ? `${holders.length} copies` : `Spread over ${holders.length} ${places}`
  if (failuresTolerated < 0)
    return 'This file can’t be read right now. See the drive’s status for details.'
  if (failuresTolerated === 0) return `${copies}, but currently without redundancy.`
  return `${copies}. This file can tolerate the loss of any ${failuresTolerated === 1 ? 'one' : failuresTolerated} of these ${places}.`
}

function CopyPlaces(known: Known) {
  const { holders, pendingHolders } = known
  const members = useStore(system)?.cluster.members ?? []
  const byId = new Map(
    members.map((each) => [each.peerId, { ...each, name: memberName(each, members) }]),
  )
  const outlook = outlookOf(
    known,
    holders.some((id) => byId.get(id)?.machine) ? 'disks' : 'machines',
  )
  return (
    <section>
      <h2>Stored on</h2>
      {outlook && <p className="small muted">{outlook}</p>}
      <ul className="lines">
        {holders.map((id) => (
          <Holder key={id} id={id} member={byId.get(id)} />
        ))}
        {pendingHolders.map((id) => (
          <li key={id}>
            <span className="pip half" />
            <span className="grow cut">{byId.get(id)?.name ?? id.slice(-8)}</span>
            <span className="faint">copying</span>
          </li>
        ))}
      </ul>
    </section>
  )
}

function Holder({ id, member }: { id: string; member: Member | undefined }) {
  const isHere = member === undefined || member.state === 'online'
  return (
    <li>
      <span className={isHere ? 'pip' : 'pip away'} />
      <span className="grow cut">
        {member?.name ?? id.slice(-8)}
        {member?.zone && <span className="faint"> · {member.zone}</span>}
      </span>
      {!isHere && <span className="warn">offline</span>}
    </li>
  )
}

function CopyCid({ cid }: { cid: string }) {
  const copy = async () => {
    await copyText(cid)
    showToast('CID copied')
  }
  return (
    <button type="button" className="btn tiny mono" title={cid} onClick={copy}>
      {`${cid.slice(0, 8)}…${cid.slice(-6)}`}
      <Icon name="copy" small />
      <span className="sr">Copy</span>
    </button>
  )
}
