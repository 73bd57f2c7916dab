/**
 * Reads and saves local files for the CLI and the library.
 *
 * Goals: a saved file appears atomically, and all bytes that are read belong to a single version of
 * the file.
 *
 * Non-goals: listing folders, which the `ingest` module does.
 */
export { KeptScratch } from './kept-scratch.js'
export * from './local-writer.js'
export { openFiles } from './procfs.js'
export { readConsistently } from './read-steadily.js'
export { scratchPrefix, withScratchFolder } from './scratch-folder.js'
export * from './symlinks.js'
