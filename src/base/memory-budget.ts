/**
 * Divides the memory of a node among its caches and buffers. The budget belongs to the process, as the limits of the
 * system do. See docs/decisions/0110-memory-budget.md.
 */
import { totalmem } from 'node:os'
import { cgroupMemory } from './cgroup-memory.js'

const MIB = 2 ** 20

/** The smallest memory budget. A lower one is raised to this. */
export const MEMORY_BYTES_MIN = 256_000_000
/** Below this budget, the program itself takes a large part of it. */
const TIGHT_BYTES = 400_000_000
/** From this budget on, caches and buffers have their full size. Only the shares of the API grow further. */
const AMPLE_BYTES = 1536 * MIB

/** The parts of the gateway's `MemoryBudget`. The smallest leave one person room for a listing beside a download. */
const API_SHARES = {
  calls: [10, 160],
  requests: [32, 192],
  answers: [32, 128],
} as const

/** MiB with the smallest budget, and with an ample one. The rest is for the program, its objects and their garbage. */
const SHARES = {
  ...API_SHARES,
  /** One of the two halves of V8's young generation. A larger one means fewer collections. */
  semiSpace: [2, 8],
  /** New bytes of all open files. */
  openFiles: [16, 128],
  /** Chunks that all handles have read ahead, or read last. */
  handles: [8, 64],
  /** Chunks of all writes on their way to other nodes. */
  copies: [16, 32],
  /** One pool of slabs. Each kind of transfer has its own. */
  slabPool: [8, 32],
  /** LevelDB's write buffer for the chunks of one disk. While it is written to a table, a second one fills. */
  chunkWrites: [4, 32],
  /** The write buffer of the replicated state, and that of the Raft log. */
  metadataWrites: [2, 8],
  /** LevelDB's cache for the replicated state. */
  stateBlocks: [2, 32],
  /** Decoded records of the replicated state. */
  stateRecords: [2, 8],
  /** LevelDB's cache for the chunk index of one disk. */
  indexBlocks: [1, 8],
  /** Its write buffer. */
  indexWrites: [4, 16],
  /** The write buffer of `meta/`, which counts the references. */
  referenceWrites: [4, 8],
  /** The write buffer for the index of the history's pages. */
  historyWrites: [2, 12],
  /** LevelDB's cache for the local index of one vault, and the same again for its write buffer. */
  vaultIndex: [1, 4],
} as const

/** Up to this size, a disk gets the smallest write buffers, ballast and reserve. From the next one on, it gets the largest. */
const SMALL_DISK_BYTES = 1024 * MIB
const AMPLE_DISK_BYTES = 16 * 1024 * MIB

let budgetBytes = AMPLE_BYTES
let dataDiskBytes = AMPLE_DISK_BYTES

/** How much a disk of this size can spare: from 0 for a small one to 1 for a large one. */
export function diskScale(diskBytes: number): number {
  const part = (diskBytes - SMALL_DISK_BYTES) / (AMPLE_DISK_BYTES - SMALL_DISK_BYTES)
  return Math.max(0, Math.min(1, part))
}

/** Sets the size of the disk that has the data directory. It limits the write buffers that are created from now on. */
export function setDataDiskSize(bytes: number): void {
  dataDiskBytes = bytes
}

/**
 * Sets the budget for the caches and buffers that are created from now on.
 *
 * @param bytes 0: half of the machine's memory, but at most 1.5 GiB and the limit of the container or service
 */
export function setMemoryBudget(bytes: number): void {
  // Node.js also knows the limits of other systems, and cgroups that are mounted elsewhere.
  const limitBytes = Math.min(cgroupMemory().limitBytes, process.constrainedMemory() || Infinity)
  const automatic = Math.min(AMPLE_BYTES, totalmem() / 2, limitBytes)
  budgetBytes = Math.max(MEMORY_BYTES_MIN, bytes || automatic)
}

/** The budget that is in effect, in bytes. */
export function memoryBudget(): number {
  return budgetBytes
}

/** Whether the budget is so small that jobs should give up threads and concurrency to save memory. */
export function isMemoryTight(): boolean {
  return budgetBytes < TIGHT_BYTES
}

/**
 * The bytes that one cache or buffer may use. Always whole MiB.
 *
 * @param diskBytes limits a write buffer, which is also a log file on that disk. @default that of the data directory
 */
export function memoryFor(share: keyof typeof SHARES, diskBytes = dataDiskBytes): number {
  const [least, ample] = SHARES[share]
  const ofMemory = (budgetBytes - MEMORY_BYTES_MIN) / (AMPLE_BYTES - MEMORY_BYTES_MIN)
  const part = share.endsWith('Writes') ? Math.min(ofMemory, diskScale(diskBytes)) : ofMemory
  const mib = least + (ample - least) * (share in API_SHARES ? part : Math.min(1, part))
  return Math.floor(mib) * MIB
}
