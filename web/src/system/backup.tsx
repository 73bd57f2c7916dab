/** The Backup page, available only to admins. */
import { useState } from 'react'
import { needsClone } from '../../../src/base/command-form'
import { ApiError } from '../api/rpc'
import {
  listSnapshots,
  listVaults,
  removeVault,
  runVaultTask,
  setVault,
  type Vault,
} from '../api/safeguards'
import { useCommandForm } from '../state/commands'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { Command } from '../ui/command'
import { formatBytes, formatTime, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { Alerts } from './alerts'
import { Failure, Submit, useAttempt } from './attempt'
import { LoginFields, loginIn, NewVault } from './new-vault'
import type { PageProps } from './page'
import { factsOf } from './vaults'

const EVERY_MS = 2_000
const FIRST_SNAPSHOTS = 5

/**
 * Lists the vaults with their status and snapshots. At `#system/backup/new`, shows the setup wizard
 * instead.
 */
export function Backup({ watched, subject }: PageProps) {
  const isNew = subject === 'new'
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>{isNew ? 'Set up a backup' : 'Backup'}</h1>
        </div>
        {!isNew && watched.cluster.vaults.length > 0 && (
          <a className="btn line" href="#system/backup/new">
            <Icon name="plus" small />
            Add a backup
          </a>
        )}
      </header>
      <div className="page">
        {isNew ? (
          <NewVault watched={watched} onAdded={() => location.replace('#system/backup')} />
        ) : (
          <VaultList />
        )}
      </div>
    </>
  )
}

function VaultList() {
  const { value: vaults, error, read } = useQuery(listVaults, '', EVERY_MS)
  return (
    <>
      {error && <p className="warn">{error}</p>}
      {vaults?.length === 0 && (
        <div className="ask-first">
          <h2>There is no backup yet.</h2>
          <p className="muted">
            Copies on several machines don’t protect against fire, theft or ransomware. A backup
            does: it is an encrypted copy in S3 storage, or on a disk that you keep somewhere else.
          </p>
          <a className="btn main" href="#system/backup/new">
            Set up a backup
          </a>
        </div>
      )}
      {vaults?.map((vault) => (
        <VaultPanel key={vault.summary!.name} vault={vault} onChanged={read} />
      ))}
    </>
  )
}

const DOING: Record<string, string> = { backup: 'Copying', check: 'Testing restore' }

function VaultPanel({ vault, onChanged }: { vault: Vault; onChanged(): void }) {
  const { location, endpoint, writer, activity, alerts, shortcoming } = vault
  const { name, storedBytes, completeAtMs } = vault.summary!
  const [dialog, setDialog] = useState<'login' | 'remove'>()
  const { isBusy, error, run } = useAttempt()
  const isBucket = location.startsWith('s3://')
  const close = () => {
    setDialog(undefined)
    onChanged()
  }
  const start = (task: 'backup' | 'check', success: string) =>
    run(async () => {
      const report = await runVaultTask(name, task).finally(onChanged)
      const [first] = report?.problems ?? []
      const problem = first
        ? `Found problems with ${plural(report!.problemCount, 'file')}. The first is ${first.path}: ${first.reason}`
        : report?.findings[0]
      if (problem !== undefined) throw new ApiError('data_loss', problem)
      showToast(success)
    })
  const button = (text: string, onClick: () => void, className = 'btn') => (
    <button type="button" className={className} aria-disabled={isBusy} onClick={onClick}>
      {text}
    </button>
  )
  return (
    <section className="panel vault" aria-label={`Vault ${name}`}>
      <header>
        <h2 className="grow">{name}</h2>
        <span className="small muted">{formatBytes(storedBytes)} stored</span>
      </header>
      <p className="small muted">
        <span className="mono">{location}</span>{' '}
        {isBucket ? `at ${endpoint || 'AWS'}` : `on ${writer}`}
      </p>
      <p className="small">{factsOf(vault.summary!).filter(Boolean).join(' · ')}</p>
      {activity && (
        <p className="healing small">
          <Icon name="upload" small />
          {DOING[activity.task] ?? 'Working'}: {formatBytes(activity.doneBytes)} so far.{' '}
          {activity.notice}
        </p>
      )}
      <Alerts alerts={alerts} />
      {shortcoming && completeAtMs > 0 && (
        <div className="note warn">
          <Icon name="alert" small />
          <p>{shortcoming}</p>
        </div>
      )}
      <Failure error={error} />
      <div className="buttons">
        {button('Back up now', () => start('backup', 'The backup is complete'), 'btn line')}
        {completeAtMs > 0 &&
          button('Test restore', () => start('check', 'The test restore succeeded'))}
        {isBucket && button('Change access key', () => setDialog('login'))}
        {button('Remove', () => setDialog('remove'), 'btn danger')}
      </div>
      {vault.snapshots > 0 && <Snapshots vault={vault} />}
      <MessageBox title={`Vault ${name}`} isOpen={dialog !== undefined} onClose={close}>
        {dialog === 'login' && <NewLogin name={name} onDone={close} />}
        {dialog === 'remove' && <Removal name={name} onDone={close} />}
      </MessageBox>
    </section>
  )
}

