/**
 * The idle timeout for requests to a store. It measures only the time during which no bytes are
 * transferred.
 */

export const IDLE_TIMEOUT_MS = 30_000
/**
 * Maximum number of sent bytes that are assumed to still be in buffers. Buffers hide an upload's
 * progress, so its timeout is extended by the time needed to drain them at 256 kbit/s.
 */
const BUFFERED_BYTES_MAX = 8 * 2 ** 20
const SLOW_BYTES_PER_MS = 32

/** Reports that a request has made progress, and optionally how many bytes it has just sent. */
export type OnProgress = (sentBytes?: number) => void

/**
 * Starts an idle timer that calls `onSilence` whenever a request has made no progress for too long.
 * The caller must call `stop`.
 */
export function idleTimeout(onSilence: () => void): { moved: OnProgress; stop(): void } {
  let bufferedBytes = 0
  let drain: NodeJS.Timeout | undefined
  const timer = setTimeout(() => {
    drain = setTimeout(onSilence, bufferedBytes / SLOW_BYTES_PER_MS)
  }, IDLE_TIMEOUT_MS)
  return {
    moved(sentBytes = 0) {
      bufferedBytes = Math.min(BUFFERED_BYTES_MAX, bufferedBytes + sentBytes)
      clearTimeout(drain)
      timer.refresh()
    },
    stop() {
      clearTimeout(timer)
      clearTimeout(drain)
    },
  }
}
