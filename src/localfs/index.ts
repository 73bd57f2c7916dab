/**
 * Reads and saves files of this machine, for commands and the library.
 *
 * Goals: a saved file appears whole or not at all. The bytes that are read belong to one version of a file.
 * Non-goals: listing folders (ingest).
 */
export * from './local-writer.js'
export { openFiles } from './procfs.js'
export { readSteadily } from './read-steadily.js'
export * from './symlinks.js'
