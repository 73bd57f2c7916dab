import { Icon } from '../ui/icons'

export type View = 'list' | 'grid' | 'timeline'

const VIEWS: { view: View; label: string; icon: string; title?: string }[] = [
  { view: 'list', label: 'List', icon: 'list' },
  { view: 'grid', label: 'Grid', icon: 'grid' },
  { view: 'timeline', label: 'Timeline', icon: 'image', title: 'Photos by day, with subfolders' },
]

interface ViewSwitchProps {
  current: View
  /** False for lists that are not folders, such as the starred files. */
  hasTimeline: boolean
  onChange(view: View): void
}

/** Renders the buttons that switch between the list, the grid and the timeline. */
export function ViewSwitch({ current, hasTimeline, onChange }: ViewSwitchProps) {
  return (
    <fieldset className="seg" aria-label="View">
      {VIEWS.filter(({ view }) => hasTimeline || view !== 'timeline').map(
        ({ view, label, icon, title }) => (
          <button
            type="button"
            key={view}
            aria-pressed={view === current}
            aria-label={label}
            title={title}
            onClick={() => onChange(view)}
          >
            <Icon name={icon} small />
          </button>
        ),
      )}
    </fieldset>
  )
}
