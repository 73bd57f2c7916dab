/** The dialog that asks what to do when a move or copy meets names that already exist. */
import { nameOf } from '../state/actions'
import type { Prompted } from '../state/prompt'
import type { Movable, NameChoice, NameQuestion } from '../state/relocate'
import { type SharedWith, sharing } from '../state/sharing'
import { useStore } from '../state/store'
import { formatBytes, formatTimeInSentence, plural } from '../ui/format'
import { MessageBox } from '../ui/message-box'
import { Name } from './name'
import { KindGlyph } from './row'
import '../styles/relocate.css'

const SHOWN_MAX = 4

function describe({ kind, sizeBytes, changedAt }: Movable): string {
  const what = { file: formatBytes(sizeBytes), directory: 'folder', symlink: 'link' }[kind]
  return `${what}, changed ${formatTimeInSentence(changedAt)}`
}

/** Explains what replacing does, or why it isn't offered. */
function aboutReplacing(
  { clashes, keepsVersions }: NameQuestion,
  shared: ReadonlyMap<string, SharedWith>,
): string {
  const replaceable = clashes.filter(({ isReplaceable }) => isReplaceable).length
  const hasFolders = clashes.some(({ item, existing }) =>
    [item.kind, existing.kind].includes('directory'),
  )
  const reason = hasFolders
    ? 'Folders are never replaced or merged'
    : 'Symbolic links and the selected files themselves are never replaced'
  if (replaceable === 0) return `${reason}.`
  if (keepsVersions === undefined) return 'To replace files, update the drive first.'
  if (!keepsVersions)
    return 'Files can’t be replaced, because this folder keeps no earlier versions.'
  const rest = replaceable < clashes.length ? ` ${reason}, so both are kept.` : ''
  const hasLink = clashes.some(
    ({ existing, isReplaceable }) => isReplaceable && shared.get(existing.path)?.links,
  )
  const link = hasLink ? ' Anyone who has a link to it will see the new file.' : ''
  return `A replaced file is kept as an earlier version.${link}${rest}`
}

/** Offers to keep both entries, to replace files or to skip. The choice applies to all of them. */
export default function NameClashBox(question: Prompted<NameQuestion, NameChoice>) {
  const { verb, folder, clashes, hasOthers, keepsVersions, answer } = question
  const shared = useStore(sharing)
  const what =
    clashes.length === 1
      ? `“${clashes[0]!.existing.name}” already exists`
      : `${plural(clashes.length, 'item')} already exist`
  const title = `${what} in “${nameOf(folder)}”`
  return (
    <MessageBox title={title} isOpen onClose={() => answer()}>
      <div className="relocate">
        <h2>{title}</h2>
        <ul className="clashes">
          {clashes.slice(0, SHOWN_MAX).map(({ item, existing }) => (
            <li key={item.path}>
              <KindGlyph kind={item.kind} name={existing.name} />
              <span className="grow">
                <Name name={existing.name} />
                <span className="caption own-line">Already there: {describe(existing)}</span>
                <span className="caption own-line">
                  To {verb}: {describe(item)}
                </span>
              </span>
            </li>
          ))}
          {clashes.length > SHOWN_MAX && (
            <li className="muted">
              and {(clashes.length - SHOWN_MAX).toLocaleString('en-US')} more
            </li>
          )}
        </ul>
        <p className="small muted">
          If you keep both, a number is added to the new name. {aboutReplacing(question, shared)}
        </p>
        <footer>
          <button type="button" className="btn" onClick={() => answer()}>
            Cancel
          </button>
          {hasOthers && (
            <button type="button" className="btn line" onClick={() => answer('skip')}>
              Skip
            </button>
          )}
          {keepsVersions && clashes.some(({ isReplaceable }) => isReplaceable) && (
            <button type="button" className="btn line" onClick={() => answer('replace')}>
              Replace
            </button>
          )}
          <button type="button" className="btn main" onClick={() => answer('both')}>
            Keep both
          </button>
        </footer>
      </div>
    </MessageBox>
  )
}
