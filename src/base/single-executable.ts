/** What differs when the program runs from the executable that contains Node.js. */

/** Whether this process runs from the single executable. Its launcher names it as the script. */
export const isSingleExecutable = () => process.argv[1] === process.execPath

/** The first arguments with which `process.execPath` runs a script, or `-e CODE`. */
export const asNodeFlags = () => (isSingleExecutable() ? ['--as-node'] : [])

/** Where the single executable is, and on which machines it runs. */
export function ownExecutable(): { path: string; system: string } {
  const names: Partial<Record<NodeJS.Platform, string>> = { darwin: 'macOS', win32: 'Windows' }
  return { path: process.execPath, system: `${names[process.platform] ?? 'Linux'} ${process.arch}` }
}
