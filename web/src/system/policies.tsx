/** The Policies page. A policy stores files either as full copies or with an erasure code. */
import { useState } from 'react'
import { listPolicies, type Policy, removePolicy, setPolicy } from '../api/nodes'
import { report } from '../state/actions'
import { useIsAdmin } from '../state/person'
import { useQuery } from '../state/use-query'
import { ForAdmins } from '../ui/allowed'
import { formatBytes, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import type { PageProps } from './page'
import { changeAsking } from './reduction'

/** Describes a policy's redundancy scheme, such as "3 copies" or "4 + 2 parts". */
function schemeOf({ needed, shards }: Pick<Policy, 'needed' | 'shards'>): string {
  return needed === 1 ? plural(shards, 'copy', 'copies') : `${needed} + ${shards - needed} parts`
}

/**
 * Lists the storage policies with their fault tolerance and usable space, and lets admins create
 * and remove policies.
 */
export function Policies({ watched }: PageProps) {
  const key = watched.nodes.map(({ peerId, state }) => `${peerId} ${state}`).join()
  const { value: policies, error, read } = useQuery((signal) => listPolicies({ signal }), key)
  const hasOwn = policies?.some(({ isBuiltIn }) => !isBuiltIn)
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Policies</h1>
        </div>
      </header>
      <div className="page">
        <p className="muted">
          A policy determines how files are stored. A folder inherits its parent’s policy unless you
          give it its own.
        </p>
        {error && <p className="warn">{error}</p>}
        {policies && (
          <table className="plain">
            <thead>
              <tr>
                <th>Policy</th>
                <th>Files are stored as</th>
                <th className="hide-phone">Tolerates loss of</th>
                <th className="num">Usable space</th>
                {hasOwn && (
                  <>
                    <th className="num hide-phone">Used by</th>
                    <th>
                      <span className="sr">Change</span>
                    </th>
                  </>
                )}
              </tr>
            </thead>
            <tbody>
              {policies.map((policy) => (
                <Row key={policy.name} policy={policy} hasOwn={hasOwn} onChange={read} />
              ))}
            </tbody>
          </table>
        )}
        <ForAdmins>
          <NewPolicy onChange={read} />
        </ForAdmins>
      </div>
    </>
  )
}

interface RowProps {
  policy: Policy
  /** Whether any user-defined policies exist, in which case the table has extra columns. */
  hasOwn: boolean | undefined
  onChange(): void
}

function Row({ policy, hasOwn, onChange }: RowProps) {
  const { name, needed, shards, nodes, usableBytes, files, isBuiltIn, announce } = policy
  const isPossible = nodes >= shards
  const isAdmin = useIsAdmin()
  return (
    <tr>
      <th scope="row">
        <b>{name}</b>
      </th>
      <td>
        {schemeOf(policy)}
        {announce && ', public'}
        {policy.keepLocal && ', kept local'}
      </td>
      <td className="hide-phone">{plural(shards - needed, 'node')}</td>
      <td className={isPossible ? 'num' : 'num faint'}>
        {isPossible ? formatBytes(usableBytes) : `needs ${plural(shards, 'node')}`}
        {isPossible && policy.overflows && ' + overflow'}
      </td>
      {hasOwn && (
        <>
          <td className="num hide-phone">{isBuiltIn ? '' : plural(files, 'file')}</td>
          <td className="num">
            {!isBuiltIn && files === 0 && isAdmin && (
              <button
                type="button"
                className="btn icon tiny"
                aria-label={`Remove ${name}`}
                onClick={() => removePolicy(name).then(onChange, report)}
              >
                <Icon name="trash" small />
              </button>
            )}
          </td>
        </>
      )}
    </tr>
  )
}

/** Redundancy schemes offered for a new policy, as `[required shards, total shards]`. */
const SCHEMES = [
  [1, 1],
  [1, 2],
  [1, 3],
  [1, 4],
  [1, 5],
  [2, 3],
  [4, 6],
  [8, 11],
] as const

function NewPolicy({ onChange }: { onChange(): void }) {
  const [name, setName] = useState('')
  const [scheme, setScheme] = useState(2)
  const [keepLocal, setKeepLocal] = useState(false)
  const save = (event: React.FormEvent) => {
    event.preventDefault()
    const [needed, shards] = SCHEMES[scheme]!
    changeAsking(
      (force) => setPolicy({ name, needed, shards, keepLocal }, force),
      () => {
        setName('')
        onChange()
      },
    )
  }
  return (
    <section>
      <h2>New policy</h2>
      <form className="fields" onSubmit={save}>
        <label>
          <span className="caption">Name</span>
          <input
            value={name}
            placeholder="photos"
            onChange={({ target }) => setName(target.value)}
          />
        </label>
        <label>
          <span className="caption">Files are stored as</span>
          <select value={scheme} onChange={({ target }) => setScheme(Number(target.value))}>
            {SCHEMES.map(([needed, shards], at) => (
              <option key={`${needed} ${shards}`} value={at}>
                {schemeOf({ needed, shards })}
              </option>
            ))}
          </select>
        </label>
        <label>
          <span className="caption">When the disks fill up</span>
          <select
            value={Number(keepLocal)}
            onChange={({ target }) => setKeepLocal(target.value === '1')}
          >
            <option value={0}>Allow moving to cold storage</option>
            <option value={1}>Keep local</option>
          </select>
        </label>
        <button type="submit" className="btn line" disabled={name === ''}>
          Create
        </button>
      </form>
    </section>
  )
}
