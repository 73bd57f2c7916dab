/**
 * Loads, validates and formats the settings of a node and its commands.
 *
 * Each value comes from one of four layers. In increasing order of precedence, they are the
 * defaults, `config.toml`, the `DPS_<SECTION>_<KEY>` environment variables, and flags. The loader
 * merges them into one {@link Settings} object and records the source of each value, which
 * `config show` displays.
 *
 * Everything is driven by the table in `table.ts`: parsing, validation, the commented `config.toml`
 * that `init` writes, `config show`, and the reference in the documentation. They therefore can't
 * drift apart, and a new setting only needs to be described once.
 *
 * Validation is strict. An unknown key or an invalid value is an error rather than being ignored,
 * so that a typo can't silently leave a default in effect. Every such error names the setting, and
 * either lists the accepted values or suggests the closest key. The values of secret settings are
 * hidden in these errors. Parsing stops at the first problem, unless the caller passes an
 * {@link OnProblem} callback to collect them all, as `config check` does.
 *
 * Every command loads this module, so the TOML parser is imported only if the file contains more
 * than comments.
 */

import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join, resolve, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { DpsError, HIDDEN, isCorruptionError, shellWord } from '../base/index.js'
import { hostNameAsName } from '../node/index.js'
import { closestMatch } from './shapes.js'
import {
  BY_KEY,
  SECTIONS,
  SETTING_ROWS,
  type Setting,
  type SettingRow,
  type Settings,
} from './table.js'

export * from './shapes.js'
export type { Setting, Settings } from './table.js'
export { settingsTable } from './table.js'

/**
 * Returns the definition of the setting with the given key, such as `network.max_connections`.
 *
 * @throws INVALID_ARGUMENT for an unknown key, with a hint that suggests the closest match
 */
export function settingOf(key: string): Setting {
  const row = BY_KEY.get(key)
  if (row === undefined) throw unknownKey(key, 'setting')
  return row
}

/**
 * Returns the name of a setting's environment variable, for example `DPS_NODE_NAME` for
 * `node.name`.
 */
export function envNameOf(key: string): string {
  return `DPS_${key.toUpperCase().replace('.', '_')}`
}

/** The source of a setting's value. Each source overrides those listed before it. */
export type Source = 'default' | 'file' | 'env' | 'flag'

export interface LoadOptions {
  /**
   * Path of the data directory. It may be relative or start with `~`.
   *
   * @default DPS_PATH, else ~/.dps
   */
  dataDir?: string
  /**
   * Values that override the file and the environment, by key, for example
   * `{ 'api.listen': '127.0.0.1:0' }`. They are not parsed or validated, so each must already have
   * the type that it has in {@link Settings}: sizes in bytes and durations in milliseconds, both as
   * numbers.
   */
  flags?: Readonly<Record<string, unknown>>
  /**
   * The environment from which `DPS_PATH` and `DPS_<SECTION>_<KEY>` are read.
   *
   * @default process.env
   */
  env?: Readonly<Record<string, string | undefined>>
}

export interface LoadedSettings {
  settings: Settings
  /** The source of each setting's value, by key. */
  sources: ReadonlyMap<string, Source>
}

/**
 * Returns the absolute path of the data directory, taken from the options, `DPS_PATH` or the
 * default `~/.dps`, in that order.
 *
 * @throws INVALID_ARGUMENT if the path is empty
 */
export function dataDirOf(options: Pick<LoadOptions, 'dataDir' | 'env'> = {}): string {
  const env = options.env ?? process.env
  const path = options.dataDir ?? (env.DPS_PATH || join(homedir(), '.dps'))
  if (path === '')
    throw new DpsError('INVALID_ARGUMENT', "the path of the data directory can't be empty")
  return resolve(
    ['~', '~/', `~${sep}`].includes(path.slice(0, 2)) ? join(homedir(), path.slice(1)) : path,
  )
}

/** Returns the path of `config.toml` in a data directory. */
export function configPathOf(dataDir: string): string {
  return join(dataDir, 'config.toml')
}

/**
 * Loads the settings for a data directory, which doesn't have to exist. Flags override the
 * environment, which overrides `config.toml`, which overrides the defaults.
 * docs/reference/settings.md lists all keys.
 *
 * @throws INVALID_ARGUMENT for an unknown key or an invalid value in the file or the environment
 * @throws PERMISSION_DENIED if `config.toml` exists but can't be accessed
 * @throws DATA_LOSS if a disk error prevents reading it
 */
export async function loadSettings(options: LoadOptions = {}): Promise<Settings> {
  return (await loadSettingsWithSources(options)).settings
}

/**
 * Loads the settings in the same way as {@link loadSettings}, and also returns the source of each
 * value.
 */
