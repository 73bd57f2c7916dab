/** Setup of disk redundancy for a single machine. */
import { useState } from 'react'
import { previewProtection, protectDisks } from '../api/safeguards'
import { formatBytes } from '../ui/format'
import { Icon } from '../ui/icons'
import { Failure, type FieldText, Submit, useAttempt } from './attempt'

type Plan = Awaited<ReturnType<typeof previewProtection>> & { paths: string[] }

/**
 * Renders the form for adding disks, so that the machine can survive the loss of any one disk. It
 * shows the capacity before and after, and then asks for confirmation.
 */
export function ProtectDisks() {
  const { isBusy, error, submit, forget } = useAttempt()
  const [layout, setLayout] = useState<string>()
  const [plan, setPlan] = useState<Plan>()
  const preview = async (text: FieldText) => {
    const paths = text('folders')
      .split('\n')
      .map((line) => line.trim())
      .filter(Boolean)
    setPlan({ ...(await previewProtection(paths)), paths })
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
  const protect = async ({ paths }: Plan) => setLayout((await protectDisks(paths)).layout)
  const edit = () => {
    setPlan(undefined)
    forget()
  }
  return (
    <form
      className="form setup"
      onSubmit={submit(plan ? () => protect(plan) : preview)}
      onChange={edit}
    >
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
          readOnly={isBusy}
          placeholder={'/mnt/a/dps\n/mnt/b/dps'}
          autoCapitalize="none"
          spellCheck={false}
        />
      </label>
      {plan && <Effect plan={plan} />}
      <Failure error={error} />
      <div className="flex">
        <Submit isBusy={isBusy}>{plan ? 'Protect' : 'Continue'}</Submit>
        <span className="caption">
          {plan
            ? 'Nothing has been changed yet.'
            : 'You will see the new capacity before anything changes.'}
        </span>
      </div>
    </form>
  )
}

function Effect({ plan: { layout, change } }: { plan: Plan }) {
  const { beforeBytes, afterBytes, filesBytes } = change!
  // Two copies halve the capacity, which is what people expect.
  const isDrastic = afterBytes < beforeBytes / 3
  return (
    <div className={isDrastic ? 'note warn' : 'note'} role="status">
      <Icon name={isDrastic ? 'alert' : 'info'} small />
      <p className="grow">
        <b>
          The capacity for files changes from {formatBytes(beforeBytes)} to about{' '}
          {formatBytes(afterBytes)}.
        </b>{' '}
        Your files use {formatBytes(filesBytes)}. {layout}.
      </p>
    </div>
  )
}
