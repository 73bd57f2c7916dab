/** Chooses how a machine stores files on its disks. Pure. */
import { type Scheme, usableBytes } from '../placement/index.js'

export interface MachineLayout {
  /** False if the disk with the data directory only votes. */
  hostStores: boolean
  scheme: Scheme
  /** The size of the files that fit. */
  usableBytes: number
}

const TWO_COPIES: Scheme = { needed: 1, shards: 2 }
const TWO_PLUS_ONE: Scheme = { needed: 2, shards: 3 }
/** All that a layout chooses from. */
export const SCHEMES = [TWO_PLUS_ONE, TWO_COPIES]

/** The host's disk stores files only if that gives at least this factor more room. */
const HOST_GAIN_MIN = 1.25

/**
 * Chooses 2+1 from three disks on, unless their sizes differ so much that two copies leave more room. The host's disk
 * stores files if it is one of only two, or adds much room. A small system disk is left to the system.
 *
 * @param hostBytes the space for files on the host's disk; 0 if it must store nothing
 * @param diskBytes the same for each protected disk
 * @param filesBytes the size of the drive's files. The host keeps storing if they would be cramped without it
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
