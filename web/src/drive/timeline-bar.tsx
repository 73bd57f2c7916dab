import type { Timeline } from '../state/use-timeline'
import { plural } from '../ui/format'

/** Shows how many photos a timeline has, and lets the user jump to a year. */
export function TimelineBar({ timeline }: { timeline: Timeline }) {
  const { count, years, year, setYear, isPartial, isComplete, error } = timeline
  const found =
    count === 0 ? 'No photos or videos' : `${plural(count, 'item')}, including subfolders`
  return (
    <>
      <span className="grow cut" role="status">
        {isComplete && !isPartial ? error === undefined && found : 'Sorting photos by date…'}
      </span>
      {(years.length > 1 || year !== '') && (
        <select
          className="years"
          aria-label="Jump to year"
          value={year}
          onChange={({ target }) => setYear(target.value)}
        >
          <option value="">Newest</option>
          {(years.length > 0 ? years : [year]).map((each) => (
            <option key={each}>{each}</option>
          ))}
        </select>
      )}
    </>
  )
}
