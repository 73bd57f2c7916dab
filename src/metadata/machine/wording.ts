/**
 * Maps the stored texts of some errors to the texts that users see.
 *
 * The wording of these errors is part of the format (see `applyItems`), so the state machine still
 * produces the texts of version 0.2.0. They are reworded only after they have left it, which also
 * covers results from a leader that runs 0.2.0. Nothing in this file affects the replicated state.
 */
import { DpsError } from '../../base/index.js'

/** Pairs of a stored text and its replacement. A string must match the whole text. */
const WORDINGS: readonly (readonly [stored: RegExp | string, shown: string])[] = [
  // Quotas
  [/^no room in (.+): its files may have ([\w. ]+) together$/s, '$1 is full (its limit is $2)'],
  [
    /^no room in (.+): its files and all that the history keeps of it may have ([\w. ]+) together$/s,
    '$1 is full (the limit for its files and their entire history is $2)',
  ],
  [
    /^no room in (.+): ([a-z, ]+) may have ([\w. ]+) together$/s,
    '$1 is full (the limit for $2 is $3)',
  ],
  [
    /^no room in (.+?): it shares the quota of (.+), which is used up$/s,
    '$1 is full (it shares the quota of $2)',
  ],
  ['no room: a quota is used up', 'the storage quota has been reached'],
  ['ask an admin for more room', 'ask an admin to raise the quota'],
  [
    /^ask an admin for more room in (.+?), or empty your trash, with the earlier versions \(ask an admin for those/s,
    'ask an admin to raise the quota of $1, or empty your trash, including earlier versions (only an admin can delete those',
  ],
  [/^ask an admin for more room in /, 'ask an admin to raise the quota of '],
  [
    /^remove files there; see what takes the room:/,
    'remove some files there, or ask an admin to raise the limit; to see how much is used, run:',
  ],
  [/^wait until they end,/, 'wait for them to finish,'],
  [/^empty the trash, with the earlier versions:/, 'empty the trash, including earlier versions:'],
  [/^wait until older sealed states end,/, 'wait for older history snapshots to expire,'],
  [
    /^(\d+) folders have a (quota|policy) (?:of their own )?already$/,
    'at most $1 folders can have their own $2',
  ],
  // Conflicts
  [
    /^(.+) is not at version (\d+) any longer: it is gone$/s,
    '$1 has been moved or deleted since version $2',
  ],
  [
    /^(.+) is not at version (\d+) any longer: it is at version (\d+)$/s,
    '$1 has changed since version $2: it is now at version $3',
  ],
  ['look at it again, then decide', 'check what has changed before trying again'],
  [
    'the file shares its bytes with one that was removed or rewritten meanwhile',
    'the file shares data with another file that was removed or rewritten in the meantime',
  ],
  [/^transaction \d+ is over$/, 'the upload has expired'],
  ['its lease ran out: put it again', 'upload the file again'],
  // Folders
  [/^remove it with all that is in it:/, 'to remove it and everything in it, run:'],
  [
    'too many changes at once in such deep folders',
    'too many changes at once in deeply nested folders',
  ],
  [
    'change fewer files and folders at a time, or move their folder nearer to the top',
    'change fewer files and folders at a time, or move them to a less deeply nested folder',
  ],
  [
    'choose a place nearer to the top; a moved folder counts with the most levels that it has had',
    'choose a less deeply nested location; a moved folder counts with the greatest depth it has ever had',
  ],
  [/^a bucket can only contain files, no (\w+)$/, "a bucket can't contain a $1, only files"],
  ['/.s3-uploads is only for uploads of S3', '/.s3-uploads is reserved for S3 uploads'],
  // Restoring
  [/^the cluster no longer keeps (.+)$/s, 'this version of $1 is no longer stored'],
  [/^move it away first:/, 'rename it first:'],
  [/^the folder of ('.+') was removed$/s, 'the folder that contained $1 was removed'],
  [
    'a vault has lost this file, and a later version still refers to its bytes there',
    'a vault has lost this file, and a later version still refers to the lost data',
  ],
  // Policies and expiry
  [
    "a device can't give this path fewer copies",
    "a device can't reduce the number of copies of this path",
  ],
  [
    'only an admin can give the top folder or a bucket with object lock fewer copies',
    'only an admin can reduce the number of copies for the root folder or a bucket with object lock',
  ],
  [
    "a device can't let folders or stored files expire",
    "a device can't set an expiry time on folders or existing files",
  ],
  ['the top folder can not expire', "the root folder can't expire"],
  ['an entry can expire after at most 100 years', 'the expiry time must be within 100 years'],
  [
    /^(\d+) folders have a time of their own already$/,
    'at most $1 folders can have their own retention time',
  ],
]

/** Returns the text to show for a stored error message or hint. Other texts are unchanged. */
function displayText(text: string): string {
  for (const [stored, shown] of WORDINGS) {
    if (typeof stored === 'string' ? stored === text : stored.test(text))
      return text.replace(stored, shown)
  }
  return text
}

/** Returns a copy of a state machine error with the message and hint that users should see. */
export function reworded({ code, reason, message, hint }: DpsError): DpsError {
  return new DpsError(code, displayText(message), {
    reason,
    ...(hint && { hint: displayText(hint) }),
  })
}
