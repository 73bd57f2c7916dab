import { captureTimeOf, datedCompanions, isMediaName } from '../../../src/base/photo-items'
import { type Entry, parentOf } from '../api/drive'
import { readCapture } from '../api/pictures'
import { folderStore } from '../state/folders'
import { withCompanions } from '../state/items'
import { useQuery } from '../state/use-query'
import { formatCaptureTime } from '../ui/format'

/** Shows when and with which camera a photo was taken, and which files belong to it. */
export function PhotoDetails({ entry }: { entry: Entry }) {
  return entry.kind === 'file' && isMediaName(entry.name) ? <Capture entry={entry} /> : null
}

/** Returns a photo's companions, even in the list view, which shows them as separate rows. */
function companionsOf({ path, companions }: Entry): readonly Entry[] {
  const item = () =>
    withCompanions(folderStore(parentOf(path)).value.entries).find((each) => each.path === path)
  return companions ?? item()?.companions ?? []
}

function Capture({ entry }: { entry: Entry }) {
  const { value: { time = '', camera = '' } = {} } = useQuery(async (signal) => {
    const companions = datedCompanions(companionsOf(entry))
    const { times, camera } = await readCapture([entry, ...companions], signal)
    const time = captureTimeOf({ main: entry, companions }, ({ cid }) => times[cid], Date.now())
    return { time, camera }
  }, entry.path)
  const { companions = [], copies = [], moreCopies = 0 } = entry
  if (time === '' && camera === '' && companions.length + copies.length === 0) return null
  return (
    <section>
      <dl className="kv capture">
        {time !== '' && (
          <>
            <dt>Taken</dt>
            <dd>{formatCaptureTime(Date.parse(time))}</dd>
          </>
        )}
        {camera !== '' && (
          <>
            <dt>Camera</dt>
            <dd>{camera}</dd>
          </>
        )}
        {companions.length > 0 && (
          <>
            <dt>Includes</dt>
            <dd>
              {companions.map(({ name }) => (
                <div key={name}>{name}</div>
              ))}
            </dd>
          </>
        )}
        {copies.length > 0 && (
          <>
            <dt>Shown from</dt>
            <dd>{parentOf(entry.path)}</dd>
            <dt>Identical to</dt>
            <dd>
              {copies.map(({ path }) => (
                <div key={path}>{path}</div>
              ))}
              {moreCopies > 0 && `and ${moreCopies} more`}
            </dd>
          </>
        )}
      </dl>
    </section>
  )
}
