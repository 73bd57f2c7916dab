/** One entry in the list or grid: can be selected, opened and dragged. Files can be dropped on folders. */
import type { Node, Rect } from '@react-types/shared'
import { type MouseEvent, useRef } from 'react'
import { mergeProps } from 'react-aria/mergeProps'
import { useButton } from 'react-aria/useButton'
import { useDrag } from 'react-aria/useDrag'
import { useDrop } from 'react-aria/useDrop'
import { useGridListItem } from 'react-aria/useGridList'
import type { ListState } from 'react-stately/useListState'
import type { Entry } from '../api/drive'
import { clipboard } from '../state/clipboard'
import { useStore } from '../state/store'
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

export function ListItem({ node, state, rect, isGrid, isRenamed, onMenu }: ListItemProps) {
  const entry = node.value!
  const { path, name, kind } = entry
  const ref = useRef<HTMLDivElement>(null)
  const grip = useRef<HTMLButtonElement>(null)
  // With `isVirtualized`, React Aria would look through all entries to find the number of this one.
  const item = { node, shouldSelectOnPressUp: true }
  const { rowProps, gridCellProps, isSelected } = useGridListItem(item, state, ref)
  const { dragProps, dragButtonProps, isDragging } = useDrag({
    hasDragButton: true,
    isDisabled: isRenamed,
    getItems: () => dragItems(isSelected ? [...state.selectionManager.selectedKeys] : [path]),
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
  // Otherwise the arrow keys would leave the field.
  if (isRenamed) delete props.onKeyDownCapture
  const { paths, isCut } = useStore(clipboard)
  const { x, y, width, height } = rect
  return (
    <div
      {...props}
      ref={ref}
      className={isGrid ? 'tile' : 'row'}
      style={{ transform: `translate(${x}px, ${y}px)`, width, height }}
      data-selected={isSelected || undefined}
      data-cut={(isCut && paths.has(path)) || undefined}
      data-dragging={isDragging || undefined}
      data-drop-target={isDropTarget || undefined}
    >
      <div {...gridCellProps} className="cell">
        {isGrid ? <Tile entry={entry} /> : <Row entry={entry} />}
        {/* For the keyboard: → reaches it, Enter picks the entry up. A mouse drags the whole row. */}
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
