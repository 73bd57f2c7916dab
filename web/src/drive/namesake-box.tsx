/** The dialog that asks where a restore should go, if a shared folder has taken the name. */
import type { Detours, Namesakes } from '../api/versions'
import type { Prompted } from '../state/prompt'
import { plural } from '../ui/format'
import { MessageBox } from '../ui/message-box'

const LISTED_MAX = 5

/** Offers to restore beside the shared folders, or into them. */
export function NamesakeBox({ detours, detourCount, answer }: Prompted<Detours, Namesakes>) {
  const isOne = detourCount === 1
  const hasFiles = detours.some(({ isFile }) => isFile)
  const title = hasFiles ? 'Restore under a shared name?' : 'Restore into a shared folder?'
  const shared = hasFiles ? 'under the shared name' : 'into the shared folder'
  return (
    <MessageBox title={title} isOpen onClose={() => answer()}>
      <div className="ask-first namesakes">
        <h2>{title}</h2>
        {detours.slice(0, LISTED_MAX).map(({ path, to, isFile }) => (
          <p key={path}>
            <b>{path}</b> is not the{' '}
            {isFile ? 'file that had this name then' : 'folder that these files were in'}, and other
            people can read it.{' '}
            {to === '' ? (
              `You have no other place for ${isFile ? 'it' : 'them'} here.`
            ) : (
              <>
                {isFile ? 'The earlier one' : 'They'} can go to <b>{to}</b> instead.
              </>
            )}
          </p>
        ))}
        {detourCount > LISTED_MAX && (
          <p>The same applies to {plural(detourCount - LISTED_MAX, 'other item')}.</p>
        )}
        <div className="flex">
          {!(isOne && detours[0]!.to === '') && (
            <button type="button" className="btn main" onClick={() => answer('avoid')}>
              Restore separately
            </button>
          )}
          <button type="button" className="btn line danger" onClick={() => answer('use')}>
            Restore {isOne ? shared : `${shared}s`}
          </button>
        </div>
      </div>
    </MessageBox>
  )
}
