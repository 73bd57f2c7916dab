/**
 * Makes the browser's Back button close overlays. Each open overlay has a browser history entry
 * with the same URL as the page beneath it. The entry's state records the number of open overlays.
 */
import { useEffect, useEffectEvent } from 'react'

/** Callbacks that close the open overlays, with the topmost last. */
let overlays: (() => void)[] = []
/** True between a call to `history.go` and the resulting `popstate` event. */
let isGoingBack = false

const depth = (): number => history.state?.overlays ?? 0

/**
 * Syncs the browser history with the open overlays. This also skips entries left behind by overlays
 * that a link or a reload closed.
 */
function updateHistory(): void {
  if (isGoingBack) return
  for (let next = depth() + 1; next <= overlays.length; next++)
    history.pushState({ overlays: next }, '')
  if (depth() <= overlays.length) return
  isGoingBack = true
  history.go(overlays.length - depth())
}

addEventListener('popstate', () => {
  if (!isGoingBack) for (const close of overlays.splice(depth()).reverse()) close()
  isGoingBack = false
  updateHistory()
})
updateHistory()

/** Makes the browser's Back button call `onClose` instead of navigating while `isOpen` is true. */
export function useBackCloses(isOpen: boolean, onClose: () => void): void {
  const close = useEffectEvent(onClose)
  useEffect(() => {
    if (!isOpen) return
    const own = () => close()
    overlays.push(own)
    // Defer until all effects have run, so that an overlay can reuse the history entry of the one
    // it replaces.
    queueMicrotask(updateHistory)
    return () => {
      overlays = overlays.filter((other) => other !== own)
      queueMicrotask(updateHistory)
    }
  }, [isOpen])
}
