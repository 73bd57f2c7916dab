/**
 * Converts the results of Node's `stat`. The number and bigint forms produce the same values,
 * except that bigints keep large ids exact.
 */
import type { BigIntStats, Stats } from 'node:fs'
import type { DiskStat } from '../engine/index.js'

const SECOND_NS = 1_000_000_000n

/** Converts either form of Node's `stat` result into a {@link DiskStat}. */
export function diskStatOf(stats: Stats | BigIntStats): DiskStat {
  const kind = kindOf(stats)
  const isBig = 'mtimeNs' in stats
  return {
    kind,
    device: isBig ? Number(unsigned(stats.dev)) : stats.dev,
    inode: isBig ? inodeOf(unsigned(stats.ino)) : stats.ino,
    sizeBytes: kind === 'file' ? Number(stats.size) : 0,
    mode: Number(stats.mode) & 0o777,
    mtimeMs: isBig ? millisecondsOf(stats.mtimeNs) : stats.mtimeMs,
    ctimeMs: isBig ? millisecondsOf(stats.ctimeNs) : stats.ctimeMs,
    birthtimeMs: isBig ? millisecondsOf(stats.birthtimeNs) : stats.birthtimeMs,
  }
}

function kindOf(stats: Stats | BigIntStats): DiskStat['kind'] {
  if (stats.isFile()) return 'file'
  if (stats.isDirectory()) return 'folder'
  return stats.isSymbolicLink() ? 'symlink' : 'other'
}

/**
 * Reinterprets a 64-bit id as unsigned. In bigint mode, Node.js returns a negative value if the
 * highest bit is set.
 */
function unsigned(id: bigint): bigint {
  return BigInt.asUintN(64, id)
}

function inodeOf(id: bigint): DiskStat['inode'] {
  return id <= Number.MAX_SAFE_INTEGER ? Number(id) : id
}

/**
 * Converts nanoseconds to milliseconds. It rounds exactly as Node.js does for non-bigint stats,
 * because the result is compared with saved timestamps.
 */
function millisecondsOf(timeNs: bigint): number {
  const fractionNs = ((timeNs % SECOND_NS) + SECOND_NS) % SECOND_NS
  return Number((timeNs - fractionNs) / SECOND_NS) * 1000 + Number(fractionNs) / 1e6
}
