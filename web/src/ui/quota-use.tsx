/** The usage breakdown of a folder quota. */
import { useState } from 'react'
import { cancelUploads, emptyTrashBelow, type Quota } from '../api/quotas'
import { report } from '../state/actions'
import { ForWriters } from './allowed'
import { Bar } from './blocks'
import { formatBytes } from './format'

/**
 * Shows what uses a folder's quota, with buttons to free up space by deleting the trash and earlier
 * versions or by cancelling uploads.
 */
export function QuotaUse({ quota, onChanged }: { quota: Quota; onChanged(): void }) {
  const { path, usedBytes, limitBytes, pastBytes, uploadBytes, historyBytes } = quota
  const [isAsking, setAsking] = useState(false)
  const run = (change: (path: string) => Promise<void>) => {
    setAsking(false)
    change(path).then(onChanged, report)
  }
  return (
    <div className="quota-use">
      <Bar value={Math.min(1, usedBytes / limitBytes)} label={`${formatBytes(usedBytes)} used`} />
      <p className="caption">
        {formatBytes(usedBytes)} of {formatBytes(limitBytes)} used
      </p>
      <dl className="kv">
        <dt>Files and folders</dt>
        <dd>
          {quota.entries.toLocaleString('en')} of {quota.entriesLimit.toLocaleString('en')}
        </dd>
        <dt>Trash and versions</dt>
        <dd>
          {formatBytes(pastBytes)} of {formatBytes(quota.pastLimitBytes)}
        </dd>
        <dt>Unfinished uploads</dt>
        <dd>{formatBytes(uploadBytes)}</dd>
        <dt>Only in the history</dt>
        <dd>{formatBytes(historyBytes)}</dd>
      </dl>
      <ForWriters path={path}>
        {isAsking ? (
          <div className="note warn" role="alert">
            <p className="grow">
              The trash and the earlier versions in {path} will be permanently deleted. Files saved
              in the history are kept.
            </p>
            <button type="button" className="btn tiny" onClick={() => setAsking(false)}>
              Cancel
            </button>
            <button type="button" className="btn tiny danger" onClick={() => run(emptyTrashBelow)}>
              Delete permanently
            </button>
          </div>
        ) : (
          <div className="fields">
            <button type="button" className="btn tiny" onClick={() => setAsking(true)}>
              Delete trash and versions
            </button>
            {uploadBytes > 0 && (
              <button type="button" className="btn tiny" onClick={() => run(cancelUploads)}>
                Cancel the uploads
              </button>
            )}
          </div>
        )}
      </ForWriters>
    </div>
  )
}
