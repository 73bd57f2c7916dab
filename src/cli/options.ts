/** Command-line options that override settings, and parsers for the values of other options. */
import { type Command, Option } from 'commander'
import { parseDuration, parseSetting, parseSize, settingOf } from '../config/index.js'
import { usageError } from './output/errors.js'

/**
 * A command-line option that overrides a setting. Its default, validation and description come from
 * the settings table.
 */
export class SettingOption extends Option {
  readonly key: string

  constructor(flags: string, key: string, doc?: string, { showsDefault = true } = {}) {
    const setting = settingOf(key)
    const fallback = setting.shape.toToml(setting.fallback).replace(/^\[?"(.*?)"\]?$/, '$1')
    const worthSaying = showsDefault && !['', '[]', 'true', 'false'].includes(fallback)
    const note = worthSaying ? ` (default: ${fallback})` : ''
    super(flags, `${doc ?? setting.doc.replace(/\.$/, '')}${note}`)
    this.key = key
    if (!this.required && !this.optional) return
    const name = flags.split(/[ ,]+/).find((flag) => flag.startsWith('--')) ?? flags
    const isList = Array.isArray(setting.fallback)
    this.argParser<unknown>((text, previous) => {
      const value = parseSetting(key, text, name)
      return isList
        ? [...((previous as string[] | undefined) ?? []), ...(value as string[])]
        : value
    })
  }
}

/**
 * Returns the settings that were passed as flags to a command or its parent commands, indexed by
 * setting key.
 */
export function settingFlags(command: Command): Record<string, unknown> {
  const flags: Record<string, unknown> = {}
  for (let at: Command | null = command; at !== null; at = at.parent) {
    for (const option of at.options) {
      if (!(option instanceof SettingOption)) continue
      const name = option.attributeName()
      if (at.getOptionValueSource(name) === 'cli') flags[option.key] = at.getOptionValue(name)
    }
  }
  return flags
}

/** Returns an option parser that accepts an integer from `min` to `max`, inclusive. */
export function wholeNumber(flag: string, min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN
    if (value >= min && value <= max) return value
    throw badArgument(flag, text, `a whole number from ${min} to ${max}`)
  }
}

/**
 * Creates the option that makes a write conditional on the entry's version, as shown by `stat`.
 *
 * @param what how the help text refers to the entry, such as "the file"
 */
export function versionOption(what: string, flag = '--if-version'): Option {
  const doc = `only if ${what} still has this version, as shown by stat; 0 means that it must not exist`
  return new Option(`${flag} <version>`, doc).argParser((text) => {
    if (/^\d{1,15}$/.test(text)) return Number(text)
    throw badArgument(flag, text, 'a version shown by stat, or 0')
  })
}

/**
 * Converts the value of {@link versionOption} to a request's `version` field. Returns an empty
 * object if the option wasn't given.
 */
export function expectedOf({ ifVersion }: { ifVersion?: unknown }): { version?: number } {
  return typeof ifVersion === 'number' ? { version: ifVersion } : {}
}

/** Parses an erasure code such as `4+2` into its numbers of data and parity shards. */
export function erasureArgument(text: string): [data: number, parity: number] {
  const [, data, parity] = /^(\d{1,2})\+(\d)$/.exec(text) ?? []
  if (data !== undefined) return [Number(data), Number(parity)]
  throw badArgument('--erasure', text, 'an erasure code like 4+2')
}

/** Returns an option parser that converts a size such as `256KiB` to bytes. */
export function sizeArgument(flag: string): (text: string) => number {
  return (text) => {
    const value = parseSize(text)
    if (value !== undefined) return value
    throw badArgument(flag, text, 'a number of bytes, or a size like 256KiB')
  }
}

/**
 * Adds the options that set a node's kind and capacity, which `cluster join` and `node set` share.
 */
