/** Opens LevelDB databases with byte keys and values, and translates LevelDB's errors. */
import type { Level } from 'level'
import { DiskFullError, DpsError } from '../base/index.js'
import { durableLevel } from './durable-level.js'
import { passGuards } from './guards.js'
import { boundInfoLog } from './info-log.js'
import { remedyFor, requirementMissingInUse } from './requirements.js'
import { corruptDatabase, type LevelFiles, type ScanOptions, scanLevel } from './scan.js'

const EXIT_IN_USE = 11

/**
 * A database with byte keys and values. It adds two methods that `level` doesn't declare, because browsers lack them.
 */
export type LevelDb = Level<Uint8Array, Uint8Array> & {
  compactRange(start: Uint8Array, end: Uint8Array): Promise<void>
  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number>
}

/** LevelDB's options of the same names. Sizes are bytes. */
export interface LevelDbInit {
  writeBufferSize: number
  maxFileSize: number
  cacheSize: number
  /** @default true */
  createIfMissing?: boolean
}

/** Creates a database without compression. It opens itself one turn later, so create it through {@link openLevel}. */
export function levelDb(path: string, init: LevelDbInit): LevelDb {
  return durableLevel<Uint8Array, Uint8Array>(path, {
    keyEncoding: 'view',
    valueEncoding: 'view',
    // Most chunks are already compressed or encrypted, and the keys are hashes.
    compression: false,
    ...init,
  }) as LevelDb
}

/** Returns the innermost `LEVEL_…` code of an error and its causes. */
export function levelCode(error: unknown): string | undefined {
  let found: string | undefined
  for (let at = error, depth = 0; at instanceof Error && depth < 8; at = at.cause, depth++) {
    const { code } = at as NodeJS.ErrnoException
    if (code?.startsWith('LEVEL_')) found = code
  }
  return found
}

/** Joins the messages of an error and its causes. The innermost one is LevelDB's own. */
export function levelMessage(error: unknown): string {
  const parts: string[] = []
  for (let at = error, depth = 0; at instanceof Error && depth < 8; at = at.cause, depth++) {
    parts.push(at.message)
  }
  return parts.join(': ')
}

/** Whether a file is shorter than it should be, or has unreadable sectors. LevelDB says that only in words. */
export function isUnreadable(error: unknown): boolean {
  return /invalid argument|input\/output/i.test(levelMessage(error))
}

function isDiskFull(error: unknown): boolean {
  return /no space left|quota exceeded|ENOSPC|EDQUOT/i.test(levelMessage(error))
}

/**
 * Converts a failure of LevelDB: FAILED_PRECONDITION (exit 11) if the database is in use, RESOURCE_EXHAUSTED if the
 * disk is full, DATA_LOSS if a file is corrupt or missing, and otherwise UNAVAILABLE. A `DpsError` stays as it is.
 *
 * @param what names the database in the message
 * @param hint only for DATA_LOSS
 */
export function levelError(error: unknown, what: string, hint?: string): DpsError {
  if (error instanceof DpsError) return error
  const code = levelCode(error)
  const detail = levelMessage(error)
  if (code === 'LEVEL_LOCKED') {
    return new DpsError('FAILED_PRECONDITION', `${what} is in use by another process`, {
      cause: error,
      exitCode: EXIT_IN_USE,
      hint: 'stop the other node, or give this one another --data-dir',
    })
  }
  if (isDiskFull(error)) {
    return new DiskFullError(`${what}: the disk is full`, {
      cause: error,
      hint: 'free space on that disk, then try again',
    })
  }
  const missing = requirementMissingInUse(detail)
  if (missing !== undefined) {
    const why = `the file system that holds its tables doesn't support ${missing.feature}`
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

/** The part of a database that {@link openLevel} needs. */
export interface Openable {
  open(): Promise<void>
  once(event: 'closed', listener: () => void): unknown
}

export interface OpenLevelOptions extends ScanOptions {
  /** Runs when the files have passed their check. It may refuse them by throwing. */
  beforeOpen?(files: LevelFiles): Promise<void>
}

/**
 * Verifies the files of a database (see `scanLevel`), opens it, and bounds its `LOG` until it is closed. Every database is
 * opened through this function, because LevelDB deletes whatever a corrupt MANIFEST doesn't name.
 *
 * @throws DATA_LOSS if a file is corrupt or missing. Then nothing was changed. Also the other errors of {@link levelError}
 */
export async function openLevel<DB extends Openable>(
  make: () => DB,
  path: string,
  { beforeOpen, ...options }: OpenLevelOptions = {},
): Promise<DB> {
  await passGuards(path)
  try {
    const files = await scanLevel(path, options)
    const [fault] = files.faults
    if (fault !== undefined) throw corruptDatabase(path, fault)
    await beforeOpen?.(files)
    // Created only now, because a database opens itself one turn after it is created.
    const db = make()
    await db.open()
    db.once('closed', boundInfoLog(path))
    return db
  } catch (error) {
    throw levelError(error, path)
  }
}
