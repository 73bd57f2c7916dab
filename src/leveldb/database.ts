/** Opens LevelDB databases with byte keys and values, and translates LevelDB's errors. */
import type { Level } from 'level'
import { DiskFullError, DpsError } from '../base/index.js'
import { durableLevel } from './durable-level.js'
import { runGuards } from './guards.js'
import { boundInfoLog } from './info-log.js'
import { remedyFor, requirementMissingInUse } from './requirements.js'
import { corruptDatabase, type LevelFiles, type ScanOptions, scanLevel } from './scan.js'

const EXIT_IN_USE = 11

/**
 * A LevelDB database with binary keys and values. The type adds two methods that `level` doesn't
 * declare, because its browser implementation lacks them.
 */
export type LevelDb = Level<Uint8Array, Uint8Array> & {
  compactRange(start: Uint8Array, end: Uint8Array): Promise<void>
  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number>
}

/** Options that are passed to LevelDB under the same names. Sizes are in bytes. */
export interface LevelDbInit {
  writeBufferSize: number
  maxFileSize: number
  cacheSize: number
  /**
   * Maximum number of open files, of which all but ten are tables.
   * @default 1000
   */
  maxOpenFiles?: number
  /**
   * Whether to create the database if it doesn't exist.
   * @default true
   */
  createIfMissing?: boolean
}

/**
 * Creates a database handle with compression disabled. The handle opens itself on the next tick, so
 * call this function through {@link openLevel}, which verifies the files first.
 */
export function levelDb(path: string, init: LevelDbInit): LevelDb {
  return durableLevel<Uint8Array, Uint8Array>(path, {
    keyEncoding: 'view',
    valueEncoding: 'view',
    // Most chunks are already compressed or encrypted, and the keys are hashes.
    compression: false,
    ...init,
  }) as LevelDb
}

/**
 * Returns the innermost `LEVEL_…` code in an error's chain of causes, or undefined if there is
 * none.
 */
export function levelCode(error: unknown): string | undefined {
  let found: string | undefined
  for (let at = error, depth = 0; at instanceof Error && depth < 8; at = at.cause, depth++) {
    const { code } = at as NodeJS.ErrnoException
    if (code?.startsWith('LEVEL_')) found = code
  }
  return found
}

/**
 * Joins the messages of an error and its causes into one string. The innermost message is the one
 * from LevelDB.
 */
export function levelMessage(error: unknown): string {
  const parts: string[] = []
  for (let at = error, depth = 0; at instanceof Error && depth < 8; at = at.cause, depth++) {
    parts.push(at.message)
  }
  return parts.join(': ')
}

/**
 * Checks whether an error means that a file is truncated or has unreadable sectors. LevelDB has no
 * error code for this, so the message is matched.
 */
export function isUnreadable(error: unknown): boolean {
  return /invalid argument|input\/output/i.test(levelMessage(error))
}

function isDiskFull(error: unknown): boolean {
  return /no space left|quota exceeded|ENOSPC|EDQUOT/i.test(levelMessage(error))
}

/**
 * Converts a LevelDB error to a `DpsError`. The code is FAILED_PRECONDITION (exit code 11) if the
 * database is in use, RESOURCE_EXHAUSTED if the disk is full, DATA_LOSS if a file is corrupt or
 * missing, and UNAVAILABLE otherwise. A `DpsError` is returned unchanged.
 *
 * @param what the name of the database in the error message
 * @param hint the hint to attach if the result is DATA_LOSS
 */
export function levelError(error: unknown, what: string, hint?: string): DpsError {
  if (error instanceof DpsError) return error
  const code = levelCode(error)
  const detail = levelMessage(error)
  if (code === 'LEVEL_LOCKED') {
    return new DpsError('FAILED_PRECONDITION', `${what} is in use by another process`, {
      cause: error,
      exitCode: EXIT_IN_USE,
      hint: 'stop the other node, or use a different --data-dir for this one',
    })
  }
  if (isDiskFull(error)) {
    return new DiskFullError(`${what}: the disk is full`, {
      cause: error,
      hint: 'free up space on that disk, then try again',
    })
  }
  const missing = requirementMissingInUse(detail)
  if (missing !== undefined) {
    const why = `the file system that stores its files doesn't support ${missing.feature}`
    return new DpsError('UNAVAILABLE', `${what} can't be read: ${why}`, {
      cause: error,
      hint: remedyFor(missing),
    })
  }
  if (code === 'LEVEL_CORRUPTION' || /No such file|does not exist|missing files/i.test(detail)) {
    return new DpsError('DATA_LOSS', `${what} is corrupt: ${detail}`, {
      cause: error,
      ...(hint !== undefined && { hint }),
    })
  }
  return new DpsError('UNAVAILABLE', `${what}: ${detail}`, { cause: error })
}

/** The subset of a database's interface that {@link openLevel} needs. */
export interface Openable {
  open(): Promise<void>
  once(event: 'closed', listener: () => void): unknown
}

export interface OpenLevelOptions extends ScanOptions {
  /**
   * Called after the files have passed verification and before LevelDB opens them. Throw to prevent
   * the open.
   */
  beforeOpen?(files: LevelFiles): Promise<void>
}

/**
 * Verifies the files of a database (see `scanLevel`), opens it, and limits the size of its `LOG`
 * file until it is closed. Every database is opened through this function, because LevelDB deletes
 * any file that a corrupt MANIFEST doesn't list.
 *
 * @throws DATA_LOSS if a file is corrupt or missing, in which case nothing has been modified. See
 *   {@link levelError} for the other errors
 */
export async function openLevel<DB extends Openable>(
  make: () => DB,
  path: string,
  { beforeOpen, ...options }: OpenLevelOptions = {},
): Promise<DB> {
  await runGuards(path)
  try {
    const files = await scanLevel(path, options)
    const [fault] = files.faults
    if (fault !== undefined) throw corruptDatabase(path, fault)
    await beforeOpen?.(files)
    // The handle is created only now, because it opens itself on the next tick.
    const db = make()
    await db.open()
    db.once('closed', boundInfoLog(path))
    return db
  } catch (error) {
    throw levelError(error, path)
  }
}
