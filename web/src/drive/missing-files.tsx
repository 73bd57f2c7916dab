/** The part of the transfer panel that explains an incomplete upload. */
import { useRef, useState } from 'react'
import { resumeTransfer, supplyFiles, type Transfer } from '../state/transfers'
import { listChosen } from '../state/uploads/listing'

/**
 * Lists the files that failed to upload, grouped by reason, with a button to continue the upload.
 */
export function MissingFiles({ transfer }: { transfer: Transfer }) {
  const { id, name, isFolder, files, missing, needsFiles } = transfer
  const input = useRef<HTMLInputElement>(null)
  const [isWrongChoice, setWrongChoice] = useState(false)
  const supply = (picker: HTMLInputElement) => {
    setWrongChoice(!supplyFiles(id, listChosen(picker.files ?? [])))
    picker.value = ''
  }
  const what = isFolder ? `the folder “${name}”` : files === 1 ? 'the file' : 'the files'
  return (
    <div className="reason">
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <ul className="missing" aria-label={`Missing from ${name}`} tabIndex={0}>
        {missing.map(({ reason, paths }) => (
          <li key={reason}>
            <p className="bad">{reason}</p>
            {(isFolder || files > 1) && <p className="paths">{paths.join('\n')}</p>}
          </li>
        ))}
      </ul>
      <p className="next">
        <span className="grow" role="status">
          {isWrongChoice && 'Your selection contains none of the missing files. '}
          {needsFiles && `To continue, choose ${what} again. `}
          Only the missing files will be uploaded.
        </span>
        <button
          type="button"
          className="btn tiny line"
          aria-label={`Continue ${name}`}
          onClick={() => (needsFiles ? input.current?.click() : void resumeTransfer(id))}
        >
          Continue
        </button>
      </p>
      {needsFiles && (
        <input
          ref={input}
          type="file"
          multiple
          hidden
          {...(isFolder && { webkitdirectory: '' })}
          onChange={({ currentTarget }) => supply(currentTarget)}
        />
      )}
    </div>
  )
}
