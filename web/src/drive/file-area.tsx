/**
 * The container around the file list. It accepts dropped files anywhere, and dragging from an empty
 * spot draws a rectangle that selects the entries it touches.
 */
import { type MouseEvent, type PointerEvent, type ReactNode, useRef, useState } from 'react'
import { useDrop } from 'react-aria/useDrop'
import { nameOf } from '../state/actions'
import { dropInto, isInternal, operationFor } from './drops'

interface Frame {
  readonly left: number
  readonly top: number
  readonly width: number
  readonly height: number
}

interface FileAreaProps {
  folder: string
  selected: ReadonlySet<string>
  onSelect(paths: ReadonlySet<string>): void
  /** Called on a right click outside any entry. */
  onMenu(event: MouseEvent): void
  children: ReactNode
}

interface Start {
  readonly x: number
  /**
   * Vertical position including the list's scroll offset, so that the point stays anchored while
   * the list scrolls.
   */
  readonly y: number
  readonly list: HTMLElement
  readonly kept: ReadonlySet<string>
  /**
   * For each entry path, whether the selection rectangle touched the entry when it was last
   * rendered.
   */
  readonly known: Map<string, boolean>
}

const EDGE_PX = 24

/** Wraps the file list with a drop zone for uploads and with rectangle selection. */
export function FileArea({ folder, selected, onSelect, onMenu, children }: FileAreaProps) {
  const area = useRef<HTMLDivElement>(null)
  const { dropProps, isDropTarget } = useDrop({
    ref: area,
    getDropOperation: (types) => (isInternal(types) ? 'cancel' : operationFor(types, folder)),
    onDrop: ({ items }) => void dropInto(folder, items),
  })
  const start = useRef<Start>(undefined)
  const [frame, setFrame] = useState<Frame>()

  const begin = (event: PointerEvent<HTMLElement>) => {
    const target = event.target as HTMLElement
    const list = event.currentTarget.querySelector<HTMLElement>('.list')
    if (event.pointerType !== 'mouse' || event.button !== 0 || list === null) return
    if (target.closest('[data-key], button, a, input')) return
    // Ignore clicks on the scroll bar.
    if (event.clientX > list.getBoundingClientRect().left + list.clientWidth) return
    // React Aria would leave the focus where it was, so a button might receive the next key
    // presses.
    const focused = document.activeElement
    if (focused instanceof HTMLElement && !list.contains(focused)) focused.blur()
    const isMore = event.shiftKey || event.ctrlKey || event.metaKey
    start.current = {
      x: event.clientX,
      y: event.clientY + list.scrollTop,
      list,
      kept: isMore ? selected : new Set(),
      known: new Map(),
    }
    if (!isMore) onSelect(new Set())
    event.currentTarget.setPointerCapture(event.pointerId)
  }

  const move = (event: PointerEvent<HTMLElement>) => {
    const from = start.current
    if (from === undefined) return
    const { list, known, kept } = from
    const edge = list.getBoundingClientRect()
    if (event.clientY > edge.bottom - EDGE_PX) list.scrollTop += EDGE_PX
    else if (event.clientY < edge.top + EDGE_PX) list.scrollTop -= EDGE_PX
    const top = from.y - list.scrollTop
    const next = {
      left: Math.min(from.x, event.clientX),
      top: Math.min(top, event.clientY),
      width: Math.abs(event.clientX - from.x),
      height: Math.abs(event.clientY - top),
    }
    // Only visible entries are in the DOM. The others keep their previous selection state.
    for (const element of list.querySelectorAll<HTMLElement>('[data-key]')) {
      known.set(element.dataset.key!, touches(element.getBoundingClientRect(), next))
    }
    setFrame(next)
    onSelect(new Set([...kept, ...[...known].filter(([, isIn]) => isIn).map(([path]) => path)]))
  }

  const end = () => {
    start.current = undefined
    setFrame(undefined)
  }

  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: the menus and the list have the same for the keyboard
    <div
      {...dropProps}
      ref={area}
      className="scroll"
      data-drop-target={isDropTarget || undefined}
      onContextMenu={(event) => event.defaultPrevented || onMenu(event)}
      onPointerDown={begin}
      onPointerMove={move}
      onPointerUp={end}
      onPointerCancel={end}
    >
      {children}
      {isDropTarget && <p className="drop-hint">Drop to upload to “{nameOf(folder)}”</p>}
      {frame && <div className="band" style={frame} />}
    </div>
  )
}

function touches(box: DOMRect, { left, top, width, height }: Frame): boolean {
  return box.left < left + width && box.right > left && box.top < top + height && box.bottom > top
}
