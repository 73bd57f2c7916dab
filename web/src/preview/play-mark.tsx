import type { Entry } from '../api/drive'
import { Icon } from '../ui/icons'
import { previewOf } from './kinds'

/** Tells the thumbnail of a video from a photo. */
export function PlayMark({ entry }: { entry: Entry }) {
  if (previewOf(entry) !== 'video') return null
  return (
    <span className="play-mark">
      <Icon name="play" small />
    </span>
  )
}
