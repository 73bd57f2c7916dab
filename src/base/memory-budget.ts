/**
 * Divides a node's memory among its caches and buffers. The budget is process-wide, like the
 * operating system's limits. See docs/decisions/0110-memory-budget.md.
 */
import { totalmem } from 'node:os'
import { cgroupMemory } from './cgroup-memory.js'

const MIB = 2 ** 20

/** Minimum memory budget, in bytes. Lower settings are raised to this value. */
export const MEMORY_BYTES_MIN = 256_000_000
/**
 * Memory budget, in bytes, below which memory is considered tight, because the program itself takes
 * up a large part of it.
 */
const TIGHT_BYTES = 400_000_000
/**
 * Memory budget, in bytes, at which caches and buffers reach their full size. Only the API's
 * allowances keep growing beyond it.
 */
const AMPLE_BYTES = 1536 * MIB

/**
 * The memory allowances, in MiB, that make up the gateway's `MemoryBudget`. The minimums are enough
 * for one user to list a folder during a download.
 */
const API_SHARES = {
  calls: [10, 160],
  requests: [32, 192],
  answers: [32, 128],
} as const

/**
 * Size of each cache or buffer in MiB, as a pair: at the minimum budget and at `AMPLE_BYTES`. The
 * rest of the budget is left for the program's code, objects and garbage.
 */
const SHARES = {
  ...API_SHARES,
  /**
   * One of the two semi-spaces of V8's young generation. A larger size means fewer garbage
   * collections.
   */
  semiSpace: [2, 8],
  /** Memory for the buffered writes of all open files. */
  openFiles: [16, 128],
  /** Memory for the chunks that open file handles have prefetched or recently read. */
  handles: [8, 64],
  /** Memory for the chunks that are being sent to other nodes, across all writes. */
  copies: [16, 32],
  /** Memory for the small files that are kept until their slices are durable, across all writes. */
  smallFiles: [8, 64],
  /** Size of each slab pool. Each kind of transfer has its own pool. */
  slabPool: [8, 32],
  /** Maximum receive window of a stream that fetches chunks from a distant peer. */
  streamWindow: [3, 8],
  /**
   * LevelDB's write buffer for the chunks of one disk. A second buffer fills while the first is
   * being flushed to a table.
   */
  chunkWrites: [4, 32],
  /**
   * LevelDB's write buffer for the replicated state. The Raft log has a separate buffer of the same
   * size.
   */
  metadataWrites: [2, 8],
  /** LevelDB's block cache for the replicated state. */
  stateBlocks: [2, 32],
  /** The cache of decoded records from the replicated state. */
  stateRecords: [2, 8],
  /** LevelDB's block cache for the chunk index of one disk. */
  indexBlocks: [1, 8],
  /** LevelDB's write buffer for the chunk index of one disk. */
  indexWrites: [4, 16],
  /** The write buffer of the `meta/` database, which holds the reference counts. */
  referenceWrites: [4, 8],
  /** The write buffer for the index of history pages. */
  historyWrites: [2, 12],
  /** LevelDB's block cache for the local index of one vault. Its write buffer has the same size. */
  vaultIndex: [1, 4],
} as const

/**
 * Disk size, in bytes, at or below which a disk gets the smallest write buffers, ballast file and
 * free-space reserve. All three reach their maximum at `AMPLE_DISK_BYTES`.
 */
const SMALL_DISK_BYTES = 1024 * MIB
const AMPLE_DISK_BYTES = 16 * 1024 * MIB

let budgetBytes = AMPLE_BYTES
let dataDiskBytes = AMPLE_DISK_BYTES

/**
 * Returns a factor for sizing a disk's buffers and reserves. It rises linearly from 0 for a small
 * disk to 1 for a large one.
 */
export function diskScale(diskBytes: number): number {
  const part = (diskBytes - SMALL_DISK_BYTES) / (AMPLE_DISK_BYTES - SMALL_DISK_BYTES)
  return Math.max(0, Math.min(1, part))
}

