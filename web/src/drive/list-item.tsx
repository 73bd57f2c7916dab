/** The interactive wrapper around each entry in the list or grid. */
import type { Node, Rect } from '@react-types/shared'
import { type MouseEvent, useRef } from 'react'
import { mergeProps } from 'react-aria/mergeProps'
import { useButton } from 'react-aria/useButton'
import { useDrag } from 'react-aria/useDrag'
import { useDrop } from 'react-aria/useDrop'
import { useGridListItem } from 'react-aria/useGridList'
import type { ListState } from 'react-stately/useListState'
import { type Entry, parentOf } from '../api/drive'
import { clipboard } from '../state/clipboard'
import { filesOf } from '../state/items'
import { otherCopiesOf } from '../state/photo-copies'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { Icon } from '../ui/icons'
import { dragItems, dropInto, operationFor } from './drops'
import { Row } from './row'
import { Tile } from './tile'

interface ListItemProps {
  node: Node<Entry>
  state: ListState<Entry>
  rect: Rect
  isGrid: boolean
  isRenamed: boolean
  onMenu(event: MouseEvent, path: string): void
}

/**
 * Renders an entry as a row or tile that can be selected, opened and dragged. Folders also accept
 * drops.
 */
export function ListItem({ node, state, rect, isGrid, isRenamed, onMenu }: ListItemProps) {
  const entry = node.value!
  const { path, name, kind } = entry
  const ref = useRef<HTMLDivElement>(null)
  const grip = useRef<HTMLButtonElement>(null)
  // Omit `isVirtualized`, because React Aria would scan all entries to find this one's index.
  const item = { node, shouldSelectOnPressUp: true }
  const { rowProps, gridCellProps, isSelected } = useGridListItem(item, state, ref)
  const { dragProps, dragButtonProps, isDragging } = useDrag({
    hasDragButton: true,
    isDisabled: isRenamed,
    getItems: () => {
      const keys = isSelected ? [...state.selectionManager.selectedKeys] : [path]
      const dragged = keys.flatMap((key) => state.collection.getItem(key)?.value ?? [])
      const copies = otherCopiesOf(dragged)
      const what = dragged.length === 1 ? `the copy in ${parentOf(path)}` : 'one copy of each photo'
      if (copies) showToast(`Dragging ${what}, without ${copies}`)
      return dragItems(filesOf(dragged))
    },
  })
  const { buttonProps } = useButton(dragButtonProps, grip)
  const { dropProps, isDropTarget } = useDrop({
    ref,
    isDisabled: kind !== 'directory',
    getDropOperation: (types) => operationFor(types, path),
    onDrop: ({ items }) => void dropInto(path, items),
  })
  const props = mergeProps(rowProps, dragProps, dropProps, {
    'aria-rowindex': node.index + 1,
    onContextMenu: (event: MouseEvent) => onMenu(event, path),
  })
  // While renaming, keep the arrow keys from moving the focus out of the text field.
  if (isRenamed) delete props.onKeyDownCapture
  const { items, isCut } = useStore(clipboard)
  const { x, y, width, height } = rect
  return (
    <div
      {...props}
      ref={ref}
      className={isGrid ? 'tile' : 'row'}
      style={{ transform: `translate(${x}px, ${y}px)`, width, height }}
      data-selected={isSelected || undefined}
      data-cut={(isCut && items.has(path)) || undefined}
      data-dragging={isDragging || undefined}
      data-drop-target={isDropTarget || undefined}
    >
      <div {...gridCellProps} className="cell">
        {isGrid ? <Tile entry={entry} /> : <Row entry={entry} />}
        {/* Keyboard drag handle: → focuses it and Enter starts the drag. A mouse drags the row. */}
        <button
          {...buttonProps}
          ref={grip}
          type="button"
          className="grip"
          aria-label={`Drag ${name}`}
        >
          <Icon name="move" small />
        </button>
      </div>
    </div>
  )
}
