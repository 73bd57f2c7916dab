import { type ReactNode, useRef } from 'react'
import { uploadFiles } from '../state/choose-files'

interface ChooseFilesProps {
  /** The folder to upload the files to. */
  folder: string
  className: string
  testId?: string
  children: ReactNode
}

/** Renders a button that opens the browser's file picker and uploads the selected files. */
export function ChooseFiles({ folder, className, testId, children }: ChooseFilesProps) {
  const input = useRef<HTMLInputElement>(null)
  // Avoid React's `onChange`, which loses the selection if the button unmounts while the picker is
  // open.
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
