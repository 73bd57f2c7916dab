/**
 * Defines the single format version that covers everything dps-node stores and sends. See
 * docs/internals/formats.md#the-number-of-the-format.
 */
import { join } from 'node:path'
import { DpsError, shellWord } from './errors.js'
import { MirroredFile } from './mirrored-file.js'

/**
 * The format version of all stored and transmitted data. Format 6 is frozen: a build with a higher
 * format version must still be able to read it and to use it with its peers. See
 * docs/internals/hacking.md#changing-the-format.
 */
export const FORMAT = 6

/**
 * The feature level of this build. It is incremented by each release that extends the format in a
 * way that earlier releases can't safely ignore or drop, and equals the length of `RELEASES` in
 * `metadata/state-machine/feature-level.ts`. Stored data without a recorded level is at level 1.
 */
export const FEATURE_LEVEL = 5

/**
 * Maps each format that predates the first release to the last commit that can read it. Format 0 stands
 * for builds from before formats were numbered.
 */
const LAST_COMMITS: Readonly<Record<number, string>> = {
  0: '5ca7d905',
  1: 'bb18ac4f',
  2: 'd6b194b9',
  3: '76ba7e44',
  4: '3f27dfb3',
  5: 'ed4f82b0',
}

/** The git commit of this build, injected by `scripts/build.mjs`. */
declare const DPS_COMMIT: string | undefined

/**
 * Identifies the format of stored data and the build that wrote it. Its JSON representation is the
 * same in every format version.
 */
export interface FormatStamp {
  format: number
  /**
   * The git commit hash, suffixed with `-dirty` if there were uncommitted changes. Missing for
   * builds made without git.
   */
  commit?: string
  /** The minimum {@link FEATURE_LEVEL} that a build needs to use the data. Omitted for level 1. */
  level?: number
}

/** The format stamp that this build writes. */
export const OWN_STAMP: Readonly<FormatStamp> = {
  format: FORMAT,
  ...(typeof DPS_COMMIT === 'string' && { commit: DPS_COMMIT }),
}

/**
 * Parses the format stamp from the text of a JSON object. Returns undefined if the text is not
 * valid JSON or has no stamp.
 *
 * @param field the name of the property that holds the format version
 */
export function parseStamp(json: string, field = 'format'): FormatStamp | undefined {
  try {
    const { [field]: format, commit, level } = JSON.parse(json)
    if (!Number.isSafeInteger(format) || format < 0) return undefined
    // Validate the commit, because it may come from an untrusted source and is printed to the
    // terminal.
    const isCommit = typeof commit === 'string' && /^[0-9a-f]{7,40}(-dirty)?$/.test(commit)
    return { format, ...(isCommit && { commit }), ...(Number.isSafeInteger(level) && { level }) }
  } catch {
    return undefined
  }
}

/**
 * Returns a libp2p protocol ID such as `/dps/raft/6.0.0`. The ID includes the format version, so
 * only peers with the same format can negotiate the protocol.
 */
export function protocolId(name: string, format = FORMAT): string {
  return `/dps/${name}/${format}.0.0`
}

/**
 * Describes how the user can recover data in an older format, using a build that still reads it.
 */
interface WayOut {
  /** What the user should do, in the imperative, for example "copy its files out". */
  goal: string
  /** The dps-node arguments that accomplish the goal, quoted for a shell. */
  args: string
}

/**
 * Creates the error for data in an unsupported format: FAILED_PRECONDITION with the reason
 * OTHER_FORMAT. The message states that nothing was changed, so the caller must not have modified
 * the data.
 *
 * @param subject describes the data, for example "the vault at /mnt/usb"
 * @param wayOut how to recover data in an older format. A string is used as the hint unchanged, for
 *   remedies that need no older build
 */
export function unsupportedFormatError(
  subject: string,
  found: FormatStamp,
  wayOut: WayOut | string,
): DpsError {
  const { format } = found
  const writer = found.commit === undefined ? '' : ` (written by commit ${found.commit})`
  return new DpsError(
    'FAILED_PRECONDITION',
    `${subject} has format ${format}${writer}, but this program only reads format ${FORMAT}; nothing in it was changed`,
    { reason: 'OTHER_FORMAT', hint: hintFor(format, wayOut) },
  )
}

function hintFor(format: number, wayOut: WayOut | string): string {
  if (format > FORMAT) return `install a newer version that supports format ${format}`
  if (typeof wayOut === 'string') return wayOut
  const build = `git checkout ${LAST_COMMITS[format]} && npm ci && npm run build`
  return [
    `${wayOut.goal} with the build that wrote it (see docs/how-to/recovery.md).`,
    `To use the last build that supports format ${format}, run this in a fresh clone of the project:`,
    `${build} && node bin/dps-node.cjs ${wayOut.args}`,
  ].join(' ')
}

/**
 * Returns an error if `level` is higher than this build's {@link FEATURE_LEVEL}, and undefined
 * otherwise. The error has the same code and reason as {@link unsupportedFormatError}.
 */
export function newerDataError(subject: string, level = 1): DpsError | undefined {
  if (level <= FEATURE_LEVEL) return undefined
  return new DpsError(
    'FAILED_PRECONDITION',
    `${subject} needs a newer dps-node (feature level ${level}, but this version supports ${FEATURE_LEVEL}); nothing in it was changed`,
    { reason: 'OTHER_FORMAT', hint: 'install the latest version; see docs/how-to/update.md' },
  )
}

/**
 * Checks that this build supports the feature level of stored data.
 * @throws the error from {@link newerDataError} if `level` is too high
 */
export function refuseNewerData(subject: string, level: number | undefined): void {
  const error = newerDataError(subject, level)
  if (error !== undefined) throw error
}

/** Returns a handle to the `version.json` file of a data directory. */
export function versionFileOf(dataDir: string): MirroredFile<FormatStamp> {
  return new MirroredFile(join(dataDir, 'version.json'), (bytes) => {
    const text = bytes.toString()
    // Builds from before formats were numbered wrote `{"format":1}`.
    return parseStamp(text, 'dataFormat') ?? (parseStamp(text) && { format: 0 })
  })
}

/**
 * Checks that this build supports the format recorded in a data directory's `version.json`.
 *
 * @param stamp the parsed file, or undefined if it is missing or corrupt, in which case the check
 *   passes
 * @returns the feature level of the directory
 * @throws the error from {@link unsupportedFormatError}
 */
export function checkVersionFile(
  stamp: FormatStamp | undefined,
  dataDir: string,
  { isDevice = false } = {},
): number {
  if (stamp === undefined || stamp.format === FORMAT) return stamp?.level ?? 1
  const flag = `--data-dir ${shellWord(dataDir)}`
  const wayOut = isDevice
    ? { goal: 'join again with a new data directory. Before that, sync', args: `sync run ${flag}` }
    : {
        goal: 'copy its files to a new data directory. Download them',
        args: `get / -o OUT ${flag}`,
      }
  throw unsupportedFormatError(dataDir, stamp, wayOut)
}
