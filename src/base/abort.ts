/**
 * Helpers for cancellation with `AbortSignal`. An aborted function throws `signal.reason`
 * unchanged.
 */
import { setMaxListeners } from 'node:events'

/** Options for a call that can be cancelled. */
export interface AbortOptions {
  /** Cancels the call, which then rejects with `signal.reason`. */
  signal?: AbortSignal
}

/** Resolves after `ms` milliseconds; rejects with the signal's reason when aborted first. */
export function delay(ms: number, options: AbortOptions = {}): Promise<void> {
  const { signal } = options
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason)
    const onAbort = () => {
      clearTimeout(timer)
      reject(signal!.reason)
    }
    const timer = setTimeout(() => {
      signal?.removeEventListener('abort', onAbort)
      resolve()
    }, ms)
    signal?.addEventListener('abort', onAbort, { once: true })
  })
}

/**
 * Waits for `promise`, but rejects with the signal's reason if the signal aborts first. The
 * underlying work keeps running after an abort, so use this only for work that cleans up after
 * itself.
 */
export function raceSignal<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (signal === undefined) return promise
  if (signal.aborted) {
    promise.catch(() => {})
    return Promise.reject(signal.reason)
  }
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason)
    signal.addEventListener('abort', onAbort, { once: true })
    const settle =
      <V>(finish: (value: V) => void) =>
      (value: V) => {
        signal.removeEventListener('abort', onAbort)
        finish(value)
      }
    promise.then(settle(resolve), settle(reject))
  })
}

/**
 * Creates an `AbortController` that also aborts when `parent` does. Call its `dispose` method to
 * remove the listener from the parent.
 */
export function childController(parent?: AbortSignal): AbortController & { dispose(): void } {
  const controller = new AbortController() as AbortController & { dispose(): void }
  // Many listeners on one signal are normal here, and each is removed when its work ends.
  for (const signal of [controller.signal, parent]) if (signal) setMaxListeners(0, signal)
  const onAbort = () => controller.abort(parent!.reason)
  if (parent?.aborted) onAbort()
  else parent?.addEventListener('abort', onAbort, { once: true })
  controller.dispose = () => parent?.removeEventListener('abort', onAbort)
  return controller
}
