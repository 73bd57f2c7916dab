/** Displays toasts, one at a time. */
import { useEffect, useState } from 'react'
import { Store, useStore } from '../state/store'
import { dismissToast, type Toast, toast } from '../state/toasts'
import { Bar } from '../ui/blocks'

const SHOWN_MS = 10_000
const STEP_MS = 500

const hasRegionOnTop = new Store(false)

/**
 * Shows the current toast for ten seconds. The countdown pauses while the toast is hovered or
 * focused.
 *
 * @param props.isOnTop set in a modal dialog, whose region replaces the one of the page beneath it
 */
export function ToastRegion({ isOnTop = false }: { isOnTop?: boolean }) {
  const current = useStore(toast)
  const isCovered = useStore(hasRegionOnTop) && !isOnTop
  useEffect(() => {
    if (!isOnTop) return
    hasRegionOnTop.set(true)
    return () => hasRegionOnTop.set(false)
  }, [isOnTop])
  if (isCovered) return null
  return (
    <section className="float" aria-label="Messages">
      {current && <ToastBody key={current.id} toast={current} />}
    </section>
  )
}

function ToastBody({ toast: { text, undo } }: { toast: Toast }) {
  const [leftMs, setLeftMs] = useState(SHOWN_MS)
  const [isHeld, setHeld] = useState(false)
  useEffect(() => {
    if (isHeld) return
    const timer = setInterval(() => setLeftMs((left) => left - STEP_MS), STEP_MS)
    return () => clearInterval(timer)
  }, [isHeld])
  useEffect(() => {
    if (leftMs <= 0) dismissToast()
  }, [leftMs])
  const hold = () => setHeld(true)
  const release = () => setHeld(false)
  return (
    <div
      className="toast"
      role="alertdialog"
      aria-modal="false"
      aria-label={text}
      onPointerEnter={hold}
      onPointerLeave={release}
      onFocus={hold}
      onBlur={release}
    >
      <span className="cut" role="alert">
        {text}
      </span>
      <span aria-hidden="true">
        <Bar value={leftMs / SHOWN_MS} kind="time" label="" />
      </span>
      {undo && (
        <button type="button" className="btn tiny" onClick={undo}>
          Undo
        </button>
      )}
    </div>
  )
}
