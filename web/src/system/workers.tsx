/** The Workers page, available only to admins. */

import { useState } from 'react'
import { listWorkers, type Worker } from '../api/monitor'
import { titleOf } from '../state/cluster'
import { useQuery } from '../state/use-query'
import { formatDuration } from '../ui/format'
import type { PageProps } from './page'
import { SkippedDisks } from './skipped-disks'

const READ_EVERY_MS = 2_000

/** Lists this node's background workers with their state and last error, failing workers first. */
export function Workers({ watched: { cluster, nodes } }: PageProps) {
  const { value, error } = useQuery(listWorkers, 'workers', READ_EVERY_MS)
  const workers = value?.workers
  const [errorsOnly, setErrorsOnly] = useState(false)
  const shown = failingFirst(workers ?? []).filter(({ lastError }) => !errorsOnly || lastError)
  const own = nodes.find(({ peerId }) => peerId === cluster.peerId)
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Workers</h1>
        </div>
      </header>
      <div className="page">
        <p className="muted">
          Background tasks on {own ? titleOf(own) : 'this node'}. Failed steps are retried
          automatically. Each node has its own workers.
        </p>
        <div className="fields">
          <label>
            <span className="caption">Show</span>
            <select
              value={errorsOnly ? 'errors' : 'all'}
              onChange={({ target }) => setErrorsOnly(target.value === 'errors')}
            >
              <option value="all">all workers</option>
              <option value="errors">workers with errors</option>
            </select>
          </label>
        </div>
        {error && <p className="warn">{error}</p>}
        <SkippedDisks disks={value?.skippedDisks} />
        {workers && shown.length === 0 && <p>No worker has had an error since the node started.</p>}
        {shown.length > 0 && (
          <table className="plain">
            <thead>
              <tr>
                <th>Worker</th>
                <th>State</th>
                <th className="num hide-phone">Steps</th>
                <th className="num">Failed</th>
              </tr>
            </thead>
            <tbody>
              {shown.map((worker) => (
                <Row key={`${worker.name} ${worker.disk}`} worker={worker} />
              ))}
            </tbody>
          </table>
        )}
      </div>
    </>
  )
}

function failingFirst(workers: Worker[]): Worker[] {
  const rank = ({ state }: Worker) => (state === 'failing' ? 0 : 1)
  return [...workers].sort((a, b) => rank(a) - rank(b))
}

function Row({ worker }: { worker: Worker }) {
  const { name, disk, state, steps, failures, stepMs, nextInMs, lastError } = worker
  return (
    <tr>
      <th scope="row">
        <b>{name}</b> {disk && <span className="caption">on {disk}</span>}
        {lastError && (
          <div className="caption">
            Last error, {formatDuration(lastError.ageMs)} ago: {lastError.message}
          </div>
        )}
      </th>
      <td>
        <span className={state === 'failing' ? 'tag warn' : 'tag'}>{state}</span>{' '}
        <span className="caption hide-phone">
          {stepMs !== undefined && `step started ${formatDuration(stepMs)} ago`}
          {nextInMs !== undefined && `next in ${formatDuration(nextInMs)}`}
        </span>
      </td>
      <td className="num hide-phone">{steps.toLocaleString()}</td>
      <td className="num">{failures.toLocaleString()}</td>
    </tr>
  )
}
