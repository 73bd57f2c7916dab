/** Shows that a photo consists of several files. */
import { roleOf, VARIANT_ROLES } from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'
import { filesOf } from '../state/items'
import { variantsIn } from '../state/photo-copies'
import { plural } from '../ui/format'
import { Icon } from '../ui/icons'

/**
 * Overlays a tile with what its companion files add, or else with the number of its files. JSON
 * alone gets no badge, because every photo from Google Takeout has it.
 */
export function CompanionBadge({ entry }: { entry: Entry }) {
  const companions = variantsIn(entry).slice(1)
  const roles = companions.map(({ name }) => roleOf(name))
  if (roles.every((role) => role === 'JSON')) return null
  const notable = VARIANT_ROLES.filter((role) => roles.includes(role))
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
  const variants = variantsIn(item)
  if (variants.length === 1) return null
  const files = filesOf([item])
  return (
    <fieldset className="file-switch" aria-label="Files of this photo">
      {variants.map((file, index) => (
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
