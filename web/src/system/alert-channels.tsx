/** The Alerts settings page, available only to admins. */
import { useState } from 'react'
import {
  type AlertChannel,
  listAlertChannels,
  removeAlertChannel,
  setAlertChannel,
  testAlertChannel,
} from '../api/safeguards'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'
import { Choice, Failure, Field, type FieldText, Submit, useAttempt } from './attempt'
import type { PageProps } from './page'
import { capitalised } from './sentence'

const EVERY_MS = 10_000
const KINDS = [
  ['mail', 'By email'],
  ['webhook', 'To a webhook'],
] as const

/** Lists the email and webhook alert channels, and lets an admin add, test and remove them. */
export function AlertChannels({ watched: { nodes } }: PageProps) {
  const { value: channels, error, read } = useQuery(listAlertChannels, '', EVERY_MS)
  const [isAdding, setAdding] = useState(false)
  const saved = () => {
    showToast('Saved. Check that you received the test message')
    setAdding(false)
    read()
  }
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Alerts</h1>
        </div>
      </header>
      <div className="page">
        <p className="muted">
          You are notified when a problem has lasted for 30 seconds, and again when it is resolved.
          {nodes.length < 2 &&
            ' To be notified when this machine goes offline, you need a second machine.'}
        </p>
        {error && <p className="warn">{error}</p>}
        {channels?.map((channel) => (
          <Channel key={channel.kind} channel={channel} onChanged={read} />
        ))}
        {channels &&
          (isAdding || channels.length === 0 ? (
            <NewChannel channels={channels} onSaved={saved} />
          ) : (
            <div>
              <button type="button" className="btn line" onClick={() => setAdding(true)}>
                Add or change a channel
              </button>
            </div>
          ))}
      </div>
    </>
  )
}

function Channel({ channel, onChanged }: { channel: AlertChannel; onChanged(): void }) {
  const { kind, target, isShared, problem } = channel
  const { isBusy, error, run } = useAttempt()
  const title = kind === 'mail' ? 'Email' : 'Webhook'
  const test = () =>
    testAlertChannel(kind)
      .then(() => showToast('Test message sent'))
      .finally(onChanged)
  return (
    <section className="panel vault" aria-label={title}>
      <h2>
        {title} to {target || 'an address that this node can’t read'}
      </h2>
      <p className="small muted">
        {isShared
          ? 'All nodes share this channel, so any of them can report that another is offline.'
          : 'This channel is configured on this node only. Enter it again here to share it with all nodes.'}
      </p>
      <Failure error={error} />
      {problem && !error && (
        <div className="note warn">
          <Icon name="alert" small />
          <p>{capitalised(problem)}</p>
        </div>
      )}
      <div className="buttons">
        <button type="button" className="btn line" aria-disabled={isBusy} onClick={() => run(test)}>
          Send a test message
        </button>
        {isShared && (
          <button
            type="button"
            className="btn danger"
            onClick={() => run(() => removeAlertChannel(kind).then(onChanged))}
          >
            Remove
          </button>
        )}
      </div>
    </section>
  )
}

function NewChannel({ channels, onSaved }: { channels: AlertChannel[]; onSaved(): void }) {
  const [kind, setKind] = useState<'mail' | 'webhook'>('mail')
  const { isBusy, error, submit, forget } = useAttempt()
  const replaced = channels.find((each) => each.kind === kind)
  const save = (text: FieldText) =>
    setAlertChannel(kind === 'mail' ? mailIn(text) : { webhook: text('webhook') }).then(onSaved)
  return (
    <form className="form setup" onSubmit={submit(save)} onChange={forget}>
      <h2>How do you want to be alerted?</h2>
      <Choice legend="Channel" options={KINDS} value={kind} onChange={setKind} />
      {kind === 'mail' ? (
        <MailFields />
      ) : (
        <Field
          label="Webhook URL (receives a JSON POST request)"
          name="webhook"
          inputMode="url"
          placeholder="https://example.org/alerts"
        />
      )}
      <Failure error={error} />
      <div className="flex">
        <Submit isBusy={isBusy}>Test and save</Submit>
        <span className="caption">
          {replaced
            ? `If the test message is accepted, this replaces ${replaced.target}.`
            : 'The channel is saved only if the test message is accepted.'}
        </span>
      </div>
    </form>
  )
}

function MailFields() {
  return (
    <>
      <Field label="Your email address" name="mail" type="email" placeholder="mira@example.org" />
      <div className="pair">
        <Field
          label="SMTP server (host or host:port)"
          name="server"
          inputMode="url"
          placeholder="mail.example.org"
        />
        <label>
          Encryption
          <select name="scheme">
            <option value="smtp">STARTTLS, usually port 587</option>
            <option value="smtps">TLS, usually port 465</option>
          </select>
        </label>
      </div>
      <div className="pair">
        <Field label="SMTP user name" name="user" required={false} />
        <Field label="Password" name="password" type="password" required={false} />
      </div>
      <Field
        label="Sender address (if different from yours)"
        name="sender"
        type="email"
        required={false}
      />
    </>
  )
}

function mailIn(text: FieldText) {
  const [user, password] = [text('user'), text('password', { isExact: true })].map(
    encodeURIComponent,
  )
  const server = text('server').replace(/^\w+:\/\//, '')
  const mailServer = `${text('scheme')}://${user && `${user}:${password}@`}${server}`
  return { mail: text('mail'), mailSender: text('sender'), mailServer }
}
