/** The viewer's content area, which handles touch and mouse gestures. */
import { type CSSProperties, type PointerEvent, type ReactNode, useRef, useState } from 'react'

/** A position in pixels, relative to the centre of the stage. */
interface Point {
  readonly x: number
  readonly y: number
}

interface View extends Point {
  readonly scale: number
}

const WHOLE: View = { x: 0, y: 0, scale: 1 }
const SCALE_MAX = 8
const DOUBLE_TAP_SCALE = 3
const SWIPE_PX = 60
/**
 * Height of a media player's control bar. Touches there operate the player instead of starting a
 * swipe.
 */
const CONTROLS_PX = 64

const clamp = (value: number, min: number, max: number) => Math.min(max, Math.max(min, value))
const pictureIn = (stage: Element) => stage.querySelector<HTMLElement>(':scope > img')

function pointOf(event: { currentTarget: Element; clientX: number; clientY: number }): Point {
  const { left, top, width, height } = event.currentTarget.getBoundingClientRect()
  return { x: event.clientX - left - width / 2, y: event.clientY - top - height / 2 }
}

/** Returns the midpoint of one or two touch points and the distance between them. */
function gripOf(fingers: Map<number, Point>) {
  const [a = WHOLE, b = a] = fingers.values()
  return { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2, span: Math.hypot(a.x - b.x, a.y - b.y) || 1 }
}

/**
 * Returns the view after zooming by `factor` and panning the image point at `from` to `to`, clamped
 * to the image's edges.
 */
function moved(
  stage: Element,
  view: View,
  { from, to, factor }: { from: Point; to: Point; factor: number },
): View {
  const picture = pictureIn(stage)
  if (picture === null) return WHOLE
  const scale = clamp(view.scale * factor, 1, SCALE_MAX)
  const along = (axis: 'x' | 'y', side: 'clientWidth' | 'clientHeight') => {
    const room = Math.max(0, (picture[side] * scale - stage[side]) / 2)
    return clamp(to[axis] - ((from[axis] - view[axis]) * scale) / view.scale, -room, room)
  }
  return { x: along('x', 'clientWidth'), y: along('y', 'clientHeight'), scale }
}

interface StageProps {
  /** Called after a horizontal swipe, with 1 for the next file or -1 for the previous one. */
  onSwipe(step: 1 | -1): void
  children: ReactNode
}

/**
 * Wraps a preview with gestures: swipe to switch files, and pinch or double-tap to zoom an image.
 */
export function Stage({ onSwipe, children }: StageProps) {
  const [view, setView] = useState(WHOLE)
  const fingers = useRef(new Map<number, Point>()).current
  /**
   * Starting point of the current swipe. Defined only while one finger drags a file that isn't
   * zoomed.
   */
  const swipeStart = useRef<Point>(undefined)

  const begin = (event: PointerEvent) => {
    const { target, pointerType, clientY } = event
    if (pointerType === 'mouse') {
      if (view.scale === 1 || event.button !== 0) return
      event.preventDefault()
      event.currentTarget.setPointerCapture(event.pointerId)
    }
    const isPlayer = target instanceof HTMLMediaElement
    if (isPlayer && clientY > target.getBoundingClientRect().bottom - CONTROLS_PX) return
    if (event.isPrimary) fingers.clear()
    fingers.set(event.pointerId, pointOf(event))
    swipeStart.current = fingers.size === 1 && view.scale === 1 ? pointOf(event) : undefined
    if (view.scale === 1) setView(WHOLE)
  }
  const move = (event: PointerEvent) => {
    if (!fingers.has(event.pointerId)) return
    const stage = event.currentTarget
    const from = gripOf(fingers)
    const to = gripOf(fingers.set(event.pointerId, pointOf(event)))
    if (swipeStart.current) setView({ ...WHOLE, x: to.x - swipeStart.current.x })
    else setView((last) => moved(stage, last, { from, to, factor: to.span / from.span }))
  }
  const end = (event: PointerEvent) => {
    const start = swipeStart.current
    if (!fingers.delete(event.pointerId) || start === undefined) return
    swipeStart.current = undefined
    setView(WHOLE)
    const { x, y } = pointOf(event)
    const isSwipe = Math.abs(x - start.x) > Math.max(SWIPE_PX, Math.abs(y - start.y))
    if (isSwipe && event.type === 'pointerup') onSwipe(x < start.x ? 1 : -1)
  }
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: the viewer has buttons and keys for the steps
    <div
      className="shown"
      style={
        { '--view': `translate(${view.x}px, ${view.y}px) scale(${view.scale})` } as CSSProperties
      }
      onPointerDown={begin}
      onPointerMove={move}
      onPointerUp={end}
      onPointerCancel={end}
      onDoubleClick={(event) => {
        const zoom = { from: pointOf(event), to: pointOf(event), factor: DOUBLE_TAP_SCALE }
        setView(view.scale > 1 ? WHOLE : moved(event.currentTarget, view, zoom))
      }}
    >
      {children}
    </div>
  )
}
