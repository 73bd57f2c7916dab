/** Shows that a photo consists of several files. */
import { roleOf } from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'
import { filesOf } from '../state/items'
import { plural } from '../ui/format'
import { Icon } from '../ui/icons'

const NOTABLE_ROLES = ['RAW', 'Live', 'Edited']

/** Overlays a tile with what its companion files add, or else with the number of its files. */
export function CompanionBadge({ entry: { companions } }: { entry: Entry }) {
  if (companions === undefined) return null
  const roles = companions.map(({ name }) => roleOf(name))
  const notable = NOTABLE_ROLES.filter((role) => roles.includes(role))
  return (
    <span className="companions" title={companions.map(({ name }) => name).join('\n')}>
      {notable.join(' · ') || plural(companions.length + 1, 'file')}
    </span>
  )
}

interface FileSwitchProps {
  item: Entry
  shown: Entry
  onShow(file: Entry): void
  onDownload(files: Entry[]): void
}

/** Lets the user view each of a photo's files, or download them all. */
export function FileSwitch({ item, shown, onShow, onDownload }: FileSwitchProps) {
  if (item.companions === undefined) return null
  const files = filesOf([item])
  return (
    <fieldset className="file-switch" aria-label="Files of this photo">
      {files.map((file, index) => (
        <button
          type="button"
          key={file.path}
          className="btn tiny"
          title={file.name}
          aria-pressed={file.path === shown.path}
          onClick={() => onShow(file)}
        >
          {index === 0 ? file.name.split('.').at(-1)!.toUpperCase() : roleOf(file.name)}
        </button>
      ))}
      <span className="grow" />
      <button type="button" className="btn tiny" onClick={() => onDownload(files)}>
        <Icon name="download" small />
        Download {plural(files.length, 'file')}
      </button>
    </fieldset>
  )
}
