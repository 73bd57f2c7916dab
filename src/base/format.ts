/** The one number of all that dps-node stores and sends. See docs/internals/formats.md#the-number-of-the-format. */
import { join } from 'node:path'
import { DpsError, shellWord } from './errors.js'
import { MirroredFile } from './mirrored-file.js'

/**
 * The format version of all stored and sent data. Format 6 is frozen: a program with a higher number must still read it,
 * and speak it with its neighbours. See docs/internals/hacking.md#changing-the-format.
 */
export const FORMAT = 6

/**
 * Counts the releases that have added something to the format, which earlier ones must neither ignore nor drop. It is the
 * number of `RELEASES` in `metadata/machine/feature-level.ts`. Stored data without a level has level 1.
 */
export const FEATURE_LEVEL = 2

/** The last commit that reads each format from before release 0.2.0. Format 0 is that of the builds from before the number. */
const LAST_COMMITS: Readonly<Record<number, string>> = {
  0: '5ca7d905',
  1: 'bb18ac4f',
  2: 'd6b194b9',
  3: '76ba7e44',
  4: '3f27dfb3',
  5: 'ed4f82b0',
}

/** Defined by `scripts/build.mjs`. */
declare const DPS_COMMIT: string | undefined

/** Says which program wrote some data. Its JSON stays the same in all formats. */
export interface FormatStamp {
  format: number
  /** Hexadecimal digits, with `-dirty` if the sources had changes. Missing for a build without git. */
  commit?: string
  /** The {@link FEATURE_LEVEL} that a program needs for the data. Missing for level 1. */
  level?: number
}

/** The stamp that this build writes. */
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
    const { [field]: format, commit, level } = JSON.parse(json)
    if (!Number.isSafeInteger(format) || format < 0) return undefined
    // Others may have written it, and a terminal shows it.
    const isCommit = typeof commit === 'string' && /^[0-9a-f]{7,40}(-dirty)?$/.test(commit)
    return { format, ...(isCommit && { commit }), ...(Number.isSafeInteger(level) && { level }) }
  } catch {
    return undefined
  }
}

/**
 * The id of a libp2p protocol, like `/dps/raft/6.0.0`. It contains the format, so only peers of one format share it.
 */
export function protocolId(name: string, format = FORMAT): string {
  return `/dps/${name}/${format}.0.0`
}

/** What to do with a build of an earlier format. */
interface WayOut {
  /** An imperative: "copy its files out". */
  goal: string
  /** The arguments of dps-node that do it, quoted for a shell. */
  args: string
}

/**
 * The error for data of another format: FAILED_PRECONDITION with the reason OTHER_FORMAT. The caller has changed nothing.
 *
 * @param subject for example "the vault at /mnt/usb"
 * @param wayOut for an earlier format. A text is a hint that needs no other build
 */
export function otherFormat(
  subject: string,
  found: FormatStamp,
  wayOut: WayOut | string,
): DpsError {
  const { format } = found
  const writer = found.commit === undefined ? '' : ` (written by commit ${found.commit})`
  return new DpsError(
    'FAILED_PRECONDITION',
    `${subject} has format ${format}${writer}, and this program reads only format ${FORMAT}; nothing in it was changed`,
    { reason: 'OTHER_FORMAT', hint: hintFor(format, wayOut) },
  )
}

function hintFor(format: number, wayOut: WayOut | string): string {
  if (format > FORMAT) return `install a newer version, which reads format ${format}`
  if (typeof wayOut === 'string') return wayOut
  const build = `git checkout ${LAST_COMMITS[format]} && npm ci && npm run build`
  return [
    `${wayOut.goal} with the build that wrote it (see docs/how-to/recovery.md).`,
    `For the last build of format ${format}, run in a new clone of the project:`,
    `${build} && node bin/dps-node.cjs ${wayOut.args}`,
  ].join(' ')
}

/** The error for data of a higher {@link FEATURE_LEVEL}, with the code and reason of {@link otherFormat}. Undefined for other data. */
export function newerData(subject: string, level = 1): DpsError | undefined {
  if (level <= FEATURE_LEVEL) return undefined
  return new DpsError(
    'FAILED_PRECONDITION',
    `${subject} needs a newer dps-node (feature level ${level}, not ${FEATURE_LEVEL}); nothing in it was changed`,
    { reason: 'OTHER_FORMAT', hint: 'install the newest version; see docs/how-to/update.md' },
  )
}

/** @throws the error of {@link newerData} */
export function refuseNewerData(subject: string, level: number | undefined): void {
  const error = newerData(subject, level)
  if (error !== undefined) throw error
}

/** Returns the `version.json` of a data directory. */
export function versionFileOf(dataDir: string): MirroredFile<FormatStamp> {
  return new MirroredFile(join(dataDir, 'version.json'), (bytes) => {
    const text = bytes.toString()
    // Builds from before the number wrote `{"format":1}`.
    return parseStamp(text, 'dataFormat') ?? (parseStamp(text) && { format: 0 })
  })
}

/**
 * Checks the format in a data directory's `version.json`.
 *
 * @param stamp undefined if the file is missing or corrupt, which passes
 * @returns the feature level of the directory
 * @throws the error of {@link otherFormat}
 */
export function checkVersionFile(
  stamp: FormatStamp | undefined,
  dataDir: string,
  { isDevice = false } = {},
): number {
  if (stamp === undefined || stamp.format === FORMAT) return stamp?.level ?? 1
  const flag = `--data-dir ${shellWord(dataDir)}`
  const wayOut = isDevice
    ? { goal: 'join again in a new data directory. First sync', args: `sync run ${flag}` }
    : { goal: 'put its files into a new data directory. Get them', args: `get / -o OUT ${flag}` }
  throw otherFormat(dataDir, stamp, wayOut)
}
