/** Prompts for mass changes that sync has held back. The user decides once, for all computers. */
import { useState } from 'react'
import { answerQuestion, listQuestions, type SyncQuestion } from '../api/devices'
import { report } from '../state/actions'
import { mayChange, person } from '../state/person'
import { page } from '../state/place'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { formatTimeInSentence, plural } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'

/**
 * Polling interval on the Devices page. It is short because users there may be waiting for a
 * prompt.
 */
const WATCHED_EVERY_MS = 3_000
const READ_EVERY_MS = 30_000

/**
 * Shows a banner for each mass change that sync has held back, and a dialog to confirm or reject
 * it.
 */
export function QuestionNotes() {
  const everyMs = useStore(page) === 'devices' ? WATCHED_EVERY_MS : READ_EVERY_MS
  const { value: questions = [], read } = useQuery(
    (signal) => listQuestions({ signal }),
    '',
    everyMs,
  )
  // Freeze the question when it is opened, so that it can't change just before the user clicks.
  const [opened, setOpened] = useState<SyncQuestion>()
  const close = () => {
    setOpened(undefined)
    read()
  }
  return (
    <>
      {questions.map((question) => (
        <div key={question.id} className="note warn question-note" role="status">
          <Icon name="alert" small />
          <p className="grow">
            <b>{question.computer} is waiting for your decision.</b> {sentenceOf(question)}
          </p>
          <button
            type="button"
            className="btn line"
            aria-label={`Review changes for ${question.computer}`}
            onClick={() => setOpened(question)}
          >
            Review
          </button>
        </div>
      ))}
      <MessageBox title="Review sync changes" isOpen={opened !== undefined} onClose={close}>
        {opened && <Question question={opened} onDone={close} />}
      </MessageBox>
    </>
  )
}

function Question({ question, onDone }: { question: SyncQuestion; onDone(): void }) {
  const { id, computer, path: folder, places, isInDrive, askedAtMs, encrypted } = question
  const who = useStore(person)
  const [isSending, setSending] = useState(false)
  const counts = totalsOf(question)
  const answer = (choice: 'apply' | 'merge') => {
    setSending(true)
    const told =
      choice === 'apply'
        ? 'Your computers will apply these changes'
        : 'Your computers will keep these files'
    answerQuestion({ id, choice })
      .then(() => showToast(told), report)
      .finally(onDone)
  }
  const verbs = [counts.removed > 0 && 'remove', counts.replaced > 0 && 'replace']
    .filter(Boolean)
    .join(' and ')
  const action = `${verbs.charAt(0).toUpperCase()}${verbs.slice(1)} ${plural(counts.removed + counts.replaced, 'file')}`
  return (
    <div className="link-box question">
      <h2>{action}?</h2>
      <p>
        {isInDrive
          ? `These files were changed on ${computer}`
          : `These files were changed in the drive, but not yet on ${computer}`}
        , in <bdi>{folder}</bdi>. Sync has been waiting since {formatTimeInSentence(askedAtMs)}.
      </p>
      {encrypted > 0 && (
        <div className="note bad">
          <Icon name="alert" small />
          <p>
            <b>{encryptedText(encrypted)}</b> If this is ransomware, first stop it on{' '}
            {isInDrive ? computer : 'the computer that changed them'}. Then choose “Keep the files”.
          </p>
        </div>
      )}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <ul className="places-changed small" aria-label="Changes" tabIndex={0}>
        {places.map((place, at) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: a path may be there as a file and as a folder
          <li key={at}>
            <Icon name={place.isFolder ? 'folder' : 'file'} small />
            <bdi className="grow">{place.path}</bdi>
            <span className="muted">{labelOf(place)}</span>
          </li>
        ))}
      </ul>
      <p className="muted small">
        “Keep the files” restores removed files and keeps both versions of replaced files. Your
        choice applies to the drive and all computers, but only to these changes.
      </p>
      {places.every(({ path }) => mayChange(who, path)) ? (
        <div className="choices">
          <button
            type="button"
            className="btn main"
            disabled={isSending}
            onClick={() => answer('merge')}
          >
            Keep the files
          </button>
          <button
            type="button"
            className="btn line danger"
            disabled={isSending}
            onClick={() => answer('apply')}
          >
            {action}
          </button>
        </div>
      ) : (
        <p className="note">
          You don’t have permission to change these files. Ask an admin to decide.
        </p>
      )}
    </div>
  )
}

function totalsOf({ places }: SyncQuestion) {
  const sum = (kind: 'removed' | 'replaced') => places.reduce((all, place) => all + place[kind], 0)
  return { removed: sum('removed'), replaced: sum('replaced') }
}

/** Describes pending changes, for example `remove 30 files and replace 1 file`. */
function changesOf({ removed, replaced }: { removed: number; replaced: number }): string {
  const parts = [
    removed > 0 && `remove ${plural(removed, 'file')}`,
    replaced > 0 && `replace ${plural(replaced, 'file')}`,
  ]
  return parts.filter(Boolean).join(' and ')
}

/**
 * Returns the label for a changed path. `isFolder` is only the device's claim, so the file counts
 * are checked too.
 */
function labelOf(place: SyncQuestion['places'][number]): string {
  if (place.isFolder || place.removed + place.replaced !== 1) return changesOf(place)
  return place.removed > 0 ? 'remove' : 'replace'
}

function sentenceOf(question: SyncQuestion): string {
  const { isInDrive, encrypted } = question
  const sentence = `Sync would ${changesOf(totalsOf(question))} ${isInDrive ? 'in the drive' : 'on that computer'}.`
  return encrypted > 0 ? `${sentence} ${encryptedText(encrypted)}` : sentence
}

function encryptedText(files: number): string {
  return `At least ${plural(files, 'file')} ${files === 1 ? 'looks' : 'look'} encrypted.`
}
