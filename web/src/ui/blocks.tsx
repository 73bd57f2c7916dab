/** The progress bar. */
import type { CSSProperties } from 'react'

interface BarProps {
  /** Filled fraction of the bar, from 0 to 1. */
  value: number
  label: string
  kind?: string
}

/** Draws a progress or usage bar as a row of blocks. */
export function Bar({ value, label, kind = '' }: BarProps) {
  const style = { '--v': Math.round(value * 1000) / 10 } as CSSProperties
  return <span className={`bar ${kind}`} style={style} role="img" aria-label={label} />
}