export async function loadSettingsWithSources(options: LoadOptions = {}): Promise<LoadedSettings> {
  const env = options.env ?? process.env
  const dataDir = dataDirOf(options)
  const path = configPathOf(dataDir)
  const layers = new Layers()
  try {
    layers.add('file', await parseConfigFile(readConfigFile(path), path))
  } catch (error) {
    throw await withRestoreHint(error as DpsError, path)
  }
  layers.add('env', parseEnvironment(env))
  layers.add('flag', flagValues(options))
  return layers.assembled(dataDir)
}

/**
 * Returns the text of a `config.toml`, or an empty string if the file doesn't exist.
 *
 * @throws DATA_LOSS if the file is corrupt on disk
 * @throws PERMISSION_DENIED if it can't be read for any other reason
 */
export function readConfigFile(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (cause) {
    if (isMissing(cause)) return ''
    const { message } = cause as Error
    if (!isCorruptionError(cause))
      throw new DpsError('PERMISSION_DENIED', `${path} can't be read: ${message}`, { cause })
    const hint = 'delete it to continue with the default settings'
    throw new DpsError('DATA_LOSS', `${path} is corrupt: ${message}`, { cause, hint })
  }
}

/**
 * Reads and parses the backup copy of the `config.toml` at `path`. Returns undefined if the copy is
 * missing or invalid.
 */
export async function readValidCopy(
  path: string,
): Promise<{ text: string; values: ReadonlyMap<string, unknown> } | undefined> {
  try {
    const text = readFileSync(`${path}.copy`, 'utf8')
    return { text, values: await parseConfigFile(text, path) }
  } catch {
    return undefined
  }
}

/** Returns the shell command that restores the `config.toml` at `path` from its backup copy. */
export function restoreCommand(path: string): string {
  const copy = process.platform === 'win32' ? 'copy' : 'cp'
  return `${copy} ${shellWord(`${path}.copy`)} ${shellWord(path)}`
}

/**
 * Adds {@link restoreCommand} to the hint of an error about `config.toml`, provided that a valid
 * backup copy exists.
 */
export async function withRestoreHint(error: DpsError, path: string): Promise<DpsError> {
  const { code, message, hint, cause } = error
  if (code === 'PERMISSION_DENIED' || (await readValidCopy(path)) === undefined) return error
  const restore = `if the file is corrupt, restore its last valid version with: ${restoreCommand(path)}`
  const keepsHint = hint !== undefined && code !== 'DATA_LOSS'
  return new DpsError(code, message, { cause, hint: keepsHint ? `${hint}; ${restore}` : restore })
}

/**
 * Builds the settings from defaults and flags alone. This is for commands that must work even when
 * the file or the environment is invalid.
 */
export function loadDefaults(options: LoadOptions = {}): LoadedSettings {
  const layers = new Layers()
  layers.add('flag', flagValues(options))
  return layers.assembled(dataDirOf(options))
}

/**
 * Merges layers of setting values on top of the defaults, and tracks the source of each value.
 * Later layers override earlier ones.
 */
class Layers {
  readonly #values = new Map<string, unknown>(SETTING_ROWS.map((row) => [row.key, row.fallback]))
  readonly #sources = new Map<string, Source>(SETTING_ROWS.map((row) => [row.key, 'default']))

  add(source: Source, values: ReadonlyMap<string, unknown>): void {
    for (const [key, value] of values) {
      this.#values.set(key, value)
      this.#sources.set(key, source)
    }
  }

