/** Instructions for adding a machine to the cluster. */

import { lazy, Suspense, useState } from 'react'
import { formOfNewMachine, needsClone } from '../../../src/base/command-form'
import {
  createInvitation,
  type Invitation,
  listInvitations,
  readCluster,
  removeInvitation,
} from '../api/drive'
import { report, sentenceOf } from '../state/actions'
import { useCommandForm } from '../state/commands'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { GetProgram } from '../ui/command'
import { copyText } from '../ui/copy-text'
import { formatTime, plural } from '../ui/format'
import { Icon } from '../ui/icons'

const QrCode = lazy(() => import('../ui/qr-code'))

const POLL_MS = 2_000

/**
 * Guides the user through adding a machine. Creates an invitation, shows the join command as text
 * and as a QR code, and waits for the machine to join.
 */
export function SecondMachine({ title = 'Add a second machine' }) {
  // `before` holds the peer ids of the members at the time the invitation was created.
  const [invitation, setInvitation] = useState<Invitation & { before: string[] }>()
  const invite = async () => {
    try {
      const before = (await readCluster()).members.map(({ peerId }) => peerId)
      setInvitation({ ...(await createInvitation()), before })
    } catch (error) {
      report(error)
    }
  }
  const { value: joined } = useQuery(
    async () =>
      invitation &&
      (await readCluster()).members.find(({ peerId }) => !invitation.before.includes(peerId)),
    invitation?.id ?? '',
    invitation ? POLL_MS : 0,
  )
  const form = useCommandForm()
  const { program } = formOfNewMachine(form)
  const [isFullTime, setFullTime] = useState(false)
  const option = isFullTime ? ' --full-time' : ''
  const command = invitation && `${program} cluster join ${invitation.token}${option}`
  if (invitation && joined) {
    return (
      <div className="second" role="status">
        <h2>{joined.name || 'The machine'} has joined.</h2>
        <p className="muted">
          The overview will show when your files have been copied to it.{' '}
          <button type="button" className="link" onClick={() => setInvitation(undefined)}>
            Add another machine
          </button>
        </p>
      </div>
    )
  }
  return (
    <div className={command ? 'second with-code' : 'second'}>
      <div>
        <h2>{title}</h2>
        <ol>
          <li>
            <span>1</span>
            <div>
              On the other computer, {needsClone(form) && 'in a clone of dps-node, '}run{' '}
              <code>{needsClone(form) ? 'npm ci && npm start' : program}</code>
              <GetProgram />
            </div>
          </li>
          <li>
            <span>2</span>
            <div>
              Then, in a second terminal {needsClone(form) ? 'in that clone' : 'on that computer'}
              {command ? (
                <CopiedCommand text={command} />
              ) : (
                <button type="button" className="btn line" onClick={invite}>
                  Show the command
                </button>
              )}
            </div>
          </li>
        </ol>
        {invitation && (
          <p className="small muted">
            The new machine must be able to reach this one. The command works once, until{' '}
            {formatTime(Date.parse(invitation.expires)).replace('Today, ', '')}.{' '}
            <button type="button" className="link" onClick={invite}>
              New invitation
            </button>
          </p>
        )}
        {invitation && (
          <>
            <p className="small muted">
              If the drive currently runs on one machine, the new one joins as a spare. It keeps a
              copy of everything and can be turned off at any time.
            </p>
            <label className="choice">
              <input
                type="checkbox"
                checked={isFullTime}
                onChange={({ target }) => setFullTime(target.checked)}
              />
              The new machine is always on (changes will wait until it has stored them)
            </label>
          </>
        )}
        <OpenInvitations
          shownId={invitation?.id}
          onEnded={(id) => id === invitation?.id && setInvitation(undefined)}
        />
      </div>
      {command && (
        <Suspense fallback={<div className="qr" />}>
          <figure className="qr">
            <QrCode text={command} />
            <figcaption className="caption">Scan to copy the command</figcaption>
          </figure>
        </Suspense>
      )}
    </div>
  )
}

interface OpenInvitationsProps {
  /** The invitation whose command is shown above. */
  shownId: string | undefined
  onEnded(id: string): void
}

/**
 * Lists the open invitations, each with a button to revoke it. Anyone who has an invitation can
 * join the cluster.
 */
function OpenInvitations({ shownId, onEnded }: OpenInvitationsProps) {
  const { value = [], read } = useQuery((signal) => listInvitations({ signal }), shownId ?? '')
  const end = (id: string) =>
    removeInvitation(id)
      .then(
        () => onEnded(id),
        (error) => showToast(sentenceOf(error)),
      )
      .then(read)
  if (value.length === 0) return null
  return (
    <section aria-label="Open invitations">
      {value.map(({ id, usesLeft, expires, createdBy }) => (
        <p key={id} className="small muted">
          {id === shownId
            ? 'Don’t need this invitation?'
            : `An invitation from ${createdBy} is still valid for ${plural(usesLeft, 'machine')}, until ${formatTime(Date.parse(expires)).replace('Today, ', '')}.`}{' '}
          <button type="button" className="link" onClick={() => end(id)}>
            Revoke it
          </button>
        </p>
      ))}
    </section>
  )
}

function CopiedCommand({ text }: { text: string }) {
  const copy = async () => {
    await copyText(text)
    showToast('Command copied')
  }
  return (
    <code className="flex">
      <span className="cut grow">{text}</span>
      <button type="button" className="btn icon tiny" aria-label="Copy the command" onClick={copy}>
        <Icon name="copy" small />
      </button>
    </code>
  )
}
