/** Loads components on demand. */
import { type ComponentType, lazy } from 'react'

/**
 * Like React's `lazy`, but shows `Failed` instead of crashing the page if the code can't be loaded,
 * for example while the drive is unreachable.
 */
export function onDemand<Props>(
  load: () => Promise<{ default: ComponentType<Props> }>,
  Failed: ComponentType<Props>,
) {
  return lazy(() => load().catch(() => ({ default: Failed })))
}
