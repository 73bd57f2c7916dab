/** The timeline on the page for guests. */
import { useEffect, useMemo, useRef } from 'react'
import type { Entry } from '../api/drive'
import { groupsByDay } from '../drive/days'
import { TimelineBar } from '../drive/timeline-bar'
import { CompanionBadge } from '../preview/companions'
import { PlayMark } from '../preview/play-mark'
import { useThumbnail } from '../preview/use-thumbnail'
import { readErrorOf } from '../state/actions'
import type { Timeline } from '../state/use-timeline'
import { Icon, kindOfFile } from '../ui/icons'

interface GuestTimelineProps {
  timeline: Timeline
  /** The timeline's entries, sorted by day. */
  entries: readonly Entry[]
  onOpen(entry: Entry): void
}

/** Renders photos under a heading for each day, and loads more as the guest scrolls. */
export function GuestTimeline({ timeline, entries, onOpen }: GuestTimelineProps) {
  const end = useRef<HTMLDivElement>(null)
  const { more, error } = timeline
  const days = useMemo(() => groupsByDay(entries, more !== undefined), [entries, more])
  useEffect(() => {
    const observer = new IntersectionObserver(([seen]) => seen?.isIntersecting && more?.(), {
      rootMargin: '800px',
    })
    if (error === undefined) observer.observe(end.current!)
    return () => observer.disconnect()
  }, [more, error])
  return (
    <div className="by-day">
      <div className="sub">
        <TimelineBar timeline={timeline} />
      </div>
      {error !== undefined && (
        <p className="note warn" role="alert">
          {error.code === 'unauthenticated' ? 'This link is no longer valid.' : readErrorOf(error)}
        </p>
      )}
      {days.map(({ first, title, detail }, index) => (
        <section key={title}>
          <h2 className="day">
            <b>{title}</b> {detail}
          </h2>
          <div>
            {entries.slice(first, days[index + 1]?.first).map((entry) => (
              <Photo key={entry.path} entry={entry} onOpen={onOpen} />
            ))}
          </div>
        </section>
      ))}
      <div ref={end} />
    </div>
  )
}

function Photo({ entry, onOpen }: { entry: Entry; onOpen(entry: Entry): void }) {
  const picture = useThumbnail(entry)
  return (
    <button type="button" className="photo" onClick={() => onOpen(entry)}>
      {picture ? <img {...picture} alt="" /> : <Icon name={kindOfFile(entry.name)} />}
      <span className={picture ? 'sr' : 'cut'}>{entry.name}</span>
      {picture && <PlayMark entry={entry} />}
      <CompanionBadge entry={entry} />
    </button>
  )
}
