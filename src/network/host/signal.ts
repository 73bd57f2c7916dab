/**
 * An abort signal that fires after a timeout or when any of its parent signals aborts. Unlike
 * `AbortSignal.any` in Node.js 20, it does not leak listeners on a long-lived parent, because
 * `done` removes them.
 */
export interface BoundedSignal {
  signal: AbortSignal
  /**
   * Clears the timer and removes the listeners from the parent signals. Call this when the work has
   * finished.
   */
  done(): void
}

/**
 * Creates a signal that aborts with a `TimeoutError` after `ms` milliseconds, or earlier if any
 * parent aborts. The caller must call `done` afterwards.
 */
export function boundedSignal(
  ms: number,
  ...parents: readonly (AbortSignal | undefined)[]
): BoundedSignal {
  const controller = new AbortController()
  const unhook: (() => void)[] = []
  for (const parent of parents) {
    if (parent === undefined) continue
    const onAbort = () => controller.abort(parent.reason)
    if (parent.aborted) onAbort()
    parent.addEventListener('abort', onAbort, { once: true })
    unhook.push(() => parent.removeEventListener('abort', onAbort))
  }
  // libp2p and `toDpsError` recognise a timeout by this name.
  const late = () =>
    controller.abort(new DOMException(`no response within ${ms} ms`, 'TimeoutError'))
  const timer = setTimeout(late, ms)
  const done = () => {
    clearTimeout(timer)
    for (const off of unhook) off()
  }
  return { signal: controller.signal, done }
}
