/**
 * Name of the file that lists the paths that sync and publish should exclude. It is parsed by
 * `IgnorePatterns`.
 */
export const IGNORE_FILE = '.dpsignore'
