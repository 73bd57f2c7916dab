/** The page for guests with a link. It shows either the shared files or an upload area. */
import { type FormEvent, useEffect, useMemo, useRef, useState } from 'react'
import { type Entry, namesOf, viewUrl } from '../api/drive'
import { signed } from '../api/page-key'
import { ApiError } from '../api/rpc'
import {
  guestDownloadUrl,
  guestEntries,
  openShare,
  readBeginning,
  readShare,
  type Share as Shared,
  sharedUrl,
} from '../api/share'
import { sortByDay } from '../drive/days'
import { Dock } from '../drive/dock'
import { CompanionBadge } from '../preview/companions'
import { isMedia, isPhotoOrVideo, previewOf } from '../preview/kinds'
import { PlayMark } from '../preview/play-mark'
import { useThumbnail } from '../preview/use-thumbnail'
import { Viewer } from '../preview/viewer'
import { uploadDropped, uploadFiles } from '../state/choose-files'
import { withCompanions } from '../state/items'
import { useStaleSince } from '../state/stale'
import { useStore } from '../state/store'
import { changeTheme } from '../state/theme'
import { addedByGuest } from '../state/uploads/destination'
import { useQuery } from '../state/use-query'
import { useTimeline } from '../state/use-timeline'
import { useBackCloses } from '../ui/back'
import { formatBytes, formatTime, formatTimeInSentence, plural } from '../ui/format'
import { Icon, kindOfFile } from '../ui/icons'
import { Mark } from '../ui/mark'
import { GuestTimeline } from './guest-timeline'
import { loginError } from './login'

interface Refusal {
  title: string
  advice: string
}

/**
 * Returns the message for a link that failed to open. Only `unauthenticated` means that the link is
 * no longer valid, because the node checks with its cluster before returning that code.
 */
function refusalOf(thrown: unknown): Refusal {
  const code = thrown instanceof ApiError ? thrown.code : ''
  const ask = 'Contact the person who sent you the link.'
  if (code === 'unauthenticated') return { title: 'This link is no longer valid.', advice: ask }
  if (code === 'not_found') return { title: 'The shared files couldn’t be found.', advice: ask }
  const title =
    code === 'offline' ? 'This drive is not responding.' : 'This link can’t be opened right now.'
  return { title, advice: 'Keep the link, and try again later.' }
}

/**
 * Renders the guest page for a link, and asks for the link's password first if it has one.
 *
 * @param link the link's secret
 */
