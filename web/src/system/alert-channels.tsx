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
import { useAnswer } from '../state/use-answer'
import { Icon } from '../ui/icons'
import { Choice, Failure, Field, type FieldText, Submit, useAttempt } from './attempt'
import type { PageProps } from './pages'
import { capitalised } from './sentence'

const EVERY_MS = 10_000
const KINDS = [
  ['mail', 'By mail'],
  ['webhook', 'To a webhook'],
] as const

/** Lists the email and webhook alert channels, and lets an admin add, test and remove them. */
export function AlertChannels({ watched: { nodes } }: PageProps) {
  const { value: channels, error, read } = useAnswer(listAlertChannels, '', EVERY_MS)
  const [isAdding, setAdding] = useState(false)
  const saved = () => {
    showToast('Saved. Check that the test message has arrived')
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
          You get a message when a problem has lasted for 30 seconds, and when it ends.
          {nodes.length < 2 && ' Only a second machine can tell you that this one has stopped.'}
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
                Add or change a way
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
  const title = kind === 'mail' ? 'Mail' : 'Webhook'
  const test = () =>
    testAlertChannel(kind)
      .then(() => showToast('The test message is sent'))
      .finally(onChanged)
  return (
    <section className="panel vault" aria-label={title}>
      <h2>
        {title} to {target || 'an address that this node can’t read'}
      </h2>
      <p className="small muted">
        {isShared
          ? 'All nodes know it, so each can report the loss of another.'
          : 'This is a setting of this node. Enter it here again, so that all nodes know it.'}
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
      <Choice legend="Way" options={KINDS} value={kind} onChange={setKind} />
      {kind === 'mail' ? (
        <MailFields />
      ) : (
        <Field
          label="Address of the webhook: it gets a POST with JSON"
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
            : 'It is saved only if a test message is accepted.'}
        </span>
      </div>
    </form>
  )
}

function MailFields() {
  return (
    <>
      <Field label="Your mail address" name="mail" type="email" placeholder="mira@example.org" />
      <div className="pair">
        <Field
          label="Mail server (SMTP), or server:port"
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
        <Field label="Name at the server" name="user" required={false} />
        <Field label="Password" name="password" type="password" required={false} />
      </div>
      <Field label="Sender, if it isn’t your address" name="sender" type="email" required={false} />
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
