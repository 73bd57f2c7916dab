/** Compares versions of dps-node, like `0.2.0`. A suffix such as `-rc.1` doesn't count. */

const VERSION = /^(\d{1,5})\.(\d{1,5})\.(\d{1,5})(?:[-+][\w.+-]{1,32})?$/

export function isVersion(text: string): boolean {
  return VERSION.test(text)
}

/** False if one of them is unknown, or is no version. */
export function isOlderVersion(version: string | undefined, than: string | undefined): boolean {
  return rankOf(version) < rankOf(than)
}

/** The empty text if none is known. */
export function newestVersion(programs: readonly { version?: string | undefined }[]): string {
  const versions = programs.map(({ version = '' }) => version).filter(isVersion)
  return versions.sort((a, b) => rankOf(b) - rankOf(a))[0] ?? ''
}

function rankOf(version = ''): number {
  const [, major, minor, patch] = VERSION.exec(version) ?? []
  return Number(major) * 1e10 + Number(minor) * 1e5 + Number(patch)
}
