/** The name of the file that lists what sync and publish leave out. `IgnorePatterns` reads it. */
export const IGNORE_FILE = '.dpsignore'
