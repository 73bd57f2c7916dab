/**
 * Compares dps-node version numbers such as `0.5.0`, and refuses programs that are too old. Suffixes
 * such as `-rc.1` are ignored.
 */
import { DpsError } from './errors.js'

/** The oldest release that can run beside this one. Stored data of every release still opens. */
const OLDEST_SUPPORTED = '0.5.0'
const VERSION = /^(\d{1,5})\.(\d{1,5})\.(\d{1,5})(?:[-+][\w.+-]{1,32})?$/

/**
 * Checks whether `text` has the form `MAJOR.MINOR.PATCH`, with an optional pre-release or build
 * suffix.
 */
export function isVersion(text: string): boolean {
  return VERSION.test(text)
}

/**
 * Checks whether `version` is older than `than`. Returns false if either is undefined or not a
 * valid version.
 */
export function isOlderVersion(version: string | undefined, than: string | undefined): boolean {
  return rankOf(version) < rankOf(than)
}

/**
 * Returns the highest version among `programs`, or an empty string if none of them reports a valid
 * version.
 */
export function newestVersion(programs: readonly { version?: string | undefined }[]): string {
  const versions = programs.map(({ version = '' }) => version).filter(isVersion)
  return versions.sort((a, b) => rankOf(b) - rankOf(a))[0] ?? ''
}

/**
 * Creates the error for a program that is older than the oldest supported release. The remedy is
 * part of the message, because logs and status reports omit hints.
 *
 * @param who the program, such as "the node nas"
 */
export function oldProgramError(
  who: string,
  { version, restart = 'restart it' }: { version?: string | undefined; restart?: string } = {},
): DpsError {
  const runs = version === undefined ? 'a version of dps-node that' : `dps-node ${version}, which`
  const remedy = `install version ${OLDEST_SUPPORTED} or later there and ${restart}`
  return new DpsError('FAILED_PRECONDITION', `${who} runs ${runs} is too old; ${remedy}`, {
    reason: 'PROGRAM_TOO_OLD',
  })
}

/**
 * Returns the {@link oldProgramError} if `version` is too old. A program that reports no valid
 * version, such as another implementation, is not refused.
 */
export function refusalOfVersion(who: string, version: string | undefined): DpsError | undefined {
  return isOlderVersion(version, OLDEST_SUPPORTED) ? oldProgramError(who, { version }) : undefined
}

function rankOf(version = ''): number {
  const [, major, minor, patch] = VERSION.exec(version) ?? []
  return Number(major) * 1e10 + Number(minor) * 1e5 + Number(patch)
}