export function Share({ link }: { link: string }) {
  const [folder, setFolder] = useState('')
  const [share, setShare] = useState<Shared & { folder: string }>()
  const [viewed, setViewed] = useState<Entry>()
  const [error, setError] = useState<Refusal>()
  const sinceMs = useStaleSince()
  const [opened, setOpened] = useState(0)
  const [isTimeline, setTimeline] = useState(false)
  const timeline = useTimeline(isTimeline ? { link, folder } : undefined)
  const byDay = useMemo(() => sortByDay(timeline.entries), [timeline.entries])
  // biome-ignore lint/correctness/useExhaustiveDependencies: read again after the password was entered
  useEffect(() => {
    let isCurrent = true
    readShare(link, folder).then(
      (read) => isCurrent && setShare({ ...read, folder }),
      (thrown) => isCurrent && setError(refusalOf(thrown)),
    )
    return () => {
      isCurrent = false
    }
  }, [link, folder, opened])
  if (error !== undefined) {
    return (
      <main className="center">
        <Mark state="away" />
        <h1>{error.title}</h1>
        <p>{error.advice}</p>
        <button type="button" className="btn line" onClick={() => location.reload()}>
          Reload
        </button>
      </main>
    )
  }
  if (share === undefined) return null
  if (share.needsPassword) {
    return <Password link={link} onOpen={() => setOpened((before) => before + 1)} />
  }
  const { canAdd } = share
  const entries = guestEntries(link, share.folder, share)
  const items = withCompanions(entries)
  const mayHavePhotos =
    !share.isFile && entries.some((entry) => entry.kind === 'directory' || isMedia(entry))
  const above = namesOf(folder).map((_, depth, names) => names.slice(0, depth).join('/'))
  const open = (entry: Entry) =>
    entry.kind === 'directory' ? setFolder(entry.path) : setViewed(entry)
  const bytes = entries.reduce((sum, { sizeBytes = 0 }) => sum + sizeBytes, 0)
  const until = share.expiresAtMs > 0 ? ` until ${formatTime(share.expiresAtMs)}` : ''
  const noun = entries.some(({ kind }) => kind === 'directory') ? 'item' : 'file'
  const count = entries.length === 1 ? `1 ${noun}` : `${entries.length} ${noun}s`
  return (
    <div className="guest">
      <header>
        <Mark state="whole" />
        <span className="grow muted">
          {share.by === '' ? (
            'Shared with you'
          ) : (
            <>
              Shared by <b>{share.by}</b>
            </>
          )}
        </span>
        <button type="button" className="btn icon" aria-label="Switch theme" onClick={changeTheme}>
          <Icon name="theme" />
        </button>
      </header>
      <main>
        {sinceMs !== undefined && (
          <p className="note warn" role="status">
            This may be out of date: changes made since {formatTimeInSentence(sinceMs)} may be
            missing.
          </p>
        )}
        <div className="head">
          <div className="grow">
            <h1>{folder === '' ? share.name : folder.split('/').at(-1)}</h1>
            <p className="muted">
              {canAdd
                ? `You can upload files${until}. Other people with this link can’t see them.`
                : isTimeline
                  ? `You can open and download these files${until}.`
                  : `${count}, ${formatBytes(bytes)}. You can open and download them${until}.`}
            </p>
          </div>
          {(mayHavePhotos || isTimeline) && (
            <button
              type="button"
              className="btn line"
              aria-pressed={isTimeline}
              title="Photos by day, with subfolders"
              onClick={() => setTimeline(!isTimeline)}
            >
              <Icon name="image" />
              Timeline
            </button>
          )}
          {!canAdd && entries.length > 0 && (
            <a
              className="btn main"
              href={signed(sharedUrl(link, folder, share.isFile ? '?download' : '?zip'))}
            >
              <Icon name="download" />
              {share.isFile ? 'Download' : 'Download all'}
            </a>
          )}
        </div>
        {folder !== '' && (
          <button type="button" className="btn line" onClick={() => setFolder(above.at(-1)!)}>
            <Icon name="up" />
            Parent folder
          </button>
        )}
        {canAdd ? (
          <>
            <Dock />
            <Drop link={link} room={share.room} />
          </>
        ) : isTimeline ? (
          <GuestTimeline timeline={timeline} entries={byDay} onOpen={setViewed} />
        ) : (
          <ul className="tiles">
            {items.map((entry) => (
              <li key={entry.name}>
                <Tile entry={entry} onOpen={() => open(entry)} />
              </li>
            ))}
          </ul>
        )}
      </main>
      <footer className="caption">
        These files are served directly from the drive owner’s machines.
      </footer>
      {above.map((path) => (
        <BackStep key={path} onBack={() => setFolder(path)} />
      ))}
      <Viewer
        entry={viewed}
        files={isTimeline ? byDay : items.filter(opensInViewer)}
        onShow={setViewed}
        onNearEnd={timeline.more}
        onDownload={(files) => location.assign(guestDownloadUrl(link, files))}
      />
    </div>
  )
}

/**
 * Adds a browser history entry so that Back goes up one folder instead of leaving the page. The URL
 * contains only the link, not the folder.
 */
function BackStep({ onBack }: { onBack(): void }) {
  useBackCloses(true, onBack)
  return null
}

const opensInViewer = (entry: Entry) =>
  isPhotoOrVideo(entry) || previewOf(entry) === 'text' || entry.companions !== undefined

