/** The Trash page. */
import { useCallback, useEffect, useState } from 'react'
import { parentOf } from '../api/drive'
import { listQuotas } from '../api/quotas'
import {
  emptyTrash,
  listTrash,
  type PastVersion,
  restoreAs,
  type SealedInTrash,
  sealedInTrash,
} from '../api/versions'
import { RestoreButton } from '../drive/restore-button'
import { KindGlyph } from '../drive/row'
import { nameOf, readErrorOf, report, reportReadError, restoreVersion } from '../state/actions'
import { folderStore } from '../state/folders'
import { mayChangeAll, person } from '../state/person'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { ForWriters } from '../ui/allowed'
import { formatBytes, formatTimeInSentence, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { QuotaUse } from '../ui/quota-use'
import { useByline } from '../ui/use-byline'

const SHOWN_MAX = 500

/** Lists deleted files and folders, and lets the user restore them or empty the trash. */
export function Trash() {
  const [versions, setVersions] = useState<readonly PastVersion[]>()
  const [error, setError] = useState<string>()
  /** Defined while the page is asking the user to confirm emptying the trash. */
  const [sealed, setSealed] = useState<SealedInTrash>()
  const read = useCallback((signal?: AbortSignal) => {
    listTrash(signal ? { signal } : {}).then(
      (found) => {
        setVersions(found)
        setError(undefined)
      },
      (thrown) => signal?.aborted || setError(readErrorOf(thrown)),
    )
  }, [])
  // The listing of `/` is refreshed after every change, and any change may affect the trash.
  const top = useStore(folderStore('/'))
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  useEffect(() => {
    const reading = new AbortController()
    read(reading.signal)
    return () => reading.abort()
  }, [read, top])
  const ask = () => sealedInTrash().then(setSealed, reportReadError)
  const empty = async (choice?: 'destroy' | 'keep') => {
    setSealed(undefined)
    await emptyTrash(choice).catch(report)
    read()
  }
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Trash</h1>
        </div>
        {versions !== undefined && versions.length > 0 && (
          <ForWriters path="/">
            <button type="button" className="btn line" onClick={ask}>
              Empty the trash
            </button>
          </ForWriters>
        )}
      </header>
      {sealed !== undefined && (
        <Question
          items={versions?.length ?? 0}
          sealed={sealed}
          onKeep={() => setSealed(undefined)}
          onEmpty={empty}
        />
      )}
      <OwnQuotas onChanged={read} />
      <div className="scroll">
        {error !== undefined && (
          <p className="note warn" role="alert">
            {error}
          </p>
        )}
        {error === undefined && versions?.length === 0 && (
          <div className="empty">
            <Icon name="trash" />
            <b>Nothing in the trash</b>
            <p>Deleted items are kept here for a limited time.</p>
          </div>
        )}
        <ul className="two-lines">
          {versions?.slice(0, SHOWN_MAX).map((version) => (
            <Line key={version.number} version={version} />
          ))}
        </ul>
      </div>
    </>
  )
}

/**
 * Shows quota usage to users who can't empty the whole trash, so that they can still empty the part
 * that counts towards a quota.
 */
function OwnQuotas({ onChanged }: { onChanged(): void }) {
  const mayEmptyAll = mayChangeAll(useStore(person), '/')
  const { value: quotas = [], read } = useQuery((signal) => listQuotas({ signal }), '')
  const changed = () => {
    read()
    onChanged()
  }
  return (mayEmptyAll ? [] : quotas).map((quota) => (
    <section key={quota.path} className="own-quota" aria-label={`Space in ${quota.path}`}>
      <QuotaUse quota={quota} onChanged={changed} />
    </section>
  ))
}

interface QuestionProps {
  items: number
  sealed: SealedInTrash
  onKeep(): void
  onEmpty(choice?: 'destroy' | 'keep'): void
}

function Question({ items, sealed: { files, mayDestroy }, onKeep, onEmpty }: QuestionProps) {
  const isTaken = files > 0 && mayDestroy
  const isKept = files > 0 && !mayDestroy
  return (
    <div className="note warn" role="alert">
      <Icon name="alert" small />
      <p className="grow">
        <b>
          {isKept ? 'Items that aren’t part of the history' : plural(items, 'item')} will be
          permanently deleted.
        </b>
        {isTaken &&
          ` This also removes ${plural(files, 'file')} from the history, so you won’t be able to restore ${files === 1 ? 'it' : 'them'} from there.`}
        {isKept && ` Only an admin can delete the ${plural(files, 'file')} in the history.`}
      </p>
      <button type="button" className="btn tiny" onClick={onKeep}>
        Cancel
      </button>
      {isTaken && (
        <button type="button" className="btn tiny" onClick={() => onEmpty('keep')}>
          Delete, but keep history
        </button>
      )}
      <button
        type="button"
        className="btn tiny danger"
        onClick={() => onEmpty(isTaken ? 'destroy' : undefined)}
      >
        Delete permanently
      </button>
    </div>
  )
}

function Line({ version }: { version: PastVersion }) {
  const { path, kind, sizeBytes, endedAt } = version
  const name = nameOf(path)
  const byline = useByline(version.endedBy)
  const details = [
    `Deleted ${formatTimeInSentence(endedAt)}`,
    `from ${nameOf(parentOf(path))}`,
    byline,
    kind === 'file' && formatBytes(sizeBytes),
  ]
  return (
    <li>
      <KindGlyph kind={kind} name={name} />
      <span className="grow">
        <span className="cut what">{name}</span>
        <span className="cut caption">{details.filter(Boolean).join(' · ')}</span>
      </span>
      <RestoreButton
        path={path}
        isNamed
        onRestore={() => restoreVersion(version)}
        onCopy={(to) => restoreAs(version, to)}
      />
    </li>
  )
}
