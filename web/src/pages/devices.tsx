/** The Devices page, for computers and phones that use the drive without being cluster members. */
import { type FormEvent, useState } from 'react'
import { formOfNewMachine, needsClone } from '../../../src/base/command-form'
import { removeToken } from '../api/account'
import {
  type AppDevice,
  addAppDevice,
  type Device,
  type DeviceInvitation,
  inviteDevice,
  listDevices,
} from '../api/devices'
import { type Address, readAddress } from '../api/people'
import { SuspendedPaths } from '../people/suspended-paths'
import { report } from '../state/actions'
import { useCommandForm, useIsDevice } from '../state/commands'
import { mayChangeOwn, person, useDisplayName } from '../state/person'
import { addressOf } from '../state/place'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { GetProgram } from '../ui/command'
import { CopyableText } from '../ui/copied-text'
import { AddressNote, ForOthers, LanLine } from '../ui/for-others'
import { formatTimeInSentence, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { AppFolders } from './app-folders'
import { DeviceFields, readDeviceFields } from './device-fields'

const READ_EVERY_MS = 3_000

/** Label and icon for each state of a device or of one of its synced folders. */
const STATES: Record<string, readonly [text: string, icon: string]> = {
  invited: ['Invited', 'clock'],
  offline: ['Offline', 'power'],
  online: ['Online', 'check'],
  synced: ['Up to date', 'check'],
  incomplete: ['Some files were skipped', 'alert'],
  syncing: ['Syncing', 'retry'],
  paused: ['Paused', 'pause'],
  stopped: ['Stopped', 'alert'],
  asking: ['Needs your decision', 'alert'],
}

/** Lists the devices with their sync status, and lets the user add and remove devices. */
export default function Devices() {
  const ask = (signal: AbortSignal) => listDevices({ signal })
  const { value: devices, error, read } = useQuery(ask, '', READ_EVERY_MS)
  const [isAdding, setAdding] = useState(false)
  const mayGrant = mayChangeOwn(useStore(person))
  const isDevice = useIsDevice()
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Devices</h1>
        </div>
        {mayGrant && (
          <button type="button" className="btn line" onClick={() => setAdding(true)}>
            <Icon name="plus" small />
            Add a device
          </button>
        )}
      </header>
      {!isAdding && <LanLine />}
      <div className="scroll">
        {error && <p className="note warn">{error}</p>}
        {isDevice && (
          <p className="note">Only this device and those that it has added are shown here.</p>
        )}
        {devices?.length === 0 && (
          <div className="empty">
            <Icon name="laptop" />
            <b>No devices yet</b>
            <p>Add a laptop to keep folders in sync, or a phone to upload its photos.</p>
          </div>
        )}
        <ul className="two-lines device-list">
          {devices?.map((device) => (
            <Line key={device.id} device={device} onRemoved={read} />
          ))}
        </ul>
      </div>
      <MessageBox title="Add a device" isOpen={isAdding} onClose={() => setAdding(false)}>
        <Invite devices={devices ?? []} onInvited={read} />
      </MessageBox>
    </>
  )
}

function Line({ device, onRemoved }: { device: Device; onRemoved(): void }) {
  const { id, user, state, pairs, paths, readOnly } = device
  const [isRemoving, setRemoving] = useState(false)
  const mayGrant = mayChangeOwn(useStore(person))
  const isInvited = state === 'invited'
  const name = device.name || 'New device'
  const [text, icon] = STATES[state] ?? [state, 'info']
  const remove = () =>
    removeToken(id).then(() => {
      showToast(isInvited ? 'Invitation revoked' : `${name} no longer has access to the drive`)
      onRemoved()
    }, report)
  const folders = paths.includes('/') ? 'everything' : paths.join(', ')
  const owner = useDisplayName(user) || 'the owner'
  const facts = [
    user !== useStore(person).user && `Belongs to ${owner}`,
    paths.length > 0 && `${readOnly ? 'Viewer' : 'Editor'} of ${folders}`,
    contactOf(device),
    device.isOutdated && `Needs an update (running dps-node ${device.version})`,
  ]
  return (
    <li>
      <Icon name="laptop" />
      <div className="grow">
        <span className="cut what">{name}</span>
        <span className="caption">{facts.filter(Boolean).join(' · ')}</span>
        <SuspendedPaths paths={device.suspendedPaths} />
        {pairs.map((pair, at) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: two folders of a device can have the same path in the drive
          <PairLine key={at} pair={pair} isPast={state === 'offline'} />
        ))}
      </div>
      <span className={`device-state small ${icon === 'alert' ? 'warn' : 'muted'}`}>
        <Icon name={icon} small />
        {text}
      </span>
      {mayGrant && (
        <button
          type="button"
          className="btn icon tiny"
          aria-label={`Remove ${name}`}
          onClick={isInvited ? remove : () => setRemoving(true)}
        >
          <Icon name="trash" small />
        </button>
      )}
      <MessageBox title={`Remove ${name}`} isOpen={isRemoving} onClose={() => setRemoving(false)}>
        <div className="ask-first">
          <h2>Remove {name}?</h2>
          <p className="muted">
            It will lose access to the drive. No files are deleted from the drive or from {name}.
          </p>
          <button type="button" className="btn line danger" onClick={remove}>
            Remove {name}
          </button>
        </div>
      </MessageBox>
    </li>
  )
}

function contactOf({ state, lastContactMs, expiresAtMs }: Device): string {
  if (state === 'invited') return `Invitation valid until ${formatTimeInSentence(expiresAtMs)}`
  if (lastContactMs === 0) return 'Never connected'
  return `Last seen: ${formatTimeInSentence(lastContactMs)}`
}

