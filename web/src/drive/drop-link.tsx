/** A link to a folder, on which files can be dropped. */
import { type AnchorHTMLAttributes, useRef } from 'react'
import { useDrop } from 'react-aria/useDrop'
import { dropInto, operationFor } from './drops'

interface DropLinkProps extends AnchorHTMLAttributes<HTMLAnchorElement> {
  folder: string
}

export function DropLink({ folder, ...props }: DropLinkProps) {
  const ref = useRef<HTMLAnchorElement>(null)
  const { dropProps, isDropTarget } = useDrop({
    ref,
    getDropOperation: (types) => operationFor(types, folder),
    onDrop: ({ items }) => void dropInto(folder, items),
  })
  return <a {...props} {...dropProps} ref={ref} data-drop-target={isDropTarget || undefined} />
}
