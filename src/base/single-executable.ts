/** Helpers for running from the single-file executable, which embeds Node.js. */

/**
 * Checks whether this process is running from the single-file executable, whose launcher passes its
 * own path as the script name.
 */
export const isSingleExecutable = () => process.argv[1] === process.execPath

/**
 * Returns the leading arguments that make `process.execPath` behave like plain Node.js, so that it
 * can run a script or `-e CODE`.
 */
export const asNodeFlags = () => (isSingleExecutable() ? ['--as-node'] : [])

/**
 * Returns the path of the single-file executable and the platform that it runs on, such as
 * `Linux x64`.
 */
export function ownExecutable(): { path: string; system: string } {
  const names: Partial<Record<NodeJS.Platform, string>> = { darwin: 'macOS', win32: 'Windows' }
  return { path: process.execPath, system: `${names[process.platform] ?? 'Linux'} ${process.arch}` }
}