  assembled(dataDir: string): LoadedSettings {
    const settings = assemble(dataDir, this.#values)
    if (this.#sources.get('network.listen') === 'default') settings.network.isDefaultListen = true
    return { settings, sources: this.#sources }
  }
}

function flagValues(options: LoadOptions): ReadonlyMap<string, unknown> {
  const given = Object.entries(options.flags ?? {}).filter(([, value]) => value !== undefined)
  for (const [key] of given) settingOf(key)
  return new Map(given)
}

function assemble(dataDir: string, values: ReadonlyMap<string, unknown>): Settings {
  const settings: Record<string, unknown> = {
    dataDir,
    version: packageVersion(),
    webDir: join(packageDir(), 'dist', 'web'),
    offline: false,
    repair: false,
    secrets: SETTING_ROWS.filter(({ shape }) => shape.isSecret).map(
      ({ section, property }) => `${section}.${property}`,
    ),
  }
  for (const row of SETTING_ROWS) {
    settings[row.section] ??= {}
    const section = settings[row.section] as Record<string, unknown>
    const value = values.get(row.key)
    section[row.property] = Array.isArray(value) ? [...value] : value
  }
  const result = settings as unknown as Settings
  if (result.node.name === '')
    Object.assign(result.node, { name: hostNameAsName(), isHostName: true })
  return result
}

/**
 * Callback for each invalid value or unknown key. If none is given, the first problem is thrown.
 */
export type OnProblem = (problem: DpsError) => void

function fail(problem: DpsError): never {
  throw problem
}

/**
 * Parses the text of a `config.toml` and returns its values by key.
 *
 * @param path the file's path, used only in error messages
 * @throws INVALID_ARGUMENT with the file, key, value and accepted values, unless `onProblem` is
 *   given
 */
export async function parseConfigFile(
  content: string,
  path: string,
  onProblem: OnProblem = fail,
): Promise<ReadonlyMap<string, unknown>> {
  const values = new Map<string, unknown>()
  // Skip the parser if the file has only comments, like the one that `init` writes, because it is
  // slow on them.
  if (!/^\s*[^#\s]/m.test(content)) return values
  const { parse } = await import('smol-toml')
  let document: Record<string, unknown>
  try {
    document = parse(content.replace(/^\uFEFF/, ''))
  } catch (error) {
    const { line, column } = error as { line?: number; column?: number }
    const what = (error as Error).message.split('\n')[0]!.replace(/^Invalid TOML document: /, '')
    const where = line === undefined ? path : `${path}:${line}:${column}`
    const message = `${where}: invalid TOML: ${what}`
    onProblem(new DpsError('INVALID_ARGUMENT', message, { cause: error }))
    return values
  }
  for (const [section, table] of Object.entries(document)) {
    if (!SECTIONS.includes(section)) {
      onProblem(unknownKey(section, path))
    } else if (!isTable(table)) {
      const message = `${path}: ${section} must be a section: [${section}]`
      onProblem(new DpsError('INVALID_ARGUMENT', message))
    } else {
      for (const [name, value] of Object.entries(table)) {
        const key = `${section}.${name}`
        const row = BY_KEY.get(key)
        const parsed = row?.shape.fromToml(value)
        if (row === undefined) onProblem(unknownKey(key, path))
        else if (parsed === undefined)
          onProblem(badValue(row, `${key} in ${path}`, tomlText(value)))
        else values.set(key, parsed)
      }
    }
  }
  return values
}

/**
 * Parses the `DPS_<SECTION>_<KEY>` environment variables and returns their values by key. Variables
 * that don't resemble any setting are ignored.
 *
 * @throws INVALID_ARGUMENT for an invalid value or a misspelled variable, unless `onProblem` is
 *   given
 */
export function parseEnvironment(
  env: Readonly<Record<string, string | undefined>>,
  onProblem: OnProblem = fail,
): ReadonlyMap<string, unknown> {
  const values = new Map<string, unknown>()
  const known = new Map(SETTING_ROWS.map((row) => [envNameOf(row.key), row]))
  for (const [name, value] of Object.entries(env)) {
    if (value === undefined || !name.startsWith('DPS_') || NO_SETTINGS.includes(name)) continue
    const row = known.get(name)
    if (row === undefined) {
      const nearest = closestMatch(name, [...known.keys()])
      const ours = SECTIONS.some((section) => name.startsWith(`DPS_${section.toUpperCase()}_`))
      if (nearest === undefined && !ours) continue
      const hint = nearest === undefined ? KEYS_HINT : `did you mean ${nearest}?`
      const message = `unknown setting ${name} in the environment`
      onProblem(new DpsError('INVALID_ARGUMENT', message, { hint }))
      continue
    }
    const parsed = row.shape.fromText(value)
    if (parsed !== undefined) values.set(row.key, parsed)
    else onProblem(badValue(row, `${name} (${row.key})`, JSON.stringify(value)))
  }
  return values
}

/**
 * Parses a setting's value from text, as given in a flag or to `config set`.
 *
 * @param origin the flag or key that the user typed, such as `--listen`, for use in error messages
 * @throws INVALID_ARGUMENT with the origin, value and accepted values
 */
export function parseSetting(key: string, value: string, origin = key): unknown {
  const row = settingOf(key)
  const parsed = row.shape.fromText(value)
  if (parsed !== undefined) return parsed
  const { item } = row.shape
  const accepts = item === undefined ? undefined : `${item.accepts}, separated by commas`
  throw badValue(row, origin, JSON.stringify(value), accepts)
}

/**
 * Parses a setting's value as it would appear in `config.toml`, such as `'10GiB'`, `false` or a
 * list.
 *
 * @throws INVALID_ARGUMENT with the key, value and accepted values
 */
export function parseSettingValue(key: string, value: unknown): unknown {
  const row = settingOf(key)
  const parsed = row.shape.fromToml(value)
  if (parsed === undefined) throw badValue(row, key, tomlText(value))
  return parsed
}

/**
 * The `DPS_` environment variables that are not settings. They specify which node a command
 * connects to, and how.
 */
const NO_SETTINGS = ['DPS_PATH', 'DPS_COMMAND', 'DPS_NODE', 'DPS_TOKEN', 'DPS_CA', 'DPS_SHARED_KEY']
const KEYS_HINT = 'list all settings with: dps-node config show'

function badValue(
  row: Setting,
  where: string,
  shown: string,
  accepts = row.shape.accepts,
): DpsError {
  return new DpsError(
    'INVALID_ARGUMENT',
    `invalid value for ${where}: ${row.shape.isSecret ? HIDDEN : shown}`,
    {
      hint: `accepted: ${accepts}`,
    },
  )
}

function unknownKey(key: string, where: string): DpsError {
  const nearest = closestMatch(key, key.includes('.') ? [...BY_KEY.keys()] : SECTIONS)
  const place = where === 'setting' ? '' : ` in ${where}`
  return new DpsError('INVALID_ARGUMENT', `unknown setting ${JSON.stringify(key)}${place}`, {
    hint: nearest === undefined ? KEYS_HINT : `did you mean ${nearest}?`,
  })
}

/** Returns the value of the setting with the given key from a loaded `Settings` object. */
export function settingValue(settings: Settings, key: string): unknown {
  const row = settingOf(key) as SettingRow
  return (settings[row.section] as Record<string, unknown>)[row.property]
}

/**
 * Returns a setting's value for display. Unlike {@link settingValue}, it replaces a non-empty
 * secret with {@link HIDDEN}.
 */
export function shownValue(settings: Settings, key: string): unknown {
  return hideIfSecret(key, settingValue(settings, key))
}

/**
 * Returns {@link HIDDEN} if the setting is a non-empty secret, and otherwise returns the value
 * unchanged.
 */
export function hideIfSecret(key: string, value: unknown): unknown {
  return settingOf(key).shape.isSecret && value !== '' ? HIDDEN : value
}

/** Formats a setting's value as TOML, for `config show` and `config.toml`. */
export function formatSetting(key: string, value: unknown): string {
  return settingOf(key).shape.toToml(value)
}

/**
 * Returns the text of `config.toml` for a new data directory. It lists every setting with its
 * default value, commented out.
 */
export function defaultConfigFile(): string {
  const lines = [
    '# Settings for dps-node. Commented-out lines show the defaults.',
    '# Flags override environment variables (DPS_<SECTION>_<KEY>), which override this file.',
    '# Check this file with: dps-node config check',
  ]
  let section = ''
  for (const row of SETTING_ROWS) {
    const [head, name] = row.key.split('.') as [string, string]
    if (head !== section) lines.push('', `[${head}]`)
    else lines.push('')
    section = head
    lines.push(`# ${row.doc}`, `# Accepted: ${row.shape.accepts}.`)
    lines.push(`# ${name} = ${row.shape.toToml(row.fallback)}`)
  }
  return `${lines.join('\n')}\n`
}

/** Returns the settings as a Markdown table for the documentation. */
export function settingsMarkdown(): string {
  const cell = (value: string) => value.replaceAll('|', '\\|')
  const rows = SETTING_ROWS.map(
    (row) =>
      `| \`${row.key}\` | \`${cell(row.shape.toToml(row.fallback))}\` | ${cell(row.doc)} ` +
      `| ${cell(row.shape.accepts)} | \`${envNameOf(row.key)}\` |`,
  )
  return ['| key | default | meaning | accepted | environment |', '|---|---|---|---|---|', ...rows]
    .join('\n')
    .concat('\n')
}

function isTable(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !isDate(value)
}

function isDate(value: object): boolean {
  return value instanceof Date
}

function tomlText(value: unknown): string {
  return JSON.stringify(value, (_key, item) => (typeof item === 'bigint' ? String(item) : item))
}

function isMissing(error: unknown): boolean {
  const code = (error as NodeJS.ErrnoException).code
  return code === 'ENOENT' || code === 'ENOTDIR'
}

let version: string | undefined

/**
 * Returns the root folder of this package, which is the nearest ancestor of this file that contains
 * a `package.json`. This works whether or not the code is bundled.
 */
export function packageDir(): string {
  let directory = dirname(fileURLToPath(import.meta.url))
  while (!existsSync(join(directory, 'package.json')) && dirname(directory) !== directory) {
    directory = dirname(directory)
  }
  return directory
}

/** Returns the `version` from this package's `package.json`. */
export function packageVersion(): string {
  if (version !== undefined) return version
  const manifest = JSON.parse(readFileSync(join(packageDir(), 'package.json'), 'utf8'))
  version = String((manifest as { version?: unknown }).version ?? '0.0.0')
  return version
}
