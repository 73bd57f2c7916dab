/** The app's logo. */

export type MarkState = 'whole' | 'away'

const MEANING = {
  whole: 'All copies are available',
  away: 'A copy is missing',
}

/** Draws the logo of three blocks. The top block shows whether all copies are available. */
export function Mark({ state }: { state: MarkState }) {
  return (
    <svg className="mark" viewBox="0 0 24 24" role="img" aria-label={MEANING[state]}>
      <rect x="1.75" y="12.75" width="9.5" height="9.5" rx="2.4" />
      <rect x="12.75" y="12.75" width="9.5" height="9.5" rx="2.4" />
      <rect className={state} x="7.25" y="1.75" width="9.5" height="9.5" rx="2.4" />
    </svg>
  )
}
