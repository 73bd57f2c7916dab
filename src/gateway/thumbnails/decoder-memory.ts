/**
 * Determines how much memory a decoder may use, and enforces the limit on systems that report a
 * process's memory usage.
 */
import { writeFileSync } from 'node:fs'
import { freemem, totalmem } from 'node:os'
import { cgroupMemory, memoryBudget } from '../../base/index.js'
import { anonymousBytes } from '../../observability/index.js'

const MIB = 2 ** 20
/**
 * Upper limit on a decoder's memory. It is enough for a 50-megapixel progressive JPEG without
 * chroma subsampling, which has to be decoded in one piece.
 */
const DECODER_BYTES_MAX = 640 * MIB
/**
 * Fraction of the free memory that a decoder may use. The rest is headroom, because the node's own
 * usage may grow in the meantime.
 */
const FREE_SHARE = 0.8
const POLL_MS = 50

/** Returns the amount of memory, in bytes, that a decoder may use right now. */
export function decoderMemoryBytes(): number {
  // On macOS, `freemem()` counts the page cache as used.
  const onMachine = process.platform === 'darwin' ? totalmem() / 2 : freemem()
  return Math.min(
    DECODER_BYTES_MAX,
    memoryBudget(),
    FREE_SHARE * Math.min(cgroupMemory().freeBytes, onMachine),
  )
}

/**
 * Polls the memory usage of a process, and calls `onExceeded` whenever it is above `limitBytes`.
 * This only works on Linux. On other systems, only the limits inside the decoder process apply.
 *
 * @returns a function that stops polling
 */
export function watchMemory(pid: number, limitBytes: number, onExceeded: () => void): () => void {
  if (process.platform !== 'linux') return () => {}
  const timer = setInterval(() => (anonymousBytes(pid) ?? 0) > limitBytes && onExceeded(), POLL_MS)
  return () => clearInterval(timer)
}

/**
 * Asks the Linux OOM killer to choose this process rather than the node if the machine runs out of
 * memory.
 */
export function preferForOomKill(pid: number): void {
  try {
    if (process.platform === 'linux') writeFileSync(`/proc/${pid}/oom_score_adj`, '1000')
  } catch {
    // Some sandboxes mount /proc read-only.
  }
}
