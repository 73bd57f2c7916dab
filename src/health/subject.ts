/** Words the subject of a notification, which must fit on the lock screen of a phone. */
import { PROBLEM_KINDS } from './kinds.js'
import type { Alert } from './outlets.js'

/** Maximum length of a subject, without the word that says that the problem has ended. */
const CHARS_MAX = 64
const NAME_CHARS_MAX = 20
/** Matches peer ids, CIDs, digests, UUIDs and the ids of disks and devices. */
const HASH = /[\da-f]{8}-[\da-f]{4}-|(?=[a-z]*\d)[a-z\d]{12,}/i

/**
 * Returns the alert's message if it is short and has no hash, and otherwise the title of its kind.
 * @param machine name of the affected machine, if the problem is about one
 */
export function subjectOf({ code, message }: Alert, machine = ''): string {
  if (isOneReadableLine(message)) return message
  // A newer member may report a kind that this version doesn't know.
  const title = PROBLEM_KINDS.get(code)?.title ?? 'The drive needs attention'
  // A machine without a name goes by its peer id.
  const name = machine.length > NAME_CHARS_MAX && HASH.test(machine) ? '' : machine
  return clipped(name === '' ? title : `${clipped(name, NAME_CHARS_MAX)}: ${title}`, CHARS_MAX)
}

function isOneReadableLine(text: string): boolean {
  return text.length <= CHARS_MAX && !HASH.test(text) && !/\p{Cc}/u.test(text)
}

function clipped(text: string, charsMax: number): string {
  const chars = [...text]
  return chars.length <= charsMax ? text : `${chars.slice(0, charsMax - 1).join('')}…`
}
