/** The dialog for a guest link, with its URL, a QR code and its settings. */
import { type FormEvent, type ReactNode, useState } from 'react'
import { statIfThere } from '../api/drive'
import type { Link, NewLink } from '../api/people'
import { nameOf } from '../state/actions'
import { changeShownLink, sharedItem, shownLink } from '../state/links'
import { mayChange, mayLink, person } from '../state/person'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { CopyableText } from '../ui/copied-text'
import { AddressNote, ForOthers } from '../ui/for-others'
import { formatBytes, formatTimeInSentence, plural } from '../ui/format'
import { MessageBox } from '../ui/message-box'
import { LocationNote } from './location-note'

/** Shows the dialog for the link in `shownLink`, unless the Share dialog shows that link. */
export function LinkBox() {
  const link = useStore(shownLink)
  const isAlone = useStore(sharedItem) === undefined
  const close = () => shownLink.set(undefined)
  return (
    <MessageBox title="Guest link" isOpen={isAlone && link !== undefined} onClose={close}>
      {link && (
        <div className="link-box">
          <h2>Link to “{nameOf(link.path)}”</h2>
          <LinkSettings link={link} />
        </div>
      )}
    </MessageBox>
  )
}

/** Describes in one sentence what a link lets guests do, and until when. */
export function describeLink({ canAdd, expiresAtMs, hasPassword }: Link): string {
  const what = canAdd ? 'can upload files but not view them' : 'can view and download the files'
  const until = expiresAtMs === 0 ? 'Guests' : `Until ${formatTimeInSentence(expiresAtMs)}, guests`
  return `${until}${hasPassword ? ' with the password' : ''} ${what}.`
}

const DAY_MS = 86_400_000
const TIMES = [
  ['1 day', 1],
  ['7 days', 7],
  ['30 days', 30],
  ['1 year', 365],
  ['Never', 0],
] as const

/** Shows a link's settings and, if it was just created, its address and QR code. */
export function LinkSettings({ link }: { link: Link | NewLink }) {
  if (!('secret' in link))
    return (
      <div className="second">
        <Settings link={link} />
      </div>
    )
  const { secret, address } = link
  const url = `${address.origin}/#share=${secret}`
  return (
    <ForOthers address={address} code={{ text: url, caption: 'Scan to open on a phone' }}>
      <Settings link={link}>
        <CopyableText text={url} name="link" />
        <p className="caption">Copy the link now. It won’t be shown again.</p>
        <AddressNote
          address={address}
          onChange={(opened) => shownLink.set({ ...link, address: opened })}
        />
      </Settings>
    </ForOthers>
  )
}

const LIMITS = [
  {
    field: 'limitBytes',
    label: 'Size limit',
    choices: [1e8, 1e9, 1e10, 1e11],
    format: formatBytes,
  },
  {
    field: 'limitFiles',
    label: 'File limit',
    choices: [10, 100, 1000, 10_000],
    format: (files: number) => plural(files, 'file'),
  },
] as const

/**
 * Lets the user set a link's total upload limits, and shows how much guests have uploaded so far.
 */
function Limits({ link }: { link: Link }) {
  return (
    <>
      <div className="fields">
        {LIMITS.map(({ field, label, choices, format }) => (
          <label key={field}>
            <span className="caption">{label}</span>
            <select
              value={link[field]}
              onChange={({ target }) =>
                void changeShownLink(link, { [field]: Number(target.value) })
              }
            >
              {[...new Set([0, ...choices, link[field]])]
                .sort((a, b) => a - b)
                .map((limit) => (
                  <option key={limit} value={limit}>
                    {limit === 0 ? 'No limit' : format(limit)}
                  </option>
                ))}
            </select>
          </label>
        ))}
      </div>
      <p className="muted small">
        Uploaded so far: {plural(link.usedFiles, 'file')}, {formatBytes(link.usedBytes)}.
      </p>
    </>
  )
}

function Settings({ link, children }: { link: Link; children?: ReactNode }) {
  // In the Share dialog, the list of links has the description.
  const isAlone = useStore(sharedItem) === undefined
  const { value: known } = useQuery((signal) => statIfThere(link.path, { signal }), link.path)
  const who = useStore(person)
  const mayPublish = mayLink(who, link.path)
  const mayWiden = mayPublish || link.canAdd
  const [nowMs] = useState(Date.now)
  const isSooner = (days: number) =>
    days > 0 && (link.expiresAtMs === 0 || nowMs + days * DAY_MS < link.expiresAtMs)
  const mayAdd = mayChange(who, link.path) && known?.entry.kind === 'directory'
  const savePassword = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const password = `${new FormData(event.currentTarget).get('password')}`
    event.currentTarget.reset()
    void changeShownLink(link, { password })
  }
  return (
    <div className="link-box">
      {children}
      {isAlone && <p className="muted small">{describeLink(link)}</p>}
      {isAlone && !link.canAdd && known && (
        <LocationNote path={link.path} kind={known.entry.kind} />
      )}
      <div className="fields">
        {mayAdd && (
          <label>
            <span className="caption">Guests can</span>
            <select
              value={link.canAdd ? 'add' : 'read'}
              onChange={({ target }) =>
                void changeShownLink(link, { canAdd: target.value === 'add' })
              }
            >
              {(mayPublish || !link.canAdd) && <option value="read">View and download</option>}
              <option value="add">Upload only</option>
            </select>
          </label>
        )}
        <label>
          <span className="caption">Expires</span>
          <select
            value=""
            onChange={({ target }) =>
              void changeShownLink(link, { ttlMs: Number(target.value) * DAY_MS })
            }
          >
            <option value="" disabled>
              {link.expiresAtMs === 0 ? 'Never' : formatTimeInSentence(link.expiresAtMs)}
            </option>
            {TIMES.filter(([, days]) => mayWiden || isSooner(days)).map(([name, days]) => (
              <option key={days} value={days}>
                {name}
              </option>
            ))}
          </select>
        </label>
      </div>
      {link.canAdd && <Limits link={link} />}
      <form className="fields" onSubmit={savePassword}>
        <label>
          <span className="caption">
            {link.hasPassword ? 'New password' : 'Password (optional)'}
          </span>
          <input name="password" autoComplete="off" minLength={8} maxLength={256} required />
        </label>
        <button type="submit" className="btn line">
          Set
        </button>
        {link.hasPassword && mayWiden && (
          <button
            type="button"
            className="btn"
            onClick={() => void changeShownLink(link, { password: '' })}
          >
            Remove password
          </button>
        )}
      </form>
    </div>
  )
}
