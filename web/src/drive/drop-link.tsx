/** A folder link that is also a drop target. */
import { type AnchorHTMLAttributes, useRef } from 'react'
import { useDrop } from 'react-aria/useDrop'
import { dropInto, operationFor } from './drops'

interface DropLinkProps extends AnchorHTMLAttributes<HTMLAnchorElement> {
  folder: string
}

/** Renders a link that moves or uploads anything dropped on it into `folder`. */
export function DropLink({ folder, ...props }: DropLinkProps) {
  const ref = useRef<HTMLAnchorElement>(null)
  const { dropProps, isDropTarget } = useDrop({
    ref,
    getDropOperation: (types) => operationFor(types, folder),
    onDrop: ({ items }) => void dropInto(folder, items),
  })
  return <a {...props} {...dropProps} ref={ref} data-drop-target={isDropTarget || undefined} />
}
