/** Compares dps-node version numbers such as `0.5.0`. Suffixes such as `-rc.1` are ignored. */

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

function rankOf(version = ''): number {
  const [, major, minor, patch] = VERSION.exec(version) ?? []
  return Number(major) * 1e10 + Number(minor) * 1e5 + Number(patch)
}