function Snapshots({ vault }: { vault: Vault }) {
  const { name } = vault.summary!
  const form = useCommandForm()
  const [isAll, setAll] = useState(false)
  const { value, error, read } = useQuery(
    (signal) =>
      // Drop the error code, because a failure of the store has the same code as a lost quorum and
      // would get the wrong message.
      listSnapshots(name, signal).catch(({ message }) => Promise.reject(new ApiError('', message))),
    `${vault.newestId} ${vault.snapshots}`,
  )
  const { snapshots = [], damaged = 0 } = value ?? {}
  return (
    <>
      <h3>{plural(vault.snapshots, 'snapshot')}</h3>
      {error && (
        <p className="small warn">
          Couldn’t list the snapshots: {error}{' '}
          <button type="button" className="link" onClick={read}>
            Try again
          </button>
        </p>
      )}
      {damaged > 0 && <p className="small warn">{plural(damaged, 'snapshot')} can’t be read.</p>}
      <table className="plain" aria-label={`Snapshots of ${name}`}>
        <tbody>
          {snapshots.slice(0, isAll ? undefined : FIRST_SNAPSHOTS).map((snapshot) => (
            <tr key={snapshot.id}>
              <th scope="row">
                <b>{formatTime(snapshot.timeMs)}</b>
              </th>
              <td className={snapshot.missing > 0 ? 'warn' : ''}>
                {snapshot.missing > 0 ? `Missing ${plural(snapshot.missing, 'item')}` : 'Complete'}
                {!snapshot.paths.includes('/') && `, only ${snapshot.paths.join(', ')}`}
                {snapshot.excludedPaths.length > 0 &&
                  `, except for ${snapshot.excludedPaths.join(', ')}`}
              </td>
              <td className="num mono faint">{snapshot.id}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <p className="small muted">
        {!isAll && snapshots.length > FIRST_SNAPSHOTS && (
          <>
            <button type="button" className="link" onClick={() => setAll(true)}>
              Show the newest {snapshots.length}
            </button>
            {' · '}
          </>
        )}
        To restore your files, you need the 24 words and access to the storage. Run this on any
        machine{needsClone(form) && ', in a clone of dps-node'}:{' '}
        <Command words={restoreWords(vault)} isElsewhere />
      </p>
    </>
  )
}

function restoreWords({ location, endpoint }: Vault): string {
  const place = /^[\w/:.-]+$/.test(location) ? location : `"${location}"`
  return `vault restore ${place}${endpoint && ` --endpoint ${endpoint}`} --to restored`
}

function NewLogin({ name, onDone }: { name: string; onDone(): void }) {
  const { isBusy, error, submit } = useAttempt()
  const save = submit((text) => setVault(name, { login: loginIn(text) }).then(onDone))
  return (
    <form className="form setup" onSubmit={save}>
      <h2>Change the access key for {name}</h2>
      <LoginFields />
      <Failure error={error} />
      <div className="flex">
        <Submit isBusy={isBusy}>Test and save</Submit>
      </div>
    </form>
  )
}

function Removal({ name, onDone }: { name: string; onDone(): void }) {
  const { error, run } = useAttempt()
  return (
    <div className="ask-first">
      <h2>Stop backing up to {name}?</h2>
      <p>Existing snapshots are not deleted, and you can still restore them with the 24 words.</p>
      <Failure error={error} />
      <button
        type="button"
        className="btn line danger"
        onClick={() => run(() => removeVault(name).then(onDone))}
      >
        Stop backing up
      </button>
    </div>
  )
}
