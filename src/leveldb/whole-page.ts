/**
 * Reads a page of rows without silently skipping any.
 *
 * An iterator skips a table that it can't open, for example when the process has too many open
 * files. classic-level 3.0.0 reports the error only at the end of the range, so it is lost if the
 * iterator reaches its `limit` or the reader stops early. See
 * findings/classic-level-limit-hides-errors.sh.
 */

interface PageRange<K> {
  gt?: K
  gte?: K
  lt?: K
  lte?: K
  reverse?: boolean
  /**
   * Whether to read the values. If false, they are undefined.
   * @default true
   */
  values?: boolean
  fillCache?: boolean
}

/** A database or a sublevel. */
interface Rows<K, V> {
  iterator(range: PageRange<K> & { limit?: number }): { all(): Promise<[K, V][]> }
}

/**
 * Returns the first `limit` rows of a range, or fewer only if the range ends. Use it wherever a
 * silently skipped row could cause harm. A full page is read twice: the second read has no limit
 * and ends at the page's last key, so that errors are reported.
 *
 * @param options.limit the page size, at least 1
 * @throws LevelDB's error if a table can't be read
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
    // A shorter result means that rows were deleted concurrently. Retry, because it would look like
    // the last page.
    if (whole.length >= limit) return whole.slice(0, limit)
  }
}
