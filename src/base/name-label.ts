/** The labels that `publish --as` accepts. */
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
