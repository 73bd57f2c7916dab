/**
 * Lists a limited number of rows without holes.
 *
 * An iterator skips a table that it can't open, for example when the process has too many open files. classic-level
 * 3.0.0 reports that only at the end of the range: not at a `limit`, and not to a reader that stops early. See
 * findings/classic-level-limit-hides-errors.sh.
 */

interface PageRange<K> {
  gt?: K
  gte?: K
  lt?: K
  lte?: K
  reverse?: boolean
  /** False leaves the values undefined. @default true */
  values?: boolean
  fillCache?: boolean
}

/** A database or a sublevel. */
interface Rows<K, V> {
  iterator(range: PageRange<K> & { limit?: number }): { all(): Promise<[K, V][]> }
}

/**
 * Returns the first `limit` rows of a range, and fewer only at its end. Use it wherever a row that is left out could do
 * harm. A full page is read twice: the second time without a limit, up to its last key.
 *
 * @param options.limit at least 1
 * @throws the error of LevelDB if a table can't be read
 */
export async function wholePage<K, V>(
  db: Rows<K, V>,
  { limit, ...range }: PageRange<K> & { limit: number },
): Promise<[K, V][]> {
  for (;;) {
    const rows = await db.iterator({ ...range, limit }).all()
    if (rows.length < limit) return rows
    const [last] = rows.at(-1)!
    // `gte` and `lte` take precedence over `gt` and `lt`.
    const whole = await db.iterator({ ...range, [range.reverse ? 'gte' : 'lte']: last }).all()
    // Otherwise rows were deleted meanwhile, and the page would look like the last one.
    if (whole.length >= limit) return whole.slice(0, limit)
  }
}
