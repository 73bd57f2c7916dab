/** The one number of all that dps-node stores and sends. See docs/formats.md#the-number-of-the-format. */
import { DpsError } from './errors.js'

/** Rises with every incompatible change. Then add the last commit of the former format to {@link LAST_COMMITS}. */
export const FORMAT = 2

/** The last commit that reads each earlier format. Format 0 is that of the builds from before the number. */
const LAST_COMMITS: Readonly<Record<number, string>> = { 0: '5ca7d905', 1: 'bb18ac4f' }

/** Defined by `scripts/build.mjs`. */
declare const DPS_COMMIT: string | undefined

/** Says which program wrote some data. Its JSON stays the same in all formats. */
export interface FormatStamp {
  format: number
  /** Hexadecimal digits, with `-dirty` if the sources had changes. Missing for a build without git. */
  commit?: string
}

export const OWN_STAMP: Readonly<FormatStamp> = {
  format: FORMAT,
  ...(typeof DPS_COMMIT === 'string' && { commit: DPS_COMMIT }),
}

/**
 * Reads the stamp from the text of a JSON object. Undefined if it has none, or is no JSON.
 *
 * @param field the name of the number in this object
 */
export function parseStamp(json: string, field = 'format'): FormatStamp | undefined {
  try {
    const { [field]: format, commit } = JSON.parse(json)
    if (!Number.isSafeInteger(format) || format < 0) return undefined
    // The commit becomes part of a command that people paste.
    const isCommit = typeof commit === 'string' && /^[0-9a-f]{7,40}(-dirty)?$/.test(commit)
    return isCommit ? { format, commit } : { format }
  } catch {
    return undefined
  }
}

/** What to do with a build of an earlier format. */
export interface WayOut {
  /** An imperative: "copy its files out". */
  goal: string
  /** The arguments of dps-node that do it, quoted for a shell. */
  args: string
}

/**
 * The error for data of another format: FAILED_PRECONDITION with the reason OTHER_FORMAT. The caller has changed nothing.
 *
 * @param subject for example "the vault at /mnt/usb"
 */
export function otherFormat(subject: string, found: FormatStamp, { goal, args }: WayOut): DpsError {
  const { format } = found
  const writer = found.commit === undefined ? '' : ` (written by commit ${found.commit})`
  const reader = LAST_COMMITS[format]
  const build = `git checkout ${reader} && npm ci && npm run build`
  const hint =
    reader === undefined
      ? `update dps-node to a version that reads format ${format}`
      : `${goal} with the build that wrote it. For the last build of format ${format}, run in a new clone of the project: ${build} && node bin/dps-node.cjs ${args}`
  return new DpsError(
    'FAILED_PRECONDITION',
    `${subject} has format ${format}${writer}, and this program reads only format ${FORMAT}; nothing in it was changed`,
    { reason: 'OTHER_FORMAT', hint },
  )
}
