/**
 * A virtualized list or grid of a folder's entries. Only entries in or near the viewport are
 * rendered.
 */
import type { Key } from '@react-types/shared'
import {
  type MouseEvent,
  type RefObject,
  useEffect,
  useLayoutEffect,
  useMemo,
  useRef,
  useState,
} from 'react'
import { ListKeyboardDelegate } from 'react-aria/ListKeyboardDelegate'
import { useFocusVisible } from 'react-aria/useFocusVisible'
import { useGridList } from 'react-aria/useGridList'
import { useListState } from 'react-stately/useListState'
import type { Entry } from '../api/drive'
import { useMedia } from '../ui/use-media'
import { groupsByDay } from './days'
import { EntryCollection } from './entry-collection'
import { type Area, Geometry } from './geometry'
import { ListItem } from './list-item'

export interface FileListProps {
  label: string
  isGrid: boolean
  /** Whether the entries are grouped by day, with a heading for each day. */
  isByDay: boolean
  entries: readonly Entry[]
  selected: ReadonlySet<string>
  /** Path of the entry that is being renamed. */
  renamed: string | undefined
  /** Whether the list takes the keyboard focus when it mounts. */
  hasFocus: boolean
  onSelect(paths: ReadonlySet<string>): void
  onOpen(path: string): void
  onMenu(event: MouseEvent, path: string): void
  /** Loads more entries when the last ones come into view. Undefined if there are no more. */
  onNearEnd?: (() => void) | undefined
}

const FINGERS = '(pointer: coarse), (max-width: 700px)'
/**
 * Distance from the viewport, in pixels, within which entries are still rendered, so that scrolling
 * shows no gaps.
 */
const MARGIN_PX = 400
/**
 * Granularity of the tracked scroll position, in pixels. Rounding keeps small scrolls from causing
 * a render.
 */
const STEP_PX = 100
const names = new Intl.Collator('en', { usage: 'search', sensitivity: 'base' })

function areaOf(list: HTMLElement | null): Area {
  const { scrollTop = 0, clientWidth = 0, clientHeight = 0 } = list ?? {}
  return { top: scrollTop, width: clientWidth, height: clientHeight }
}

/**
 * Tracks the viewport of a scrolling list. The scroll position is updated in steps of `STEP_PX`.
 */
function useArea(list: RefObject<HTMLElement | null>): Area {
  const [area, setArea] = useState<Area>({ top: 0, width: 0, height: 0 })
  useLayoutEffect(() => {
    const element = list.current!
    const measure = () => {
      const { top, width, height } = areaOf(element)
      const next = { top: Math.floor(top / STEP_PX) * STEP_PX, width, height }
      setArea((last) =>
        last.top === next.top && last.width === width && last.height === height ? last : next,
      )
    }
    measure()
    const observer = new ResizeObserver(measure)
    observer.observe(element)
    element.addEventListener('scroll', measure, { passive: true })
    return () => {
      observer.disconnect()
      element.removeEventListener('scroll', measure)
    }
  }, [list])
  return area
}

/**
 * Renders entries as a virtualized list or grid, with multiple selection and keyboard navigation.
 */
