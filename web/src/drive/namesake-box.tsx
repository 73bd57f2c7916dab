/** The dialog that asks where a restore should go, if a shared folder has taken the name. */
import type { Detours, Namesakes } from '../api/versions'
import type { Prompted } from '../state/prompt'
import { plural } from '../ui/format'
import { MessageBox } from '../ui/message-box'

const TITLE = 'Restore into a shared folder?'
const LISTED_MAX = 5

/** Offers to restore beside the shared folders, or into them. */
export function NamesakeBox({ detours, detourCount, answer }: Prompted<Detours, Namesakes>) {
  const isOne = detourCount === 1
  return (
    <MessageBox title={TITLE} isOpen onClose={() => answer()}>
      <div className="ask-first namesakes">
        <h2>{TITLE}</h2>
        {detours.slice(0, LISTED_MAX).map(({ path, to }) => (
          <p key={path}>
            <b>{path}</b> is not the folder that these files were in, and other people can read it.{' '}
            {to === '' ? (
              'You have no other place for them here.'
            ) : (
              <>
                They can go to <b>{to}</b> instead.
              </>
            )}
          </p>
        ))}
        {detourCount > LISTED_MAX && (
          <p>The same applies to {plural(detourCount - LISTED_MAX, 'other folder')}.</p>
        )}
        <div className="flex">
          {!(isOne && detours[0]!.to === '') && (
            <button type="button" className="btn main" onClick={() => answer('avoid')}>
              Restore separately
            </button>
          )}
          <button type="button" className="btn line danger" onClick={() => answer('use')}>
            Restore into the shared {isOne ? 'folder' : 'folders'}
          </button>
        </div>
      </div>
    </MessageBox>
  )
}
