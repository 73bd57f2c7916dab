/** The labels that `publish --as` accepts, and the secrets that go with them. */
import { DpsError } from './errors.js'

/** A label is shorter than any CID and can't be a path or a ticket, so `pin rm` accepts them all. */
const LABEL = /^(?!dps1)[A-Za-z0-9][\w.-]{0,31}$/

/** Checks whether a text can be the label of a name. */
export function isNameLabel(text: string): boolean {
  return LABEL.test(text)
}

/**
 * Checks the label of a name.
 *
 * @throws INVALID_ARGUMENT if it is not valid
 */
export function checkNameLabel(text: string): void {
  if (isNameLabel(text)) return
  throw new DpsError('INVALID_ARGUMENT', `${JSON.stringify(text)} is not a valid label`, {
    hint: 'use up to 32 ASCII letters, digits, ".", "_" and "-". Begin with a letter or digit, but not with "dps1"',
  })
}

/**
 * Returns the label as orders and tickets carry it. It includes the name's secret, so the name's key
 * and proofs can't be guessed. A name of 0.5.0 has no secret.
 */
export function joinLabel({
  label,
  secret,
}: {
  label: string
  secret?: string | undefined
}): string {
  return secret ? `${label}:${secret}` : label
}

/** Reverses {@link joinLabel}. Only the resulting `label` may be shown or logged. */
export function splitLabel(joined = ''): { label: string; secret: string } {
  const [, label = joined, secret = ''] = /^([^:]+):(.+)$/s.exec(joined) ?? []
  return { label, secret }
}
