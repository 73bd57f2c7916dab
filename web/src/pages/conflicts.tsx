/** The Conflicts page. */
import { useEffect, useEffectEvent, useState } from 'react'
import { parseConflictName } from '../../../src/base/conflict-names'
import { parentOf } from '../api/drive'
import { KindGlyph } from '../drive/row'
import { nameOf } from '../state/actions'
import { type Conflict, findConflicts } from '../state/conflicts'
import { folderStore } from '../state/folders'
import { useStore } from '../state/store'
import { useQuery } from '../state/use-query'
import { formatTimeInSentence } from '../ui/format'
import { Icon } from '../ui/icons'
import { Comparison } from './comparison'

/** Lists the files for which sync has kept several versions, and opens a comparison for each. */
export default function Conflicts() {
  const { value: conflicts, error, read } = useQuery(findConflicts, '')
  const [compared, setCompared] = useState<Conflict>()
  // The listing of `/` is refreshed after every change, so it serves as a change signal.
  const top = useStore(folderStore('/'))
  const readAgain = useEffectEvent(read)
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  useEffect(() => readAgain(), [top])
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Conflicts</h1>
        </div>
      </header>
      {error !== undefined && (
        <p className="note warn" role="alert">
          {error}
        </p>
      )}
      <div className="scroll">
        {error === undefined && conflicts?.length === 0 && (
          <div className="empty">
            <Icon name="check" />
            <b>No conflicts</b>
            <p>
              If two devices change the same file, sync keeps both versions. You can choose between
              them here.
            </p>
          </div>
        )}
        <ul className="two-lines">
          {conflicts?.map((conflict) => (
            <Line key={conflict.path} conflict={conflict} onCompare={() => setCompared(conflict)} />
          ))}
        </ul>
      </div>
      {compared && <Comparison conflict={compared} onClose={() => setCompared(undefined)} />}
    </>
  )
}

function Line({
  conflict: { path, copies },
  onCompare,
}: {
  conflict: Conflict
  onCompare(): void
}) {
  const name = nameOf(path)
  const devices = new Set(copies.flatMap((copy) => parseConflictName(copy.name)?.device ?? []))
  const what = copies.length === 1 ? 'A copy' : `${copies.length} copies`
  const details = [
    devices.size === 0 ? what : `${what} from ${[...devices].join(', ')}`,
    `in ${nameOf(parentOf(path))}`,
    formatTimeInSentence(Math.max(...copies.map(({ changedAt }) => changedAt))),
  ]
  return (
    <li>
      <KindGlyph kind={copies[0]!.kind} name={name} />
      <span className="grow">
        <span className="cut what">{name}</span>
        <span className="cut caption">{details.join(' · ')}</span>
      </span>
      <button type="button" className="btn line" aria-label={`Compare ${name}`} onClick={onCompare}>
        Compare
      </button>
    </li>
  )
}
