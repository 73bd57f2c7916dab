/** Parses the file names of conflict copies. Shared by sync and the web app. */

/** A substring that appears in the name of every conflict copy. */
export const CONFLICT_MARK = '(conflict'

const LABEL =
  / \((?:conflict, (?<device>[^()]*), \d{4}-\d\d-\d\d(?:, \d+)?|conflicted copy (?:(?<user>[^()]*) )?\d{4}-\d\d-\d\d \d{6})\)(?=(?:\.[^.]*)?$)/

export interface ConflictName {
  /** Name of the file that the conflict copy was made from. */
  original: string
  /**
   * The device that created the conflict copy. Undefined for copies made by the Nextcloud client,
   * which doesn't record the device.
   */
  device: string | undefined
  /** The user who created the conflict copy, if Nextcloud's client recorded one in the name. */
  user: string | undefined
}

/**
 * Parses the name of a conflict copy, such as `plan (conflict, laptop, 2026-12-26).txt`, or `plan
 * (conflicted copy 2026-12-26 143012).txt` as created by Nextcloud's desktop client. Returns
 * undefined for any other name.
 */
export function parseConflictName(name: string): ConflictName | undefined {
  const found = name.includes(CONFLICT_MARK) ? LABEL.exec(name) : null
  if (found === null || found.index === 0) return undefined
  const { device, user } = found.groups!
  return { original: name.replace(LABEL, ''), device, user }
}
