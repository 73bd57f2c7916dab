/**
 * Prompts the node's owner to create an account. Without one, the owner has to run a command on the
 * node's machine for each new browser.
 */
import { useState } from 'react'
import { listUsers, setUser } from '../api/people'
import { ApiError } from '../api/rpc'
import { useIsOwner } from '../state/person'
import { PersistentStore, useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { Failure, Field, Submit, useAttempt } from '../system/attempt'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'

const isPostponed = new PersistentStore('account-postponed', false)

/**
 * Prompts the owner to create an account, unless an admin account exists or the prompt was
 * dismissed.
 */
export function OwnerAccountNote() {
  const isOwner = useIsOwner()
  return !useStore(isPostponed) && isOwner ? <Offer /> : null
}

function Offer() {
  const { value: users, read } = useQuery((signal) => listUsers({ signal }), '')
  if (users === undefined || users.some(({ role }) => role === 'admin')) return null
  return (
    <section className="note offer" aria-label="Your account">
      <Icon name="key" small />
      <p className="grow">
        <b>You have no password yet.</b> With an account, you can log in from any browser.
      </p>
      <span className="buttons">
        <button type="button" className="btn tiny" onClick={() => isPostponed.set(true)}>
          Not now
        </button>
        <CreateOwnerAccount onCreated={read} />
      </span>
    </section>
  )
}

/**
 * Renders a button that opens the form for creating an admin account. This browser stays logged in
 * as the owner, who has more privileges than an admin.
 */
export function CreateOwnerAccount({ onCreated }: { onCreated?(): void }) {
  const [isOpen, setOpen] = useState(false)
  const { isBusy, error, submit } = useAttempt()
  const create = submit(async (text) => {
    const name = text('name').toLowerCase()
    const password = text('password', { isExact: true })
    if (password !== text('again', { isExact: true })) {
      throw new ApiError('invalid_argument', 'the passwords don’t match')
    }
    await setUser({ name, password, role: 'admin', paths: ['/'], isNew: true })
    setOpen(false)
    showToast(`You can now log in as ${name}`)
    onCreated?.()
  })
  return (
    <>
      <button type="button" className="btn tiny line" onClick={() => setOpen(true)}>
        Create your account
      </button>
      <MessageBox title="Create your account" isOpen={isOpen} onClose={() => setOpen(false)}>
        <form className="form owner-account" onSubmit={create}>
          <h2>Create your account</h2>
          <p className="muted">
            This is an administrator account. It can access all files and manage people, backups and
            machines.
          </p>
          <Field label="Name" name="name" autoComplete="username" maxLength={64} />
          <Field
            label="Password, at least 8 characters"
            name="password"
            type="password"
            minLength={8}
            maxLength={256}
          />
          <Field label="Confirm password" name="again" type="password" />
          <Failure error={error} />
          <Submit isBusy={isBusy}>Create account</Submit>
        </form>
      </MessageBox>
    </>
  )
}
