/** The icons that mark an entry as shared or public. */
import type { Entry } from '../api/drive'
import { isMarkedPublic, publicBuckets } from '../state/public'
import { sharing } from '../state/sharing'
import { useStore } from '../state/store'
import { plural } from '../ui/format'
import { Icon } from '../ui/icons'

const NAMES_SHOWN = 3

function listOf(names: readonly string[]): string {
  const more = names.length - NAMES_SHOWN
  return `${names.slice(0, NAMES_SHOWN).join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}

/** Shows whether an entry is shared with people, has links, or is public. */
export function AccessMarks({ entry }: { entry: Entry }) {
  const { people = [], links = 0 } = useStore(sharing).get(entry.path) ?? {}
  const isPublic = isMarkedPublic(useStore(publicBuckets), entry) || entry.hasPublicPolicy === true
  const marks = Object.entries({
    people: people.length > 0 && `Shared with ${listOf(people)}`,
    share: links > 0 && `Shared by ${plural(links, 'link')}`,
    globe: isPublic && 'Public',
  }).filter((mark): mark is [string, string] => mark[1] !== false)
  if (marks.length === 0) return null
  return (
    <span className="access-marks">
      {marks.map(([icon, text]) => (
        <span key={icon} title={text} role="img" aria-label={text}>
          <Icon name={icon} small />
        </span>
      ))}
    </span>
  )
}
