/** Forms whose calls take a while and may fail outside of the node: at a store, or a mail server. */
import { type ComponentProps, type FormEvent, type ReactNode, useState } from 'react'
import { commandsIn, completeCommands } from '../../../src/base/command-form'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { useCommandForm } from '../state/commands'
import { useIsAdmin } from '../state/person'
import { Icon } from '../ui/icons'
import { capitalised } from './sentence'

/** Runs one piece of work at a time, and keeps its error until the next one. */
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
  /** Returns the `onSubmit` of a form. */
  const submit =
    (work: (text: FieldText) => Promise<unknown>) => (event: FormEvent<HTMLFormElement>) => {
      event.preventDefault()
      const text = textOf(event.currentTarget)
      run(() => work(text))
    }
  return { isBusy, error, run, submit, forget: () => setState({ isBusy }) }
}

/** Returns the value of a field by its name, without spaces at its ends unless `isExact`. */
export type FieldText = (name: string, options?: { isExact: boolean }) => string

export function textOf(form: HTMLFormElement): FieldText {
  const fields = new FormData(form)
  return (name, options) => {
    const text = `${fields.get(name) ?? ''}`
    return options?.isExact ? text : text.trim()
  }
}

/** A flag at the end of a hint. The forms have fields in their place. */
const FLAG = /: --[\w-]+ [A-Z]+$/

/** What has failed, and what to do about it. @param children are shown at its end */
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
  // A full stop would be copied with a command.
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

/** For names, addresses and secrets, which the browser must neither correct nor remember. */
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

/** A button that keeps the focus while its work runs. */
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
