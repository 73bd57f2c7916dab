/** Chooses how a machine spreads files over its disks, without any I/O. */
import { type Scheme, usableBytes } from '../placement/index.js'

export interface MachineLayout {
  /** Whether the disk with the data directory stores files. If false, the host only votes. */
  hostStores: boolean
  scheme: Scheme
  /** Usable capacity for files with this layout, in bytes. */
  usableBytes: number
}

const TWO_COPIES: Scheme = { needed: 1, shards: 2 }
const TWO_PLUS_ONE: Scheme = { needed: 2, shards: 3 }
/** The redundancy schemes that a layout can choose from. */
export const SCHEMES = [TWO_PLUS_ONE, TWO_COPIES]

/** Minimum capacity gain, as a factor, that justifies storing files on the host's own disk. */
const HOST_GAIN_MIN = 1.25

/**
 * Chooses the redundancy scheme and the host's role. With three or more disks it picks 2+1, unless
 * their sizes differ so much that two copies give more usable capacity. The host's disk stores
 * files if it is one of only two disks or adds significant capacity, so a small system disk is left
 * alone.
 *
 * @param hostBytes space available for files on the host's disk, or 0 if it must not store any
 * @param diskBytes space available for files on each protected disk
 * @param filesBytes total size of the drive's files. The host keeps storing files if space would be
 *   tight without it
 */
export function layoutOf(
  hostBytes: number,
  diskBytes: readonly number[],
  filesBytes = 0,
): MachineLayout {
  const withHost = bestSchemeOf(hostBytes > 0 ? [hostBytes, ...diskBytes] : diskBytes)
  const without = bestSchemeOf(diskBytes)
  const isCramped = hostBytes > 0 && HOST_GAIN_MIN * filesBytes > without.usableBytes
  const hostStores =
    diskBytes.length < 2 || isCramped || withHost.usableBytes >= HOST_GAIN_MIN * without.usableBytes
  return { hostStores, ...(hostStores ? withHost : without) }
}

function bestSchemeOf(sizes: readonly number[]): Omit<MachineLayout, 'hostStores'> {
  const disks = sizes.map((bytes, at) => ({
    id: `${at}`,
    node: `${at}`,
    zone: '',
    freeBytes: bytes,
    capacityBytes: bytes,
  }))
  const [coded = 0, copied = 0] = SCHEMES.map((each) => usableBytes(disks, each))
  const scheme = coded >= copied ? TWO_PLUS_ONE : TWO_COPIES
  return { scheme, usableBytes: Math.max(coded, copied) }
}
