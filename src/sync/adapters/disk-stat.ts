/** Converts the results of Node's `stat`. Both of its forms give the same values, except that bigints keep large ids exact. */
import type { BigIntStats, Stats } from 'node:fs'
import type { DiskStat } from '../engine/index.js'

const SECOND_NS = 1_000_000_000n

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

/** As a bigint, Node.js returns an id with the highest bit set as a negative value. */
function unsigned(id: bigint): bigint {
  return BigInt.asUintN(64, id)
}

function inodeOf(id: bigint): DiskStat['inode'] {
  return id <= Number.MAX_SAFE_INTEGER ? Number(id) : id
}

/** Rounds exactly as Node.js does for plain numbers, because saved stamps are compared with the result. */
function millisecondsOf(timeNs: bigint): number {
  const fractionNs = ((timeNs % SECOND_NS) + SECOND_NS) % SECOND_NS
  return Number((timeNs - fractionNs) / SECOND_NS) * 1000 + Number(fractionNs) / 1e6
}
