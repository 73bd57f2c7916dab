/**
 * Measures the size and the free space of a file system.
 *
 * statfs(2) counts blocks in units of `f_frsize`. `f_bsize` is only the preferred size of a transfer, and is 256 times
 * larger on Docker Desktop's shared folders. Older versions of Node.js report only `f_bsize`.
 */
// Not `node:fs/promises`: every command loads this module, and most never need that one.
import { promises as fs, type StatsFs, statfsSync } from 'node:fs'
import { UNKNOWN_FREE_BYTES } from './free-space.js'

export interface MeasuredSpace {
  totalBytes: number
  /** The space that an ordinary user may still fill. */
  freeBytes: number
  /**
   * False if the file system reports no size, or counts in an unknown unit. Both figures are then {@link UNKNOWN_FREE_BYTES}, so
   * that a check for free space passes. They must not be shown to a user.
   */
  isKnown: boolean
}

const UNKNOWN: MeasuredSpace = {
  totalBytes: UNKNOWN_FREE_BYTES,
  freeBytes: UNKNOWN_FREE_BYTES,
  isKnown: false,
}

/** The `f_type` of FUSE and virtiofs, whose servers choose the two units independently. */
const FUSE_TYPE = 0x65735546
/** A transfer size up to this is taken for the block size. The known mismatches all have far larger ones. */
const PAGE_BYTES = 4096
const STAT_TIMEOUT_MS = 5_000
const STAT_RETRY_MS = 60_000
/** Elastic file systems report 8 EiB. Sizes are cut to this, so that their sums stay exact. */
const BYTES_MAX = 2 ** 50

/** The results of stat(1) by path. An entry is valid while the file system reports the same `bsize`. */
const askedUnits = new Map<
  string,
  { bsize: number; unitBytes: number | undefined; validUntilMs: number }
>()

/** Measures the file system that contains `path`. @throws the error of the system, such as ENOENT */
export async function fileSystemSpace(path: string): Promise<MeasuredSpace> {
  return spaceOf(path, await fs.statfs(path))
}

/** The synchronous version of {@link fileSystemSpace}. */
export function fileSystemSpaceSync(path: string): MeasuredSpace {
  return spaceOf(path, statfsSync(path))
}

function spaceOf(path: string, stats: StatsFs & { frsize?: number }): MeasuredSpace {
  const { blocks, bavail, bsize, frsize, type } = stats
  const mayDiffer = process.platform === 'linux' && type === FUSE_TYPE && bsize > PAGE_BYTES
  const unitBytes = frsize || (mayDiffer ? askUnit(path, bsize) : bsize)
  // When root has used a part of its reserve, BSD systems report a negative count, which arrives unsigned.
  const freeBlocks = bavail >= 2 ** 63 ? 0 : Math.max(0, bavail)
  // Some FUSE file systems know only their free space.
  const totalBlocks = Math.max(blocks, freeBlocks)
  if (!unitBytes || totalBlocks <= 0) return UNKNOWN
  const bytesOf = (count: number) => Math.min(count * unitBytes, BYTES_MAX)
  return { totalBytes: bytesOf(totalBlocks), freeBytes: bytesOf(freeBlocks), isKnown: true }
}

/** Reads `f_frsize` with the stat(1) of coreutils or BusyBox, once per path. Returns undefined if that fails. */
function askUnit(path: string, bsize: number): number | undefined {
  const asked = askedUnits.get(path)
  if (asked?.bsize === bsize && performance.now() < asked.validUntilMs) return asked.unitBytes
  const { spawnSync } = process.getBuiltinModule('node:child_process')
  const options = { encoding: 'utf8', timeout: STAT_TIMEOUT_MS } as const
  const { stdout } = spawnSync('stat', ['-f', '-c', '%S', '--', path], options)
  const unitBytes = Number(stdout) || undefined
  // A failure may be temporary, such as a timeout or too little memory for a new process.
  const validUntilMs = unitBytes === undefined ? performance.now() + STAT_RETRY_MS : Infinity
  askedUnits.set(path, { bsize, unitBytes, validUntilMs })
  return unitBytes
}