export function nodeKindOptions(command: Command): Command {
  return command
    .option(
      '--witness',
      'the node votes but stores no files, so that either of 2 other nodes can fail',
    )
    .option(
      '--part-time',
      'the node is a spare: it keeps an extra copy of everything, and can go offline at any time',
    )
    .option('--full-time', 'the node is always on and stores files')
    .option(
      '--capacity <size>',
      "maximum space that the cluster's files may use on the node; 0 removes this limit",
      sizeArgument('--capacity'),
    )
}

/**
 * Returns an option parser that converts a duration of at least one second, such as `1h`, to
 * milliseconds.
 */
export function durationArgument(flag: string): (text: string) => number {
  return (text) => {
    const value = parseDuration(text)
    if (value !== undefined && value >= 1000) return value
    throw badArgument(flag, text, 'a duration of 1s or more, like 30s, 1h, 7d')
  }
}

const DATE = /^\d{4}-\d\d-\d\d$/
const TIME = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?$/

/**
 * Parses a date, a time, or a duration that counts back from now. A time without a zone is local
 * time, and a date means midnight.
 *
 * @returns milliseconds since the Unix epoch, or undefined if the text is invalid
 */
function parsePastTime(text: string): number | undefined {
  const agoMs = parseDuration(text)
  let timeMs = Number.NaN
  if (agoMs !== undefined) timeMs = Date.now() - agoMs
  else if (DATE.test(text)) timeMs = Date.parse(`${text}T00:00`)
  else if (TIME.test(text)) timeMs = Date.parse(text.replace(' ', 'T'))
  return timeMs >= 0 ? timeMs : undefined
}

/**
 * Parses an option value that is a time in the past or a duration before now. Returns milliseconds
 * since the Unix epoch.
 *
 * @throws INVALID_ARGUMENT if the value is invalid or in the future
 */
export function pastTime(flag: string, text: string): number {
  const timeMs = parsePastTime(text)
  if (timeMs !== undefined && timeMs <= Date.now()) return timeMs
  throw badArgument(flag, text, 'a time (2026-12-22 09:00), or how long ago (2h, 7d)')
}

/**
 * Parses the value of `--since`. A duration is kept as a duration, so that the node can subtract it
 * from the cluster's clock.
 */
export function sinceOf(text: string): { agoMs: number } | { sinceMs: number } {
  const agoMs = parseDuration(text)
  return agoMs === undefined ? { sinceMs: pastTime('--since', text) } : { agoMs }
}

/**
 * Parses the value of `--at`, which selects a point in the history.
 *
 * @returns a block height or hash as given, an ISO 8601 time, or a duration such as `5000ms ago`
 */
export function momentArgument(text: string): string {
  if (/^(\d{1,15}|[0-9a-f]{6,64})$/.test(text)) return text
  const agoMs = parseDuration(text)
  if (agoMs !== undefined) return `${Math.round(agoMs)}ms ago`
  const timeMs = parsePastTime(text)
  if (timeMs !== undefined) return new Date(timeMs).toISOString()
  throw badArgument(
    '--at',
    text,
    'a block (12), a time (2026-12-22 09:00), or how long ago (2h, 7d)',
  )
}

function badArgument(flag: string, text: string, accepts: string): Error {
  return usageError(`invalid value for ${flag}: ${JSON.stringify(text)}`, `accepted: ${accepts}`)
}

/** The description of `--yes` for the commands that may reduce redundancy. */
export const YES = "don't ask for confirmation if existing files lose redundancy"

/** Adds the options that control which credentials are revoked when a node is removed. */
export function removalOptions(command: Command): Command {
  return command
    .option(
      '--lost',
      "the machine is lost or stolen: revoke everything that it issued or knows, and replace the cluster's keys",
    )
    .option('--keep-access', "keep the tokens, links and S3 keys created by the node's owner")
}

/** Creates the `--into-shared` option of the commands that restore files. */
export function intoSharedOption(): Option {
  return new Option(
    '--into-shared',
    'restore by name, even into a folder that is not the original one and that other people can read',
  )
}
