import { isMediaName } from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'

/** Warns that a link reveals where photos were taken, unless it can't lead to any. */
export function LocationNote({ path, kind }: Pick<Entry, 'path' | 'kind'>) {
  if (kind !== 'directory' && !isMediaName(path)) return null
  return (
    <p className="muted small">
      Photos and videos may contain the location where they were taken. A link doesn’t remove it.
    </p>
  )
}
