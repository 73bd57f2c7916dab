/** A simple line-based comparison of text files. */

/**
 * Maximum number of lines to show. Each line is a DOM element, and more would render too slowly.
 */
const LINES_MAX = 3_000
/** Number of context lines shown above the first highlighted line when a long text is truncated. */
const LINES_ABOVE = 100

interface MarkedTextProps {
  lines: readonly string[]
  /** The lines of each of the other versions. */
  others: readonly (readonly string[])[]
}

function showFirstMark(text: HTMLElement | null): void {
  const mark = text?.querySelector('mark')
  if (text && mark) text.scrollTop = mark.offsetTop - text.clientHeight / 3
}

/**
 * Shows a text, highlights the lines that are missing from another version, and scrolls to the
 * first highlight.
 */
export function MarkedText({ lines, others }: MarkedTextProps) {
  const sets = others.map((other) => new Set(other))
  const isMarked = (line: string) => line !== '' && sets.some((set) => !set.has(line))
  const from = lines.length > LINES_MAX ? Math.max(0, lines.findIndex(isMarked) - LINES_ABOVE) : 0
  const shown = lines.slice(from, from + LINES_MAX)
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <pre className="text marked" tabIndex={0} ref={showFirstMark}>
      {from > 0 && <i>The first {from} lines are not shown.</i>}
      {shown.map((line, at) => {
        const Line = isMarked(line) ? 'mark' : 'span'
        // biome-ignore lint/suspicious/noArrayIndexKey: a line has nothing but its position
        return <Line key={at}>{`${line}\n`}</Line>
      })}
      {from + LINES_MAX < lines.length && (
        <i>The rest is not shown. Download the file to see all of it.</i>
      )}
    </pre>
  )
}
