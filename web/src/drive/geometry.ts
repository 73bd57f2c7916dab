/**
 * Calculates the layout of the file list and grid. All entries have the same size, and groups of
 * entries can have headings.
 */
import type { Key, LayoutDelegate, Rect, Size } from '@react-types/shared'
import type { Group } from './days'
import type { EntryCollection } from './entry-collection'

export interface Area {
  /** Distance from the top of the content to the top of the visible area. */
  readonly top: number
  readonly width: number
  readonly height: number
}

interface GeometryInit {
  collection: EntryCollection
  /** Width of the list, in pixels. */
  width: number
  /** Row height of the list view, in pixels. Undefined for the grid view. */
  rowHeight: number | undefined
  groups: readonly Group[]
  /** Returns the area that is currently visible. */
  visible(): Area
}

const TILE_WIDTH_MIN = 168
const PHONE_TILE_WIDTH_MIN = 108
const GAP = 6
const HEADING_HEIGHT = 36

interface Part {
  readonly group: Group
  readonly count: number
  /** Vertical position at which the group starts, including its heading if it has one. */
  readonly top: number
  /** Vertical position of the group's first row of entries. */
  readonly rowsTop: number
  readonly bottom: number
}

/**
 * Computes the position of each entry without measuring the DOM, for virtualization and React
 * Aria's keyboard navigation.
 */
export class Geometry implements LayoutDelegate {
  readonly #init: GeometryInit
  readonly #columns: number = 1
  readonly #itemWidth: number
  readonly #itemHeight: number
  readonly #gap: number
  readonly #parts: readonly Part[]

  constructor(init: GeometryInit) {
    this.#init = init
    const { width, rowHeight } = init
    const isGrid = rowHeight === undefined
    this.#gap = isGrid ? GAP : 0
    if (isGrid) {
      const smallest = width < 600 ? PHONE_TILE_WIDTH_MIN : TILE_WIDTH_MIN
      this.#columns = Math.max(1, Math.floor((width + GAP) / (smallest + GAP)))
    }
    this.#itemWidth = (width + this.#gap) / this.#columns - this.#gap
    this.#itemHeight = rowHeight ?? Math.round(this.#itemWidth * (width < 600 ? 1 : 0.74))
    this.#parts = this.#partsOf(init)
  }

  /** Total height of all rows and headings, in pixels. */
  get contentHeight(): number {
    return Math.max(0, (this.#parts.at(-1)?.bottom ?? 0) - this.#gap)
  }

  /** Returns the position and size of the entry at `index`. */
  rectAt(index: number): Rect {
    const { group, rowsTop } = this.#parts.findLast((part) => part.group.first <= index)!
    const place = index - group.first
    return {
      x: (place % this.#columns) * (this.#itemWidth + this.#gap),
      y: rowsTop + Math.floor(place / this.#columns) * (this.#itemHeight + this.#gap),
      width: this.#itemWidth,
      height: this.#itemHeight,
    }
  }

  /** Returns the index range `[first, end)` of the entries between two vertical positions. */
  between(top: number, bottom: number): [number, number] {
    const height = this.#itemHeight + this.#gap
    const parts = this.#partsBetween(top, bottom)
    const first = parts[0]
    const last = parts.at(-1)
    if (first === undefined || last === undefined) return [0, 0]
    const rowsBefore = Math.max(0, Math.floor((top - first.rowsTop) / height))
    const rowsUntil = Math.max(0, Math.ceil((bottom - last.rowsTop) / height))
    return [
      first.group.first + Math.min(first.count, rowsBefore * this.#columns),
      last.group.first + Math.min(last.count, rowsUntil * this.#columns),
    ]
  }

  /** Returns the titled groups that overlap a vertical range, with the position of each heading. */
  headingsBetween(top: number, bottom: number): { group: Group; top: number }[] {
    return this.#partsBetween(top, bottom).filter(({ group }) => group.title !== undefined)
  }

  #partsBetween(top: number, bottom: number): Part[] {
    return this.#parts.filter((part) => part.bottom > top && part.top < bottom)
  }

  #partsOf({ collection, groups }: GeometryInit): Part[] {
    let top = 0
    return groups.map((group, index) => {
      const count = (groups[index + 1]?.first ?? collection.size) - group.first
      const rowsTop = top + (group.title === undefined ? 0 : HEADING_HEIGHT)
      const rows = Math.ceil(count / this.#columns)
      const part = {
        group,
        count,
        top,
        rowsTop,
        bottom: rowsTop + rows * (this.#itemHeight + this.#gap),
      }
      top = part.bottom
      return part
    })
  }

  /** Returns the position and size of the entry with this path, or null if there is none. */
  getItemRect(key: Key): Rect | null {
    const index = this.#init.collection.indexOf(key)
    return index === undefined ? null : this.rectAt(index)
  }

  /** Returns the part of the content that is currently scrolled into view. */
  getVisibleRect(): Rect {
    const { top, width, height } = this.#init.visible()
    return { x: 0, y: top, width, height }
  }

  /** Returns the size of the whole scrollable content. */
  getContentSize(): Size {
    return { width: this.#init.width, height: this.contentHeight }
  }
}