export function FileList(props: FileListProps) {
  const { label, isGrid, isByDay, entries, selected, renamed, hasFocus } = props
  const { onSelect, onOpen, onMenu, onNearEnd } = props
  const ref = useRef<HTMLDivElement>(null)
  const area = useArea(ref)
  const { width } = area
  const rowHeight = useMedia(FINGERS) ? 60 : 42
  const collection = useMemo(() => new EntryCollection(entries), [entries])
  const hasMore = onNearEnd !== undefined
  const geometry = useMemo(() => {
    const visible = () => areaOf(ref.current)
    const groups = isByDay ? groupsByDay(entries, hasMore) : [{ first: 0 }]
    const shape = { width, rowHeight: isGrid ? undefined : rowHeight }
    return new Geometry({ collection, groups, ...shape, visible })
  }, [collection, entries, width, rowHeight, isGrid, isByDay, hasMore])
  const keyboardDelegate = useMemo(
    () =>
      new ListKeyboardDelegate({
        collection,
        ref,
        collator: names,
        layout: isGrid ? 'grid' : 'stack',
        direction: 'ltr',
        layoutDelegate: geometry,
      }),
    [collection, geometry, isGrid],
  )
  const state = useListState<Entry>({
    collection,
    selectionMode: 'multiple',
    selectionBehavior: 'replace',
    selectedKeys: selected,
    // Pass on React Aria's own set, because it records the anchor that Shift-selection needs.
    onSelectionChange: (keys) =>
      onSelect((keys === 'all' ? new Set(collection.getKeys()) : keys) as Set<string>),
  })
  const { selectionManager } = state
  // biome-ignore lint/correctness/useExhaustiveDependencies: the manager is a new one each time
  useEffect(() => {
    const [only] = selected
    if (selected.size === 1 && !('anchorKey' in selected)) selectionManager.replaceSelection(only!)
  }, [selected])
  const { gridProps } = useGridList(
    {
      'aria-label': label,
      isVirtualized: true,
      keyboardDelegate,
      layoutDelegate: geometry,
      onAction: (key) => onOpen(String(key)),
    },
    state,
    ref,
  )
  const { onKeyDown } = gridProps
  gridProps.onKeyDown = (event) => {
    const before = selectionManager.focusedKey
    onKeyDown?.(event)
    // Type-ahead should select the matching entry, not just focus it.
    const found = selectionManager.focusedKey
    const isTyped = event.key.length === 1 && !event.ctrlKey && !event.metaKey
    if (!isTyped || found === null) return
    if (found !== before || !selectionManager.isSelected(found)) {
      selectionManager.replaceSelection(found)
    }
  }
  // While renaming, stop the list from treating a typed space as a selection key.
  if (renamed !== undefined) delete gridProps.onKeyDownCapture
  const { isFocusVisible } = useFocusVisible()
  // biome-ignore lint/correctness/useExhaustiveDependencies: only when the list appears
  useLayoutEffect(() => {
    if (hasFocus && isFocusVisible && document.activeElement === document.body) ref.current?.focus()
  }, [])

  const near = [area.top - MARGIN_PX, area.top + area.height + MARGIN_PX] as const
  const [first, end] = geometry.between(...near)
  const isNearEnd = geometry.contentHeight < near[1] + area.height
  useEffect(() => {
    if (isNearEnd && width > 0) onNearEnd?.()
  }, [isNearEnd, width, onNearEnd])
  const shown = new Set<number>()
  for (let index = first; index < end; index++) shown.add(index)
  // Always render the focused entry, even if it has scrolled out of view.
  const indexOf = (key: Key | null | undefined) => collection.indexOf(key ?? '')
  for (const index of [indexOf(selectionManager.focusedKey), indexOf(renamed)]) {
    if (index !== undefined) shown.add(index)
  }
  return (
    <div {...gridProps} ref={ref} className="list">
      <div role="presentation" className="rows" style={{ height: geometry.contentHeight }}>
        {geometry.headingsBetween(...near).map(({ group: { title, detail }, top }) => (
          <p key={title} className="day" style={{ top }}>
            <b>{title}</b> {detail}
          </p>
        ))}
        {[...shown]
          .sort((a, b) => a - b)
          .map((index) => collection.at(index)!)
          .map((node) => (
            <ListItem
              key={node.key}
              node={node}
              state={state}
              rect={geometry.rectAt(node.index)}
              isGrid={isGrid}
              isRenamed={node.key === renamed}
              onMenu={onMenu}
            />
          ))}
      </div>
    </div>
  )
}

/** Moves the keyboard focus back to an entry after it has been renamed. */
export function focusEntry(path: string): void {
  requestAnimationFrame(() => {
    document.querySelector<HTMLElement>(`.list [data-key="${CSS.escape(path)}"]`)?.focus()
  })
}
