import type { Entry } from '../api/drive'
import { Icon } from '../ui/icons'
import { previewOf } from './kinds'

/** Overlays a play icon on a video's thumbnail to distinguish it from a photo. */
export function PlayMark({ entry }: { entry: Entry }) {
  if (previewOf(entry) !== 'video') return null
  return (
    <span className="play-mark">
      <Icon name="play" small />
    </span>
  )
}
