/** The Healing page, which shows what the cluster is doing to keep files safe. */

import { useState } from 'react'
import { majorityOf } from '../../../src/base/majority'
import { readCluster } from '../api/drive'
import type { NodeState } from '../api/monitor'
import { type CheckProgress, pauseScrub, readScrub, runScrub } from '../api/nodes'
import { report } from '../state/actions'
import { titleOf, type Watched } from '../state/cluster'
import { useIsAdmin } from '../state/person'
import { useQuery } from '../state/use-query'
import { Bar } from '../ui/blocks'
import { formatBytes, formatDuration, formatTimeInSentence, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { memberName } from '../ui/member-name'
import type { PageProps } from './page'
import { SkippedDisks } from './skipped-disks'

/** Shows the progress of replication and of the scrub, and the state of Raft consensus. */
export function Healing({ watched }: PageProps) {
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Healing</h1>
        </div>
      </header>
      <div className="page">
        <Copies watched={watched} />
        <Check watched={watched} />
        <Agreement watched={watched} />
      </div>
    </>
  )
}

function Copies({ watched: { cluster, nodes } }: { watched: Watched }) {
  const { files } = cluster
  const fetching = nodes.filter(({ pendingBytes }) => pendingBytes > 0)
  const { leftBytes = 0, rateBytesPerSecond = 0, secondsLeft, underReplicated = 0 } = files ?? {}
  return (
    <section>
      <h2>Copies</h2>
      {leftBytes === 0 && fetching.length === 0 ? (
        <p className="muted">
          {underReplicated === 0
            ? 'All files are fully replicated.'
            : `${plural(underReplicated, 'group of files has', 'groups of files have')} too few copies, and no other node has enough free space for more.`}
        </p>
      ) : (
        <p>
          {formatBytes(leftBytes)} still to be copied
          {rateBytesPerSecond > 0 && `, ${formatBytes(rateBytesPerSecond)}/s`}
          {secondsLeft !== undefined && `, ${formatDuration(secondsLeft * 1000)} left`}.
        </p>
      )}
      {fetching.length > 0 && (
        <table className="plain">
          <thead>
            <tr>
              <th>Node</th>
              <th>Copying from</th>
              <th className="num">Remaining</th>
            </tr>
          </thead>
          <tbody>
            {fetching.map((node) => (
              <tr key={node.peerId}>
                <th scope="row">
                  <b>{titleOf(node)}</b>
                </th>
                <td>{namesOf(node.sources, nodes)}</td>
                <td className="num">{formatBytes(node.pendingBytes)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </section>
  )
}

function namesOf(peerIds: readonly string[], nodes: readonly NodeState[]): string {
  const named = nodes.filter(({ peerId }) => peerIds.includes(peerId))
  return named.map((node) => titleOf(node)).join(', ')
}

/** Polling interval for the scrub's progress. It is long because a scrub takes weeks. */
const SCRUB_EVERY_MS = 60_000

/** Shows and controls the scrub of the node that the browser is connected to. */
function Check({ watched: { cluster, nodes } }: { watched: Watched }) {
  const { value: scrub, read } = useQuery((signal) => readScrub({ signal }), '', SCRUB_EVERY_MS)
  const [running, setRunning] = useState<CheckProgress>()
  const isAdmin = useIsAdmin()
  const own = nodes.find(({ peerId }) => peerId === cluster.peerId)
  const run = async () => {
    try {
      for await (const progress of runScrub({})) setRunning(progress)
      read()
    } catch (error) {
      setRunning(undefined)
      report(error)
    }
  }
  if (!scrub) return null
  const { state, done, damaged, lastEndedMs } = scrub
  const isRunning = running !== undefined && !running.isFinished
  return (
    <section>
      <h2>Integrity check of {own ? titleOf(own) : 'this node'}</h2>
      <p className="muted">
        All stored data is checked periodically, and damaged data is replaced.{' '}
        {lastEndedMs === undefined
          ? 'The first check hasn’t finished yet.'
          : `${scrub.skippedDisks.length > 0 ? 'The working disks were' : 'Everything was'} last checked ${formatTimeInSentence(lastEndedMs)}.`}
        {damaged > 0 && ` ${plural(damaged, 'damaged chunk')} found.`}
      </p>
      <div className="check">
        <Bar
          value={running?.done ?? done}
          label={`${Math.round((running?.done ?? done) * 100)} % checked`}
          kind={state === 'on' || isRunning ? 'live' : ''}
        />
        <span className="small muted">
          {isRunning ? 'Checking everything now: ' : ''}
          {Math.floor((running?.done ?? done) * 100)} %
        </span>
        {state !== 'off' && isAdmin && (
          <button
            type="button"
            className="btn tiny"
            onClick={() => pauseScrub(state === 'on').then(read, report)}
          >
            <Icon name={state === 'on' ? 'pause' : 'play'} small />
            {state === 'on' ? 'Pause' : 'Resume'}
          </button>
        )}
        {isAdmin && (
          <button type="button" className="btn tiny line" disabled={isRunning} onClick={run}>
            Check everything now
          </button>
        )}
      </div>
      <SkippedDisks disks={running?.skippedDisks ?? scrub.skippedDisks} />
      {running?.isFinished && (
        <p className={running.damaged > running.repaired ? 'warn' : 'muted'} role="status">
          {running.damaged === 0
            ? `No damage was found on ${running.skippedDisks?.length ? 'the other disks' : 'this node'}.`
            : `${plural(running.damaged, 'damaged chunk')} found, ${running.repaired} repaired.`}
        </p>
      )}
    </section>
  )
}

/**
 * Shows each Raft member's role and replication lag. The data is fetched only while this page is
 * open.
 */
function Agreement({ watched: { cluster, nodes } }: { watched: Watched }) {
  const states = nodes.map(({ peerId, state, role }) => `${peerId} ${state} ${role}`).join()
  const key = `${cluster.term} ${cluster.leader} ${states}`
  const { value: raft } = useQuery((signal) => readCluster({ signal }), key)
  if (!raft) return null
  const { term, commitIndex, members } = raft
  const voters = members.filter(({ role }) => role === 'voter').length
  return (
    <section>
      <h2>Consensus</h2>
      <p className="muted">
        {majorityOf(voters)} of {plural(voters, 'voter')} must confirm each change. Term {term},{' '}
        {plural(commitIndex, 'entry', 'entries')} committed.
      </p>
      <table className="plain">
        <thead>
          <tr>
            <th>Node</th>
            <th>Role</th>
            <th className="num">Behind</th>
          </tr>
        </thead>
        <tbody>
          {members.map((member) => {
            const { peerId, role, appliedIndex } = member
            const node = nodes.find((each) => each.peerId === peerId)
            const lag = appliedIndex === undefined ? undefined : commitIndex - appliedIndex
            return (
              <tr key={peerId}>
                <th scope="row">
                  <b>{node ? titleOf(node) : memberName(member, members) || peerId.slice(-6)}</b>
                </th>
                <td>
                  {peerId === cluster.leader ? 'leader' : role === 'voter' ? 'voter' : 'non-voter'}
                </td>
                <td className="num">
                  {lag === undefined
                    ? 'not responding'
                    : lag <= 0
                      ? 'up to date'
                      : plural(lag, 'entry', 'entries')}
                </td>
              </tr>
            )
          })}
        </tbody>
      </table>
    </section>
  )
}
