/** Reads the names of conflict copies, for sync and for the web app. */

/** The name of every conflict copy contains this text. */
export const CONFLICT_MARK = '(conflict'

const LABEL =
  / \((?:conflict, (?<device>[^()]*), \d{4}-\d\d-\d\d(?:, \d+)?|conflicted copy (?:(?<user>[^()]*) )?\d{4}-\d\d-\d\d \d{6})\)(?=(?:\.[^.]*)?$)/

export interface ConflictName {
  /** The name of which this one is a copy. */
  original: string
  /** The computer that has made the copy. Nextcloud's client doesn't name it. */
  device: string | undefined
  /** The person, if Nextcloud's client has named one. */
  user: string | undefined
}

/**
 * Reads a name like `plan (conflict, laptop, 2026-12-26).txt`, or like `plan (conflicted copy 2026-12-26 143012).txt`,
 * which Nextcloud's desktop client gives. Undefined for other names.
 */
export function parseConflictName(name: string): ConflictName | undefined {
  const found = name.includes(CONFLICT_MARK) ? LABEL.exec(name) : null
  if (found === null || found.index === 0) return undefined
  const { device, user } = found.groups!
  return { original: name.replace(LABEL, ''), device, user }
}
