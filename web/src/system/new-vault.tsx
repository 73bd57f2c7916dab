/**
 * The backup setup wizard. It tests the store, shows the 24 recovery words, and asks the user to
 * confirm three of them. The vault is added only after that, so no backup depends on words that
 * nobody wrote down. The words are generated in the browser, and the node receives only their
 * public key.
 */
import { useEffect, useRef, useState } from 'react'
import { ApiError } from '../api/rpc'
import { addVault, type VaultOptions, type VaultRequest } from '../api/safeguards'
import { titleOf, type Watched } from '../state/cluster'
import { Icon } from '../ui/icons'
import { Choice, Failure, Field, type FieldText, Submit, textOf, useAttempt } from './attempt'

/** The wizard's state after the store has passed its test. */
interface Tested {
  request: VaultRequest
  words: string[]
  /** Indexes of the words that the user must confirm. */
  asked: number[]
  isOnOwnDisk: boolean
}

/**
 * Guides an admin through adding a vault: choosing the store, writing down the recovery words, and
 * confirming them.
 */
export function NewVault({ watched, onAdded }: { watched: Watched; onAdded(): void }) {
  const [step, setStep] = useState<'store' | 'words' | 'check'>('store')
  const [tested, setTested] = useState<Tested>()
  return (
    <>
      {/* Hide the form instead of unmounting it, so that going back keeps its values. */}
      <div hidden={step !== 'store'}>
        <StoreForm
          watched={watched}
          words={tested?.words}
          onTested={(next) => {
            setTested(next)
            setStep('words')
          }}
        />
      </div>
      {tested && step === 'words' && (
        <Words {...tested} onBack={() => setStep('store')} onKept={() => setStep('check')} />
      )}
      {tested && step === 'check' && (
        <WordCheck {...tested} onBack={() => setStep('words')} onAdded={onAdded} />
      )}
    </>
  )
}

const PLACES = [
  ['s3', 'In S3 storage'],
  ['folder', 'In a folder on the server'],
] as const

interface StoreFormProps {
  watched: Watched
  /**
   * Recovery words that were already shown. They are reused because the user may have written them
   * down.
   */
  words: string[] | undefined
  onTested(tested: Tested): void
}

function StoreForm({ watched: { cluster, nodes }, words: shown, onTested }: StoreFormProps) {
  const [place, setPlace] = useState<'s3' | 'folder'>('s3')
  const { isBusy, error, run, submit, forget } = useAttempt()
  const form = useRef<HTMLFormElement>(null)
  const own = nodes.find(({ peerId }) => peerId === cluster.peerId)
  const stem = place === 's3' ? 'offsite' : 'disk'
  const names = [stem, ...cluster.vaults.map((_, at) => `${stem}-${at + 2}`)]
  const test = async (text: FieldText, needsBucket = true) => {
    const options = place === 's3' ? bucketIn(text) : folderIn(text)
    const { newWords, recipientOfNew, askedPositions } = await import(
      '../../../src/vault/format/words'
    )
    const words = shown ?? newWords().split(' ')
    const recipient = await recipientOfNew(words.join(' '))
    const request = { name: text('name').toLowerCase(), options, recipient, needsBucket }
    const { isOnOwnDisk } = await addVault({ ...request, dryRun: true })
    onTested({ request, words, asked: askedPositions(words), isOnOwnDisk })
  }
  return (
    <form ref={form} className="form setup" onSubmit={submit(test)} onChange={forget}>
      <Step number={1} title="Where do you want to store the backup?">
        The backup is an encrypted copy of all your files. The storage provider can’t see file names
        or contents.
      </Step>
      <Choice legend="Location" options={PLACES} value={place} onChange={setPlace} />
      {place === 's3' ? (
        <>
          <Field
            label="Endpoint URL (leave empty for AWS)"
            name="endpoint"
            inputMode="url"
            placeholder="https://s3.example.com"
            required={false}
          />
          <Field label="Bucket, or bucket/prefix" name="bucket" placeholder="my-backup/home" />
          <LoginFields />
          <details>
            <summary>Region and certificate</summary>
            <Field label="Region" name="region" placeholder="us-east-1" required={false} />
            <label>
              CA certificate in PEM format (only for a private CA)
              <textarea name="ca" rows={3} spellCheck={false} />
            </label>
          </details>
        </>
      ) : (
        <Field
          key="folder"
          label={`Folder on ${own ? titleOf(own) : 'the server'} (new or empty, on a separate disk)`}
          name="folder"
          placeholder="/mnt/usb/backup"
        />
      )}
      <Field
        key={stem}
        label="Backup name"
        name="name"
        defaultValue={names.find((name) => !cluster.vaults.some((each) => each.name === name))}
      />
      <Failure error={error}>
        {place === 's3' && error?.code === 'not_found' && (
          <button
            type="button"
            className="link"
            onClick={() => run(() => test(textOf(form.current!), false))}
          >
            Create the bucket
          </button>
        )}
      </Failure>
      <div className="flex">
        <Submit isBusy={isBusy}>{isBusy ? 'Testing storage' : 'Test storage'}</Submit>
        <span className="caption">This writes, reads and deletes a test object.</span>
      </div>
    </form>
  )
}

