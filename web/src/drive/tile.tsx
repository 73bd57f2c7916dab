/** The content of a tile in the grid view. */
import { useContext } from 'react'
import type { Entry } from '../api/drive'
import { CompanionBadge } from '../preview/companions'
import { PlayMark } from '../preview/play-mark'
import { useThumbnail } from '../preview/use-thumbnail'
import { Icon } from '../ui/icons'
import { AccessMarks } from './access-marks'
import { Name } from './name'
import { Glyph, RenameField, RenamingContext } from './row'

/** Renders an entry as its thumbnail or, if it has none, as an icon with its name. */
export function Tile({ entry }: { entry: Entry }) {
  const renaming = useContext(RenamingContext)
  const picture = useThumbnail(entry)
  return (
    <>
      {picture ? <img {...picture} alt="" /> : <Glyph entry={entry} />}
      {renaming.path === entry.path ? (
        <RenameField entry={entry} end={renaming.end} />
      ) : (
        <span className={picture ? 'title over' : 'title'}>
          <Name name={entry.name} />
        </span>
      )}
      {picture && <PlayMark entry={entry} />}
      <CompanionBadge entry={entry} />
      <AccessMarks entry={entry} />
      <span className="tick">
        <Icon name="check" small />
      </span>
    </>
  )
}
