/** Decides how much memory a decoder may use, and enforces it where the system reports it. */
import { writeFileSync } from 'node:fs'
import { freemem, totalmem } from 'node:os'
import { cgroupMemory, memoryBudget } from '../../base/index.js'
import { anonymousBytes } from '../../observability/index.js'

const MIB = 2 ** 20
/** Enough for a progressive JPEG of 50 megapixels without chroma subsampling, which must be decoded as a whole. */
const DECODER_BYTES_MAX = 640 * MIB
/** The share of the free memory that a decoder may take. The node's own use may grow meanwhile. */
const FREE_SHARE = 0.8
const POLL_MS = 50

/** The memory that a decoder may use now, in bytes. */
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
 * Calls `onExceeded` while a process uses more than `limitBytes`. Only works on Linux. Elsewhere, only the limits
 * inside the decoder process apply.
 *
 * @returns a function that stops watching
 */
export function watchMemory(pid: number, limitBytes: number, onExceeded: () => void): () => void {
  if (process.platform !== 'linux') return () => {}
  const timer = setInterval(() => (anonymousBytes(pid) ?? 0) > limitBytes && onExceeded(), POLL_MS)
  return () => clearInterval(timer)
}

/** Asks Linux to kill this process, and not the node, if the machine runs out of memory. */
export function preferForOomKill(pid: number): void {
  try {
    if (process.platform === 'linux') writeFileSync(`/proc/${pid}/oom_score_adj`, '1000')
  } catch {
    // Some sandboxes mount /proc read-only.
  }
}
