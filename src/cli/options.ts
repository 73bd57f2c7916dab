/** Options that set settings, and parsers for the values of other options. */
import { type Command, Option } from 'commander'
import { parseDuration, parseSetting, parseSize, settingOf } from '../config/index.js'
import { usageError } from './output/errors.js'

/** An option that sets a setting. Default, validation and description come from the table of settings. */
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

/** The settings that were given as flags, by key. */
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

export function wholeNumber(flag: string, min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN
    if (value >= min && value <= max) return value
    throw badArgument(flag, text, `a whole number from ${min} to ${max}`)
  }
}

/** The version that a write expects, as `stat` shows it. @param what the entry, as in "the file" */
export function versionOption(what: string, flag = '--if-version'): Option {
  const doc = `only if ${what} still has this version, which stat shows; 0: only if nothing is there`
  return new Option(`${flag} <version>`, doc).argParser((text) => {
    if (/^\d{1,15}$/.test(text)) return Number(text)
    throw badArgument(flag, text, 'the version that stat shows, or 0')
  })
}

/** The value of {@link versionOption}, as a field of a request. */
export function expectedOf({ ifVersion }: { ifVersion?: unknown }): { version?: number } {
  return typeof ifVersion === 'number' ? { version: ifVersion } : {}
}

/** Reads an erasure code like `4+2`. */
export function erasureArgument(text: string): [data: number, parity: number] {
  const [, data, parity] = /^(\d{1,2})\+(\d)$/.exec(text) ?? []
  if (data !== undefined) return [Number(data), Number(parity)]
  throw badArgument('--erasure', text, 'an erasure code like 4+2')
}

export function sizeArgument(flag: string): (text: string) => number {
  return (text) => {
    const value = parseSize(text)
    if (value !== undefined) return value
    throw badArgument(flag, text, 'bytes: a number, or a size like 256KiB')
  }
}

/** The options with which a node joins, or is changed later. */
export function nodeKindOptions(command: Command): Command {
  return command
    .option(
      '--witness',
      'the node votes and stores no files: with it, 2 other nodes survive the loss of one',
    )
    .option(
      '--part-time',
      'the node is a spare: it gets an extra copy of everything, and may be off at any time',
    )
    .option('--full-time', 'the node is always on and stores files')
    .option(
      '--capacity <size>',
      'the most that files of the cluster may use on the node; 0: no limit but its own',
      sizeArgument('--capacity'),
    )
}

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
 * Reads a time, or a duration before now. Times without a zone are those of this machine, and a day begins at
 * midnight.
 *
 * @returns milliseconds since the epoch, or undefined
 */
function parsePastTime(text: string): number | undefined {
  const agoMs = parseDuration(text)
  let timeMs = Number.NaN
  if (agoMs !== undefined) timeMs = Date.now() - agoMs
  else if (DATE.test(text)) timeMs = Date.parse(`${text}T00:00`)
  else if (TIME.test(text)) timeMs = Date.parse(text.replace(' ', 'T'))
  return timeMs >= 0 ? timeMs : undefined
}

/** @throws INVALID_ARGUMENT for anything else, and for times in the future */
export function pastTime(flag: string, text: string): number {
  const timeMs = parsePastTime(text)
  if (timeMs !== undefined && timeMs <= Date.now()) return timeMs
  throw badArgument(flag, text, 'a time (2026-12-22 09:00), or how long ago (2h, 7d)')
}

/** Reads `--since`. A duration stays one, so that the node counts it back from the cluster's time. */
export function sinceOf(text: string): { agoMs: number } | { sinceMs: number } {
  const agoMs = parseDuration(text)
  return agoMs === undefined ? { sinceMs: pastTime('--since', text) } : { agoMs }
}

/**
 * Reads `--at`.
 *
 * @returns the height or hash of a block as it was given, a time in ISO 8601, or `5000ms ago`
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
  return usageError(`bad value for ${flag}: ${JSON.stringify(text)}`, `accepted: ${accepts}`)
}

/** Adds the options that decide which credentials end with a removed node. */
export function removalOptions(command: Command): Command {
  return command
    .option(
      '--lost',
      'the machine is lost or stolen: revoke everything that it issued or knows, and replace the keys of the cluster',
    )
    .option('--keep-access', 'keep the tokens, links and S3 keys that its owner has created')
}
