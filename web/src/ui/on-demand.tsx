/** Loads components on demand. */
import { type ComponentType, lazy } from 'react'
import { MessageBox } from './message-box'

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

/** Loads a dialog on demand. If that fails, shows a message instead, which `onClose` must close. */
export function dialogOnDemand<Props>(
  load: () => Promise<{ default: ComponentType<Props> }>,
  onClose: () => void,
) {
  return onDemand(load, () => (
    <MessageBox title="Not available" isOpen onClose={onClose}>
      <p className="second">
        This couldn’t be loaded. Reload the page when the drive is reachable.
      </p>
    </MessageBox>
  ))
}
