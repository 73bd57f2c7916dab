/**
 * Lets Back close what covers the page. Each open overlay has an entry in the browser's history, with the address of
 * the page below it. The state of the entry is the number of overlays.
 */
import { useEffect, useEffectEvent } from 'react'

/** The functions that close the overlays, the top one last. */
let overlays: (() => void)[] = []
/** True from `history.go` until the browser has done it. */
let isGoingBack = false

const depth = (): number => history.state?.overlays ?? 0

/** Also skips the entries of overlays that a link or a reload has closed. */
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

export function useBackCloses(isOpen: boolean, onClose: () => void): void {
  const close = useEffectEvent(onClose)
  useEffect(() => {
    if (!isOpen) return
    const own = () => close()
    overlays.push(own)
    // After all effects, so that an overlay takes over the entry of one that it replaces.
    queueMicrotask(updateHistory)
    return () => {
      overlays = overlays.filter((other) => other !== own)
      queueMicrotask(updateHistory)
    }
  }, [isOpen])
}
