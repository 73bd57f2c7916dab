/**
 * Gives the objects of S3 buckets the paths under which they are exported as files. Slashes in a key
 * become folders. If that is impossible, as for `a//b`, or for `a/b` beside an object `a`, the
 * object is saved directly in its bucket's folder, under its percent-encoded key.
 */
import { fileNameProblem, fittedName } from './names.js'

const BUCKETS_FOLDER = 's3-buckets'

/**
 * Returns the name of the folder that holds the buckets in an export of the drive's root.
 *
 * @param isTaken checks whether the root has an entry with this name
 */
export async function bucketsFolderName(
  isTaken: (name: string) => boolean | Promise<boolean>,
): Promise<string> {
  let name = BUCKETS_FOLDER
  for (let number = 2; await isTaken(name); number++) name = `${BUCKETS_FOLDER}-${number}`
  return name
}

/** Returns an object's path in its bucket's folder, provided that no other object is in the way. */
export function namesOfKey(key: string): string[] {
  const names = key.split('/')
  const isPossible = names.every((name) => !fileNameProblem(name) && fittedName(name) === name)
  return isPossible ? names : [flatNameOfKey(key)]
}

/** Returns a single file name that stands for a whole key. */
export function flatNameOfKey(key: string): string {
  return fittedName(encodeURIComponent(key).replace(/^\./, '%2E'))
}

/**
 * Returns a function that gives each object's path in its bucket's folder. Call it with all keys of
 * the bucket, in the order of their listing.
 */
export function bucketLayout(): (key: string) => string[] {
  /** The earlier keys with which the current one starts. Only they can be in its way. */
  let prefixes: string[] = []
  return (key) => {
    prefixes = prefixes.filter((prefix) => key.startsWith(prefix))
    const isBelowFile = prefixes.some((prefix) => key[prefix.length] === '/')
    prefixes.push(key)
    return isBelowFile ? [flatNameOfKey(key)] : namesOfKey(key)
  }
}