/**
 * Shows the status of one of a device's synced folders.
 *
 * @param isPast true if the device is offline, so its last report may be stale
 */
function PairLine({ pair, isPast }: { pair: Device['pairs'][number]; isPast: boolean }) {
  const { path, state, files, pending, conflicts, problems, message } = pair
  const [text = state] = STATES[state] ?? []
  const facts = [
    isPast ? `Last report: ${text.toLowerCase()}` : text,
    plural(files, 'file'),
    pending > 0 && `${plural(pending, 'change')} pending`,
    problems > 0 && `${plural(problems, 'file')} can’t be synced`,
    message,
  ]
  return (
    <span className="pair small">
      <a className="link" href={addressOf(path)}>
        {path}
      </a>{' '}
      <span className="muted">
        · {facts.filter(Boolean).join(' · ')}
        {conflicts > 0 && ' · '}
      </span>
      {conflicts > 0 && (
        <a className="link" href="#conflicts">
          {plural(conflicts, 'conflict')}
        </a>
      )}
    </span>
  )
}

function Invite({ devices, onInvited }: { devices: readonly Device[]; onInvited(): void }) {
  const [invitation, setInvitation] = useState<DeviceInvitation>()
  const [app, setApp] = useState<AppDevice>()
  /**
   * The pending request, while the drive is unreachable for phones. The token is created only once
   * its QR code can be shown.
   */
  const [waiting, setWaiting] = useState<{
    wanted: ReturnType<typeof readDeviceFields>
    address: Address
  }>()
  if (app !== undefined) {
    const seen = devices.find(({ id, lastContactMs }) => id === app.device?.id && lastContactMs > 0)
    return <AppSteps app={app} joinedName={seen?.name} />
  }
  if (invitation !== undefined) {
    const joined = devices.find(
      ({ id, state }) => id === invitation.device?.id && state !== 'invited',
    )
    return <Steps invitation={invitation} joinedName={joined?.name} />
  }
  const addApp = async (wanted: ReturnType<typeof readDeviceFields>, address: Address) => {
    setWaiting(address.isForOthers ? undefined : { wanted, address })
    if (address.isForOthers) setApp(await addAppDevice(wanted))
  }
  if (waiting !== undefined) {
    return (
      <div className="link-box add-device">
        <h2>A phone can’t reach the drive yet</h2>
        <AddressNote
          address={waiting.address}
          onChange={(address) => void addApp(waiting.wanted, address).then(onInvited, report)}
        />
      </div>
    )
  }
  const invite = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const wanted = readDeviceFields(event.currentTarget)
    const isApp = (event.nativeEvent as SubmitEvent).submitter?.getAttribute('value') === 'app'
    const adding = isApp
      ? readAddress().then((address) => addApp(wanted, address))
      : inviteDevice(wanted).then(setInvitation)
    adding.then(onInvited, report)
  }
  return (
    <form className="fields add-device" onSubmit={invite}>
      <h2>Add a device</h2>
      <DeviceFields />
      <p className="muted small">
        On a computer, you run a dps-node command. On a phone, you scan a QR code with the Nextcloud
        app.
      </p>
      <div className="choices">
        <button type="submit" className="btn main">
          Show the command
        </button>
        <button type="submit" className="btn line" value="app">
          Show the QR code
        </button>
      </div>
    </form>
  )
}

function AppSteps({ app, joinedName }: { app: AppDevice; joinedName: string | undefined }) {
  const { address, loginName, secret, device } = app
  if (joinedName !== undefined) {
    return (
      <div className="link-box add-device" role="status">
        <h2>{joinedName} has joined</h2>
        <p>To back up its photos, turn on “Auto upload” in the app.</p>
        {device && <AppFolders rights={device} />}
      </div>
    )
  }
  const text = `nc://login/user:${encodeURIComponent(loginName)}&password:${secret}&server:${address.origin}`
  return (
    <ForOthers address={address} code={{ text, caption: 'Scan it with the Nextcloud app' }}>
      <div className="link-box add-device">
        <h2>Log in with the Nextcloud app</h2>
        <p>
          In the app, choose “Log in”, then tap the QR code icon. If the app is on this device,{' '}
          <a className="link" href={text}>
            open it
          </a>
          .
        </p>
        {device && <AppFolders rights={device} />}
        <p className="muted small">
          Other apps can log in at {address.origin} as {loginName}, with this password:
        </p>
        <CopyableText name="password" text={secret} />
        <p className="muted small">
          This password works until you remove the device. It won’t be shown again. Keep it secret.
        </p>
        <AddressNote address={address} />
      </div>
    </ForOthers>
  )
}

interface StepsProps {
  invitation: DeviceInvitation
  /** Name of the device that joined, once the code has been used. */
  joinedName: string | undefined
}

function Steps({ invitation: { code, device, isLocalOnly }, joinedName }: StepsProps) {
  const form = useCommandForm()
  if (joinedName !== undefined) {
    return (
      <div className="link-box add-device" role="status">
        <h2>{joinedName} has joined</h2>
        <p>
          To keep it running even after a restart, run this on that computer:{' '}
          <code>{formOfNewMachine(form).program} service install</code>
        </p>
      </div>
    )
  }
  return (
    <div className="link-box add-device">
      <h2>Run this on the other computer{needsClone(form) && ', in a clone of dps-node'}</h2>
      <CopyableText name="command" text={`${formOfNewMachine(form).program} device join ${code}`} />
      <p className="muted small">
        This command works once, until {formatTimeInSentence(device?.expiresAtMs ?? 0)}. It won’t be
        shown again. Keep it secret.
      </p>
      <GetProgram />
      {isLocalOnly && (
        <p className="note warn">
          The drive accepts only local connections, so other computers can’t connect.
        </p>
      )}
    </div>
  )
}
