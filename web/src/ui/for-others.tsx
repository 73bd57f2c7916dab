/**
 * Components that explain whether other people can reach the drive's address, and what they or the
 * owner must do first.
 */
import { lazy, type ReactNode, Suspense, useState } from 'react'
import { type Address, isHere, readAddress, setLan } from '../api/people'
import { report } from '../state/actions'
import { useIsDevice } from '../state/commands'
import { useIsOwner } from '../state/person'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { Failure, useAttempt } from '../system/attempt'
import { ForAdmins } from './allowed'
import { Command } from './command'
import { MessageBox } from './message-box'

const QrCode = lazy(() => import('./qr-code'))

interface ForOthersProps {
  address: Address
  /** The text to encode in the QR code, and the caption to show below it. */
  code: { text: string; caption: string }
  children: ReactNode
}

/** Lays out a dialog's content, with a QR code beside it if other devices can reach the address. */
export function ForOthers({ address, code, children }: ForOthersProps) {
  return (
    <div className={address.isForOthers ? 'second with-code' : 'second'}>
      {children}
      {address.isForOthers && (
        <Suspense fallback={<div className="qr" />}>
          <figure className="qr">
            <QrCode text={code.text} />
            <figcaption className="caption">{code.caption}</figcaption>
          </figure>
        </Suspense>
      )}
    </div>
  )
}

interface AddressNoteProps {
  address: Address
  /** Called with the new address after the owner turns on local network access. */
  onChange?(address: Address): void
}

/**
 * Warns if an address works only on the node's machine or uses a self-signed certificate. Lets the
 * owner turn on local network access.
 */
export function AddressNote({ address, onChange }: AddressNoteProps) {
  const isOwner = useIsOwner()
  const isDevice = useIsDevice()
  const { isBusy, error, run } = useAttempt()
  const open = () => run(() => setLan(true).then(onChange))
  if (!address.isForOthers && isDevice) {
    return (
      <div className="note warn only-here">
        <b>The drive has no address that other people or phones can open.</b>
        <span>
          Its owner can allow network access on the drive’s machine, with{' '}
          <Command words="web --lan" isElsewhere />
        </span>
      </div>
    )
  }
  if (!address.isForOthers) {
    return (
      <div className="note warn only-here">
        <b>Only browsers on this machine can open the drive.</b>
        {isOwner ? (
          <>
            If you allow access from your network, other people will still need a login or a link.
            You can turn this off again under Devices.
            <button type="button" className="btn line" aria-disabled={isBusy} onClick={open}>
              Allow network access
            </button>
          </>
        ) : (
          <span>
            Its owner can allow network access
            <ForAdmins>
              {' '}
              with <Command words="web --lan" />
            </ForAdmins>
          </span>
        )}
        <Failure error={error} />
      </div>
    )
  }
  if (!address.isSelfSigned) return null
  return (
    <p className="note">
      <span>
        This address works on your network, but not from the internet. Browsers show a security
        warning until they are set up to{' '}
        <a className="link" href="/#trust" target="_blank" rel="noreferrer">
          trust this drive
        </a>
        .
      </span>
    </p>
  )
}

/** Tells the owner when local network access is on, and offers to turn it off. */
export function LanLine() {
  const isOwner = useIsOwner()
  const { value: address, read } = useQuery((signal) => readAddress({ signal }), '')
  const [isAsking, setAsking] = useState(false)
  if (!isOwner || !address?.isLan) return null
  const close = () =>
    setLan(false)
      .then(() => showToast('Network access turned off'), report)
      .finally(() => {
        setAsking(false)
        read()
      })
  return (
    <p className="note lan-line">
      <span className="grow">The drive is available on your network at {address.origin}</span>
      <button type="button" className="btn tiny line" onClick={() => setAsking(true)}>
        Turn off
      </button>
      <MessageBox
        title="Turn off network access"
        isOpen={isAsking}
        onClose={() => setAsking(false)}
      >
        <div className="ask-first">
          <h2>Turn off network access?</h2>
          <p className="muted">
            Computers running dps-node will keep syncing. Links, phones and browsers on other
            machines will stop working{isHere ? '' : ', including this browser'}. To turn it back
            on, run this on the drive’s machine: <Command words="web --lan" />
          </p>
          <button type="button" className="btn line danger" onClick={close}>
            Turn off network access
          </button>
        </div>
      </MessageBox>
    </p>
  )
}
