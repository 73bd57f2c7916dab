import { Icon } from '../ui/icons'

interface ViewSwitchProps {
  isGrid: boolean
  onChange(isGrid: boolean): void
}

/** Renders the toggle between the list and grid views. */
export function ViewSwitch({ isGrid, onChange }: ViewSwitchProps) {
  return (
    <fieldset className="seg" aria-label="View">
      <button
        type="button"
        aria-pressed={!isGrid}
        aria-label="List"
        onClick={() => onChange(false)}
      >
        <Icon name="list" small />
      </button>
      <button type="button" aria-pressed={isGrid} aria-label="Grid" onClick={() => onChange(true)}>
        <Icon name="grid" small />
      </button>
    </fieldset>
  )
}
