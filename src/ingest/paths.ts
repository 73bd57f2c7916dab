/**
 * Validates the local paths given to publish and put, and formats errors that affect individual
 * files.
 */
import type { BigIntStats } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { DpsError, toDpsError, withPath } from '../base/index.js'
import {
  AUTO_CHUNKING,
  type Chunking,
  fastCdcChunking,
  fixedChunking,
  readableName,
} from '../content/index.js'
import type { Notice, PublishOptions, PublishSource } from './types.js'

/**
 * Checks that a local path can be stored, and returns its stats.
 *
 * @param verb the name of the command, for use in hints
 * @throws NOT_FOUND or PERMISSION_DENIED from the file system; INVALID_ARGUMENT for a symbolic
 *   link, a special file, or a folder without `recursive`; FAILED_PRECONDITION (reason
 *   NEEDS_UPLOAD) if the node sees a different file at this path than the caller does
 */
export async function checkSource(
  source: PublishSource,
  recursive = false,
  verb = 'publish',
): Promise<{ path: string; stats: BigIntStats }> {
  const { path } = source
  const stats = await lstat(path, { bigint: true }).catch((error) => {
    throw pathError(path, error)
  })
  if (source.dev !== '' && (String(stats.dev) !== source.dev || String(stats.ino) !== source.ino)) {
    throw new DpsError('FAILED_PRECONDITION', `the node sees a different file at ${path}`, {
      reason: 'NEEDS_UPLOAD',
      hint: 'upload the file instead',
    })
  }
  if (stats.isSymbolicLink()) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is a symlink`, {
      hint: 'symlinks are never followed and are stored only as part of a folder; specify the target instead',
    })
  }
  if (stats.isDirectory() && !recursive) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is a folder`, {
      hint: `${verb} it with its contents: -r`,
    })
  }
  if (!stats.isDirectory() && !stats.isFile()) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is neither a file nor a folder`, {
      hint: `pipe its data to standard input and ${verb} "-" instead`,
    })
  }
  return { path, stats }
}

/**
 * Converts an error that affects only one entry into a notice that the entry was skipped.
 *
 * @throws any other error, because it affects the whole operation
 */
export function skippedNotice(path: string, error: unknown): Notice {
  const { code } = toDpsError(error)
  const readable = readableName(path)
  const cause = error instanceof DpsError ? error.cause : error
  // A failing store uses the same error codes, but that affects all files, so accept only system
  // call errors.
  if (!(cause instanceof Error && 'syscall' in cause)) throw error
  if (code === 'NOT_FOUND') {
    const message = `${readable} was deleted while its folder was being read`
    return { type: 'notice', code: 'CHANGED', message, path: readable }
  }
  if (code !== 'PERMISSION_DENIED') throw pathError(path, error)
  const message = `${readable} was skipped: permission denied`
  return { type: 'notice', code, message, path: readable }
}

/**
 * Adds the path to a system error from a local file, and sets the exit code to 1, or to 4 if the
 * file does not exist. Other errors are returned unchanged.
 */
export function pathError(path: string, error: unknown): unknown {
  if (!(error instanceof Error) || !('syscall' in error)) return error
  const { code, message } = toDpsError(error)
  const readable = readableName(path)
  return new DpsError(code, withPath(message, path, readable), {
    cause: error,
    exitCode: code === 'NOT_FOUND' ? 4 : 1,
  })
}

/**
 * Returns the chunking configuration that the options select.
 *
 * @throws INVALID_ARGUMENT if the chunk size is not between 64 KiB and 4 MiB, or is combined with
 *   `fastcdc`
 */
export function chunkingOf(options: Pick<PublishOptions, 'chunker' | 'chunkSizeBytes'>): Chunking {
  if (options.chunker === 'fastcdc') {
    if (!options.chunkSizeBytes) return fastCdcChunking()
    throw new DpsError('INVALID_ARGUMENT', 'a chunk size can only be used with the fixed chunker')
  }
  return options.chunkSizeBytes ? fixedChunking(options.chunkSizeBytes) : AUTO_CHUNKING
}