function Tile({ entry, onOpen }: { entry: Entry; onOpen(): void }) {
  const { name, kind, sizeBytes } = entry
  const url = viewUrl(entry)
  const content = (
    <>
      <span className="pic">
        {kind === 'directory' ? <Icon name="folder" /> : <Picture entry={entry} url={url} />}
        <CompanionBadge entry={entry} />
      </span>
      <span className="cap">
        <span className="grow cut">{name}</span>
        <span className="faint small">{formatBytes(sizeBytes)}</span>
      </span>
    </>
  )
  if (kind === 'directory' || opensInViewer(entry)) {
    return (
      <button type="button" onClick={onOpen}>
        {content}
      </button>
    )
  }
  return (
    <a href={url} target="_blank" rel="noreferrer">
      {content}
    </a>
  )
}

/** Previews a file as a thumbnail, the start of its text, or an icon. */
function Picture({ entry, url }: { entry: Entry; url: string }) {
  const thumbnail = useThumbnail(entry)
  const kind = previewOf(entry)
  if (thumbnail) {
    return (
      <>
        <img {...thumbnail} alt="" />
        <PlayMark entry={entry} />
      </>
    )
  }
  if (kind === 'text') return <Beginning url={url} />
  return <Icon name={kindOfFile(entry.name)} />
}

function Beginning({ url }: { url: string }) {
  const { value = '' } = useQuery((signal) => readBeginning(url, signal), url)
  return <span className="paper">{value}</span>
}

function Password({ link, onOpen }: { link: string; onOpen(): void }) {
  const [error, setError] = useState<string>()
  const enter = async (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    try {
      await openShare(link, `${new FormData(event.currentTarget).get('password')}`)
      onOpen()
    } catch (thrown) {
      setError(loginError(thrown, 'Incorrect password.'))
    }
  }
  return (
    <main className="center">
      <Mark state="whole" />
      <h1>This link is password-protected</h1>
      <form className="form" onSubmit={enter}>
        <label>
          Password
          <input name="password" type="password" autoComplete="off" required />
        </label>
        {error !== undefined && (
          <p className="bad" role="alert">
            {error}
          </p>
        )}
        <button type="submit" className="btn main">
          Open
        </button>
      </form>
      <p className="muted small">Ask the person who sent you the link for the password.</p>
    </main>
  )
}

interface DropProps {
  link: string
  room: Shared['room']
}

function roomText({ bytes, files }: Shared['room'] = {}): string {
  if (bytes === 0 || files === 0) return 'This link is full.'
  if (bytes === undefined) return files ? `You can upload ${plural(files, 'more file')}.` : ''
  const count = files === undefined ? '' : `, in up to ${plural(files, 'file')}`
  return `You can upload ${formatBytes(bytes)} more${count}.`
}

function Drop({ link, room: first }: DropProps) {
  const added = useStore(addedByGuest)
  const { value: { room } = { room: first } } = useQuery(
    () => readShare(link, ''),
    `${added.length}`,
  )
  const input = useRef<HTMLInputElement>(null)
  return (
    <section
      className="drop back"
      aria-label="Add files"
      onDragOver={(event) => event.preventDefault()}
      onDrop={(event) => {
        event.preventDefault()
        void uploadDropped('/')
      }}
    >
      <Icon name="upload" />
      <p>
        <b>Drop files here</b>, or{' '}
        <button type="button" className="link" onClick={() => input.current?.click()}>
          choose them
        </button>
        .
      </p>
      <p className="muted small">{roomText(room)}</p>
      <input
        ref={input}
        type="file"
        multiple
        hidden
        aria-label="Files"
        onChange={({ currentTarget }) => {
          uploadFiles(currentTarget.files ?? [], '/')
          currentTarget.value = ''
        }}
      />
      <div aria-live="polite">
        {added.map((name, at) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: the list only grows
          <p key={at}>{name} was uploaded.</p>
        ))}
      </div>
    </section>
  )
}
