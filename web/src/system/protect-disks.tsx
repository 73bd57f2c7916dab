/** Setup of disk redundancy for a single machine. */
import { useState } from 'react'
import { protectDisks } from '../api/safeguards'
import { Failure, type FieldText, Submit, useAttempt } from './attempt'

/** Renders the form for adding disks, so that the machine can survive the loss of any one disk. */
export function ProtectDisks() {
  const { isBusy, error, submit, forget } = useAttempt()
  const [layout, setLayout] = useState<string>()
  const protect = async (text: FieldText) => {
    const paths = text('folders')
      .split('\n')
      .map((line) => line.trim())
    setLayout((await protectDisks(paths.filter(Boolean))).layout)
  }
  if (layout !== undefined) {
    return (
      <div className="form" role="status">
        <h2>The disks are set up.</h2>
        <p>{layout}.</p>
        <p className="muted">The overview will show when your existing files are protected too.</p>
      </div>
    )
  }
  return (
    <form className="form setup" onSubmit={submit(protect)} onChange={forget}>
      <h2>Protect the disks</h2>
      <p className="muted">
        Mount each disk on the machine that runs the drive, and create an empty folder on it. Disks
        that you have already added are included.
      </p>
      <label>
        Folders (one per line)
        <textarea
          name="folders"
          rows={3}
          placeholder={'/mnt/a/dps\n/mnt/b/dps'}
          autoCapitalize="none"
          spellCheck={false}
        />
      </label>
      <Failure error={error} />
      <div className="flex">
        <Submit isBusy={isBusy}>Protect</Submit>
        <span className="caption">
          Files use twice their size with two disks, or 1.5 times with three or more disks of
          similar size.
        </span>
      </div>
    </form>
  )
}