/**
 * Records the size of the disk that holds the data directory. It limits the size of write buffers
 * created afterwards.
 */
export function setDataDiskSize(bytes: number): void {
  dataDiskBytes = bytes
}

/**
 * Divides a machine's memory budget between its host and the processes of its protected disks. Each
 * gets the minimum, even if that exceeds the budget. Of the rest, the host gets twice as much as a
 * disk.
 *
 * @param bytes the machine's budget, or 0 to use half of its memory, capped at the limit of the
 *   container or service and at 1.5 GiB for each process
 * @param disks the number of protected disks
 */
export function divideMemory(
  bytes: number,
  disks: number,
): { hostBytes: number; diskBytes: number } {
  // Also ask Node.js, which knows about limits on other platforms and about cgroups that are
  // mounted elsewhere.
  const limitBytes = Math.min(cgroupMemory().limitBytes, process.constrainedMemory() || Infinity)
  const totalBytes = bytes || Math.min(AMPLE_BYTES * (1 + disks), totalmem() / 2, limitBytes)
  const restBytes = Math.max(0, totalBytes - MEMORY_BYTES_MIN * (1 + disks))
  const diskBytes = Math.floor(Math.min(AMPLE_BYTES, MEMORY_BYTES_MIN + restBytes / (2 + disks)))
  const hostBytes = Math.min(bytes || AMPLE_BYTES, totalBytes - disks * diskBytes)
  return { hostBytes: Math.max(MEMORY_BYTES_MIN, hostBytes), diskBytes }
}

/**
 * Returns the budget for a disk's process. It is less than its share while the host still has the
 * share that it got when there were fewer disks. The parameters are those of {@link divideMemory}.
 */
export function memoryForDisk(bytes: number, disks: number): number {
  const { hostBytes, diskBytes } = divideMemory(bytes, disks)
  const excessBytes = Math.max(0, budgetBytes - hostBytes) / disks
  return Math.max(MEMORY_BYTES_MIN, Math.floor(diskBytes - excessBytes))
}

/**
 * Sets this process's memory budget for caches and buffers created afterwards. The parameters are
 * those of {@link divideMemory}.
 */
export function setMemoryBudget(bytes: number, disks = 0): void {
  budgetBytes = divideMemory(bytes, disks).hostBytes
}

/** Returns the current memory budget in bytes. */
export function memoryBudget(): number {
  return budgetBytes
}

/**
 * Checks whether the budget is so small that jobs should use fewer threads and less concurrency to
 * save memory.
 */
export function isMemoryTight(): boolean {
  return budgetBytes < TIGHT_BYTES
}

/** Checks whether the budget can afford more garbage in exchange for fewer collections. */
export function isMemoryAmple(): boolean {
  return budgetBytes >= AMPLE_BYTES
}

/**
 * Like {@link isMemoryAmple}, for the process of a protected disk with a budget of `bytes`. It serves
 * no clients, so half of what a host needs is enough.
 */
export function isDiskMemoryAmple(bytes: number): boolean {
  return bytes >= AMPLE_BYTES / 2
}

/**
 * Returns the number of bytes that the given cache or buffer may use, rounded down to whole MiB.
 *
 * @param diskBytes the size of the disk that a write buffer belongs to. It limits the buffer, whose
 *   contents are also kept in a log file on that disk.
 * @default that of the data directory
 * @param ofBytes the budget of another process
 */
export function memoryFor(
  share: keyof typeof SHARES,
  diskBytes = dataDiskBytes,
  ofBytes = budgetBytes,
): number {
  const [least, ample] = SHARES[share]
  const ofMemory = (ofBytes - MEMORY_BYTES_MIN) / (AMPLE_BYTES - MEMORY_BYTES_MIN)
  const part = share.endsWith('Writes') ? Math.min(ofMemory, diskScale(diskBytes)) : ofMemory
  const mib = least + (ample - least) * (share in API_SHARES ? part : Math.min(1, part))
  return Math.floor(mib) * MIB
}
