/** The deadline of a request to a store. It counts the time in which no byte moves. */

export const SILENCE_MS = 30_000
/** Buffers hide the progress of an upload. It gets the time to empty this much of them at 256 kbit/s. */
const BUFFERED_BYTES_MAX = 8 * 2 ** 20
const SLOW_BYTES_PER_MS = 32

/** Says that the request has got further, with the number of bytes that it has sent. */
export type Moved = (sentBytes?: number) => void

/** Calls `onSilence` each time the request has been silent for too long. The caller must call `stop`. */
export function watchSilence(onSilence: () => void): { moved: Moved; stop(): void } {
  let bufferedBytes = 0
  let drain: NodeJS.Timeout | undefined
  const timer = setTimeout(() => {
    drain = setTimeout(onSilence, bufferedBytes / SLOW_BYTES_PER_MS)
  }, SILENCE_MS)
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
