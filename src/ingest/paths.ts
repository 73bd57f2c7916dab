/** Checks local paths that are published, and describes errors of single files. */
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
 * Checks a path that the caller wants to store, and returns its attributes.
 *
 * @param verb the command, for hints
 * @throws NOT_FOUND or PERMISSION_DENIED from the file system; INVALID_ARGUMENT for a symlink, a special file, or a
 * folder without `recursive`; FAILED_PRECONDITION (reason NEEDS_UPLOAD) if the node sees another file at this path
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
    throw new DpsError('FAILED_PRECONDITION', `the node sees another file at ${path}`, {
      reason: 'NEEDS_UPLOAD',
      hint: 'upload its bytes instead',
    })
  }
  if (stats.isSymbolicLink()) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is a symlink`, {
      hint: 'symlinks are stored inside folders, never followed: name its target',
    })
  }
  if (stats.isDirectory() && !recursive) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is a folder`, {
      hint: `${verb} it with what is in it: -r`,
    })
  }
  if (!stats.isDirectory() && !stats.isFile()) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is neither a file nor a folder`, {
      hint: `pipe its bytes in, and ${verb} "-" instead`,
    })
  }
  return { path, stats }
}

/**
 * Returns the notice for an entry that is left out because of its own error.
 * @throws any other error, because it concerns the whole operation
 */
export function leftOut(path: string, error: unknown): Notice {
  const { code } = toDpsError(error)
  const readable = readableName(path)
  const cause = error instanceof DpsError ? error.cause : error
  // A store that can't write fails with the same codes, but that concerns all files.
  if (!(cause instanceof Error && 'syscall' in cause)) throw error
  if (code === 'NOT_FOUND') {
    const message = `${readable} was deleted while its folder was read`
    return { type: 'notice', code: 'CHANGED', message, path: readable }
  }
  if (code !== 'PERMISSION_DENIED') throw pathError(path, error)
  const message = `${readable} left out: permission denied`
  return { type: 'notice', code, message, path: readable }
}

/**
 * Adds the path to an error of a local file, and sets the exit code to 1 (4 when it doesn't
 * exist).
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
 * Returns the chunking that the options select.
 *
 * @throws INVALID_ARGUMENT for a chunk size outside of 64 KiB to 4 MiB, or together with `fastcdc`
 */
export function chunkingOf(options: Pick<PublishOptions, 'chunker' | 'chunkSizeBytes'>): Chunking {
  if (options.chunker === 'fastcdc') {
    if (!options.chunkSizeBytes) return fastCdcChunking()
    throw new DpsError('INVALID_ARGUMENT', 'a chunk size can only be used with the fixed chunker')
  }
  return options.chunkSizeBytes ? fixedChunking(options.chunkSizeBytes) : AUTO_CHUNKING
}