/** Renders the fields for an S3 access key and secret key. */
export function LoginFields() {
  return (
    <div className="pair">
      <Field label="Access key" name="accessKeyId" />
      <Field label="Secret key" name="secretAccessKey" type="password" />
    </div>
  )
}

/** Reads the S3 credentials from a form that contains {@link LoginFields}. */
export function loginIn(text: FieldText) {
  return { accessKeyId: text('accessKeyId'), secretAccessKey: text('secretAccessKey') }
}

function bucketIn(text: FieldText): VaultOptions {
  const bucket = text('bucket').replace(/^s3:\/\/|^\/+/, '')
  if (!/^[\w.-]+(\/|$)/.test(bucket))
    throw wrong(
      `“${bucket}” is not a valid bucket name`,
      'use only letters, digits, dots and hyphens',
    )
  // Default to HTTPS, because providers often show their endpoint without a scheme.
  const endpoint = text('endpoint').replace(/^(?!\w+:\/\/|$)/, 'https://')
  const [region, ca] = [text('region'), text('ca')]
  return { location: `s3://${bucket}`, endpoint, region, ca, login: loginIn(text) }
}

function folderIn(text: FieldText): VaultOptions {
  const location = text('folder')
  if (/^([/\\]|[a-z]:[/\\])/i.test(location)) return { location }
  throw wrong(`“${location}” is not a full folder path`, 'enter a path such as /mnt/usb/backup')
}

function wrong(message: string, hint: string): ApiError {
  return new ApiError('invalid_argument', message, hint)
}

function Words(props: Tested & { onBack(): void; onKept(): void }) {
  const { request, words, isOnOwnDisk, onBack, onKept } = props
  const { location, endpoint } = request.options ?? {}
  return (
    <section className="form setup">
      {isOnOwnDisk && (
        <div className="note warn" role="alert">
          <Icon name="alert" small />
          <p>
            <b>This folder is on the same disk as the drive.</b> If that disk fails, you lose both
            your files and their backup. Go back to choose another location.
          </p>
        </div>
      )}
      <Step number={2} title="Write down these 24 words">
        The storage test passed. <b>Without these words, nobody can restore your files,</b> and they
        won’t be shown again. Keep them on paper in another building, along with the backup’s
        location and credentials.
      </Step>
      <ol className="words" aria-label="The 24 words" translate="no">
        {words.map((word, at) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: a word can occur twice, and the order never changes
          <li key={at}>{word}</li>
        ))}
      </ol>
      <p className="small muted">
        Location: <span className="mono">{endpoint ? `${location} at ${endpoint}` : location}</span>
        . Nothing is set up yet. If you leave now, you will get different words next time.
      </p>
      <div className="flex">
        <button type="button" className="btn main" onClick={onKept}>
          I’ve written them down
        </button>
        <button type="button" className="btn" onClick={onBack}>
          Back
        </button>
      </div>
    </section>
  )
}

function WordCheck(props: Tested & { onBack(): void; onAdded(): void }) {
  const { request, words, asked, onBack, onAdded } = props
  const { isBusy, error, submit } = useAttempt()
  const add = async (text: FieldText) => {
    const at = asked.find((at) => text(`word-${at}`).toLowerCase() !== words[at])
    if (at !== undefined)
      throw wrong(
        `word ${at + 1} is incorrect`,
        'show the words again and check them against what you wrote down',
      )
    await addVault(request)
    onAdded()
  }
  return (
    <form className="form setup" onSubmit={submit(add)}>
      <Step number={3} title="Confirm three of the words">
        The first backup starts next, and continues even if you close this page.
      </Step>
      <div className="pair">
        {asked.map((at) => (
          <Field key={at} label={`Word ${at + 1}`} name={`word-${at}`} />
        ))}
      </div>
      <Failure error={error}>
        {error &&
          error.code !== 'invalid_argument' &&
          'Keep the words you wrote down, because the backup may already have been set up. Trying again here uses the same words.'}
      </Failure>
      <div className="flex">
        <Submit isBusy={isBusy}>Start the backup</Submit>
        <button type="button" className="btn" onClick={onBack}>
          Show the words again
        </button>
      </div>
    </form>
  )
}

/**
 * Renders the heading of a wizard step and focuses it, because the previously focused button is
 * gone.
 */
function Step(props: { number: number; title: string; children: React.ReactNode }) {
  const { number, title, children } = props
  const heading = useRef<HTMLHeadingElement>(null)
  useEffect(() => heading.current?.focus(), [])
  return (
    <header>
      <p className="caption">Step {number} of 3</p>
      <h2 ref={heading} tabIndex={-1}>
        {title}
      </h2>
      <p className="muted">{children}</p>
    </header>
  )
}
