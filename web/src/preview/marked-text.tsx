/** A text in which the lines that another version lacks are marked. It opens at the first of them. */

/** Each line is an element, and a browser needs too long for more. */
const LINES_MAX = 3_000
/** Lines that a long text shows above the first marked one. */
const LINES_ABOVE = 100

interface MarkedTextProps {
  lines: readonly string[]
  /** The lines of each other version. */
  others: readonly (readonly string[])[]
}

function showFirstMark(text: HTMLElement | null): void {
  const mark = text?.querySelector('mark')
  if (text && mark) text.scrollTop = mark.offsetTop - text.clientHeight / 3
}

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
      {from + LINES_MAX < lines.length && <i>The rest is not shown. Download it to see all.</i>}
    </pre>
  )
}
