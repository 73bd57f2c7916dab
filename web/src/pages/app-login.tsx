/** The consent page that an app opens to request access to the drive. */
import { type FormEvent, type ReactNode, useState } from 'react'
import { accessAt } from '../../../src/base/write-scope'
import { addAppDevice, type Device, forgetAppTicket, showAppLogin } from '../api/devices'
import { person, readUsers } from '../state/person'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { Mark } from '../ui/mark'
import { AppFolders } from './app-folders'
import { DeviceFields, readDeviceFields } from './device-fields'

/**
 * Asks the user to approve the app that a login ticket belongs to. If they approve, registers the
 * app as a device.
 */
export function AppLogin({ ticket }: { ticket: string }) {
  const { value: asker, error } = useQuery((signal) => showAppLogin(ticket, { signal }), ticket)
  const { user } = useStore(person)
  const [state, setState] = useState<'asking' | 'granting' | 'granted'>('asking')
  const [wanted, setWanted] = useState<WantedDevice>()
  const [device, setDevice] = useState<Device>()
  const [problem, setProblem] = useState('')
  if (state === 'granted') {
    return (
      <Outcome
        title="Access granted"
        text="You can return to the app now. To revoke its access at any time, go to Devices."
      >
        {device && <AppFolders rights={device} />}
      </Outcome>
    )
  }
  if (error !== undefined) return <Outcome title="Couldn’t load the login request" text={error} />
  if (asker === undefined) return null
  if (!asker.isOpen) {
    return (
      <Outcome
        title="This login request is no longer valid"
        text="It has already been used or has expired. Start the login again in the app."
      />
    )
  }
  const grant = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    setState('granting')
    addAppDevice({ ...readDeviceFields(event.currentTarget), ticket }).then(
      (granted) => {
        forgetAppTicket()
        setDevice(granted.device)
        setState('granted')
      },
      ({ message }: Error) => {
        setProblem(message)
        setState('asking')
      },
    )
  }
  return (
    <main className="center app-login">
      <Mark state="whole" />
      <h1>Let this app use your drive?</h1>
      <p>
        The app identifies itself as <b>{asker.app || '(no name)'}</b> and is connecting from{' '}
        <b>{asker.address}</b>. You are logged in as <b>{user || 'the owner'}</b>.
      </p>
      <p className={asker.isSameAddress ? 'note' : 'note warn'}>
        {!asker.isSameAddress && 'That is different from this browser’s address. '}
        Continue only if you just started this login yourself. If someone sent you this link, they
        would get access to your files.
      </p>
      <form
        className="fields add-device"
        onSubmit={grant}
        onChange={({ currentTarget }) => setWanted(readDeviceFields(currentTarget))}
      >
        <DeviceFields name={nameFor(asker.app)} />
        <WantedFolders wanted={wanted} />
        {problem && (
          <p className="note warn" role="alert">
            {problem}
          </p>
        )}
        <div className="choices">
          <button type="submit" className="btn main" disabled={state === 'granting'}>
            Grant access
          </button>
          <a className="btn line" href="/" onClick={forgetAppTicket}>
            Cancel
          </a>
        </div>
      </form>
    </main>
  )
}

type WantedDevice = ReturnType<typeof readDeviceFields>

/** Shows where the app could write with the choices in the form, which is undefined until edited. */
function WantedFolders({ wanted }: { wanted: WantedDevice | undefined }) {
  const { user = '', paths = [], readOnly = false } = wanted ?? {}
  const own = useStore(person)
  const { value: users } = useQuery(async (signal) => (user === '' ? [] : readUsers(signal)), user)
  const holder = user === '' ? own : users?.find(({ name }) => name === user)
  if (holder === undefined) return null
  const candidates = paths.length === 0 ? holder.paths : [...new Set([...paths, ...holder.paths])]
  const writable = candidates.filter(
    (path) =>
      accessAt(holder, path) === 'write' &&
      (paths.length === 0 || accessAt({ paths }, path) !== 'none'),
  )
  return <AppFolders rights={{ paths: writable, readOnly: readOnly || holder.role === 'reader' }} />
}

function Outcome({ title, text, children }: { title: string; text: string; children?: ReactNode }) {
  return (
    <main className="center app-login">
      <Mark state="whole" />
      <h1>{title}</h1>
      <p role="status">{text}</p>
      {children}
      <a className="link" href="/" onClick={forgetAppTicket}>
        Open the drive
      </a>
    </main>
  )
}

/**
 * Derives a device name from an app's user agent: `Google Pixel 8 (Android)` becomes
 * `Google-Pixel-8`. Older apps don't include the device's name.
 */
function nameFor(app: string): string {
  const name = app.startsWith('Mozilla/') ? /\((\w+)/.exec(app)?.[1] : app.split('(')[0]
  return (
    name
      ?.match(/[A-Za-z0-9]+/g)
      ?.join('-')
      .slice(0, 63) ?? ''
  )
}
