import { type ReactNode, useRef } from 'react'
import { uploadFiles } from '../state/choose-files'

interface ChooseFilesProps {
  /** The folder that gets the files. */
  folder: string
  className: string
  testId?: string
  children: ReactNode
}

/** A button that opens the browser's dialog for files, and uploads the chosen ones. */
export function ChooseFiles({ folder, className, testId, children }: ChooseFilesProps) {
  const input = useRef<HTMLInputElement>(null)
  // Not React's `onChange`, which loses the choice if the button disappears while the dialog is open.
  const attach = (picker: HTMLInputElement | null) => {
    if (picker === null) return
    input.current = picker
    picker.onchange = () => {
      uploadFiles(picker.files ?? [], folder)
      picker.value = ''
    }
  }
  return (
    <>
      <button type="button" className={className} onClick={() => input.current?.click()}>
        {children}
      </button>
      <input ref={attach} type="file" multiple hidden data-testid={testId} />
    </>
  )
}
