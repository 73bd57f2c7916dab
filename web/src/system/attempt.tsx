/**
 * Building blocks for forms whose requests are slow and can fail in an external service, such as an
 * S3 store or a mail server.
 */
import { type ComponentProps, type FormEvent, type ReactNode, useState } from 'react'
import { commandsIn, completeCommands } from '../../../src/base/command-form'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { useCommandForm } from '../state/commands'
import { useIsAdmin } from '../state/person'
import { Icon } from '../ui/icons'
import { capitalised } from './sentence'

/**
 * Runs one async action at a time, and tracks whether it is busy. An error is kept until the next
 * attempt.
 */
export function useAttempt() {
  const [{ isBusy, error }, setState] = useState<{ isBusy: boolean; error?: ApiError }>({
    isBusy: false,
  })
  const run = (work: () => Promise<unknown>) => {
    if (isBusy) return
    setState({ isBusy: true })
    work().then(
      () => setState({ isBusy: false }),
      (thrown) => setState({ isBusy: false, error: apiErrorOf(thrown) }),
    )
  }
  /** Wraps an action in an `onSubmit` handler that passes it the form's field values. */
  const submit =
    (work: (text: FieldText) => Promise<unknown>) => (event: FormEvent<HTMLFormElement>) => {
      event.preventDefault()
      const text = textOf(event.currentTarget)
      run(() => work(text))
    }
  return { isBusy, error, run, submit, forget: () => setState({ isBusy }) }
}

/** Returns the value of a form field by name. The value is trimmed unless `isExact` is set. */
export type FieldText = (name: string, options?: { isExact: boolean }) => string

/** Captures a form's current values, and returns a function that looks them up by field name. */
export function textOf(form: HTMLFormElement): FieldText {
  const fields = new FormData(form)
  return (name, options) => {
    const text = `${fields.get(name) ?? ''}`
    return options?.isExact ? text : text.trim()
  }
}

/**
 * Matches a CLI flag at the end of a hint. It is stripped because the forms have fields instead of
 * flags.
 */
const FLAG = /: --[\w-]+ [A-Z]+$/

/**
 * Shows an error message and, for admins, the hint on how to fix it.
 *
 * @param children extra content to show after the message
 */
export function Failure({
  error,
  children,
}: {
  error: ApiError | undefined
  children?: ReactNode
}) {
  const form = useCommandForm()
  const isAdmin = useIsAdmin()
  if (error === undefined) return null
  const advice = isAdmin ? error.hint.replace(FLAG, '') : ''
  // Omit the final period after a command, because it could be copied along with the command.
  const end = advice === '' || commandsIn(advice).length > 0 ? '' : '.'
  const hint = completeCommands(advice, form) + end
  return (
    <div className="note bad" role="alert">
      <Icon name="error" small />
      <p className="grow">
        <b>{capitalised(error.message).replace(/\.$/, '')}.</b> {capitalised(hint)} {children}
      </p>
    </div>
  )
}

interface FieldProps extends ComponentProps<'input'> {
  label: string
}

/**
 * Renders a labelled input for names, addresses and secrets, with autocorrect and autocomplete
 * turned off.
 */
export function Field({ label, ...input }: FieldProps) {
  return (
    <label>
      {label}
      <input
        required
        autoComplete={input.type === 'password' ? 'new-password' : 'off'}
        autoCapitalize="none"
        autoCorrect="off"
        spellCheck={false}
        {...input}
      />
    </label>
  )
}

/**
 * Renders a submit button. It uses `aria-disabled` while busy, so that it keeps the keyboard focus.
 */
export function Submit({ isBusy, children }: { isBusy: boolean; children: ReactNode }) {
  return (
    <button type="submit" className="btn main" aria-disabled={isBusy}>
      {children}
    </button>
  )
}

interface ChoiceProps<Value> {
  legend: string
  options: readonly (readonly [value: Value, title: string])[]
  value: Value
  onChange(value: NoInfer<Value>): void
}

/** Renders a group of radio buttons. The legend is visible only to screen readers. */
export function Choice<Value extends string>({
  legend,
  options,
  value,
  onChange,
}: ChoiceProps<Value>) {
  return (
    <fieldset className="choices">
      <legend className="sr">{legend}</legend>
      {options.map(([each, title]) => (
        <label key={each}>
          <input
            type="radio"
            name={legend}
            checked={each === value}
            onChange={() => onChange(each)}
          />
          {title}
        </label>
      ))}
    </fieldset>
  )
}
