/** Shows CSV and TSV files as tables. */
import Papa from 'papaparse'
import type { KeyboardEvent, ReactNode } from 'react'

/** Limits of the table. Each cell is a DOM element, and more would render too slowly. */
const ROWS_MAX = 1_000
const COLUMNS_MAX = 100
const CELLS_MAX = 30_000

interface CsvTableProps {
  name: string
  text: string
  isSmall: boolean
  /** Shown instead of the table if the text is empty or malformed. */
  fallback: ReactNode
}

/** Keeps the viewer from switching files when the arrow keys scroll a wide table. */
function keepArrows(event: KeyboardEvent): void {
  const { scrollWidth, clientWidth } = event.currentTarget
  if (event.key.startsWith('Arrow') && scrollWidth > clientWidth) event.stopPropagation()
}

/** Renders the first rows of a file as a table, and says if there are more. */
export function CsvTable({ name, text, isSmall, fallback }: CsvTableProps) {
  // Excel reads and writes the delimiter in an optional first line.
  const [hint = '', delimiter = /\.tsv$/i.test(name) ? '\t' : ''] =
    /^sep=([,;|\t])\r?\n/.exec(text) ?? []
  const { data, errors, meta } = Papa.parse<string[]>(
    text.slice(hint.length).replace(/\r\n?/g, '\n'),
    { delimiter, skipEmptyLines: true, preview: isSmall ? 12 : ROWS_MAX + 1 },
  )
  if (data.length === 0 || errors.some(({ type }) => type === 'Quotes')) return fallback
  const widest = Math.max(...data.map(({ length }) => length))
  const columns = [...Array(Math.min(widest, COLUMNS_MAX)).keys()]
  const [header = [], ...rows] = data.slice(0, Math.floor(CELLS_MAX / columns.length))
  const isCut = meta.truncated || rows.length + 1 < data.length || columns.length < widest
  const scrolling = !isSmall && { tabIndex: 0, 'aria-label': 'Table', onKeyDown: keepArrows }
  return (
    <section className="csv" {...scrolling}>
      <table>
        <thead>
          <tr>
            {columns.map((at) =>
              header[at]?.trim() ? <th key={at}>{header[at]}</th> : <td key={at} />,
            )}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            // biome-ignore lint/suspicious/noArrayIndexKey: a row has nothing but its position
            <tr key={index}>
              {columns.map((at) => (
                <td key={at}>{row[at]}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {isCut && !isSmall && (
        <p className="caption">The rest is not shown. Download the file to see all of it.</p>
      )}
    </section>
  )
}
