/**
 * Measures the size and free space of a file system.
 *
 * statfs(2) counts blocks in units of `f_frsize`. `f_bsize` is only the preferred transfer size,
 * and is 256 times larger on Docker Desktop's shared folders. Older versions of Node.js report only
 * `f_bsize`.
 */
// Avoid importing `node:fs/promises`: every command loads this module, and most never need the
// promise API.
import { promises as fs, type StatsFs, statfsSync } from 'node:fs'
import { UNKNOWN_FREE_BYTES } from './free-space.js'

export interface MeasuredSpace {
  totalBytes: number
  /** Free space available to unprivileged users, in bytes. */
  freeBytes: number
  /**
   * False if the file system reports no size or uses an unknown block size. Both figures are then
   * {@link UNKNOWN_FREE_BYTES}, so that free-space checks pass, and they must not be shown to the
   * user.
   */
  isKnown: boolean
}

const UNKNOWN: MeasuredSpace = {
  totalBytes: UNKNOWN_FREE_BYTES,
  freeBytes: UNKNOWN_FREE_BYTES,
  isKnown: false,
}

/**
 * The statfs `f_type` of FUSE and virtiofs. On these file systems, the block size may differ from
 * the preferred transfer size.
 */
const FUSE_TYPE = 0x65735546
/**
 * Largest transfer size that is assumed to equal the block size. In all known cases where the two
 * differ, the transfer size is far larger.
 */
const PAGE_BYTES = 4096
const STAT_TIMEOUT_MS = 5_000
const STAT_RETRY_MS = 60_000
/**
 * Upper bound on reported sizes, in bytes. Elastic file systems report 8 EiB, so sizes are clamped
 * to keep their sums exact.
 */
const BYTES_MAX = 2 ** 50

/**
 * Cache of the block sizes reported by stat(1), keyed by path. An entry is valid as long as the
 * file system reports the same `bsize`.
 */
const askedUnits = new Map<
  string,
  { bsize: number; unitBytes: number | undefined; validUntilMs: number }
>()

/**
 * Returns the size and free space of the file system that contains `path`.
 * @throws the underlying system error, such as ENOENT
 */
export async function fileSystemSpace(path: string): Promise<MeasuredSpace> {
  return spaceOf(path, await fs.statfs(path))
}

/** Synchronous version of {@link fileSystemSpace}. */
export function fileSystemSpaceSync(path: string): MeasuredSpace {
  return spaceOf(path, statfsSync(path))
}

function spaceOf(path: string, stats: StatsFs & { frsize?: number }): MeasuredSpace {
  const { blocks, bavail, bsize, frsize, type } = stats
  const mayDiffer = process.platform === 'linux' && type === FUSE_TYPE && bsize > PAGE_BYTES
  const unitBytes = frsize || (mayDiffer ? askUnit(path, bsize) : bsize)
  // Once root has used part of its reserved space, BSD systems report a negative count, which
  // arrives here as an unsigned number.
  const freeBlocks = bavail >= 2 ** 63 ? 0 : Math.max(0, bavail)
  // Some FUSE file systems report only their free space.
  const totalBlocks = Math.max(blocks, freeBlocks)
  if (!unitBytes || totalBlocks <= 0) return UNKNOWN
  const bytesOf = (count: number) => Math.min(count * unitBytes, BYTES_MAX)
  return { totalBytes: bytesOf(totalBlocks), freeBytes: bytesOf(freeBlocks), isKnown: true }
}

/**
 * Reads `f_frsize` by running stat(1) from coreutils or BusyBox, and caches the result per path.
 * Returns undefined on failure.
 */
function askUnit(path: string, bsize: number): number | undefined {
  const asked = askedUnits.get(path)
  if (asked?.bsize === bsize && performance.now() < asked.validUntilMs) return asked.unitBytes
  const { spawnSync } = process.getBuiltinModule('node:child_process')
  const options = { encoding: 'utf8', timeout: STAT_TIMEOUT_MS } as const
  const { stdout } = spawnSync('stat', ['-f', '-c', '%S', '--', path], options)
  const unitBytes = Number(stdout) || undefined
  // The failure may be transient, such as a timeout or a lack of memory for a new process.
  const validUntilMs = unitBytes === undefined ? performance.now() + STAT_RETRY_MS : Infinity
  askedUnits.set(path, { bsize, unitBytes, validUntilMs })
  return unitBytes
}
