/** The `config show`, `config get`, `config set` and `config check` commands. */
import type { DpsError } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import {
  configPathOf,
  formatSetting,
  hideIfSecret,
  loadSettingsWithSources,
  lostSettingsError,
  parseConfigFile,
  parseEnvironment,
  parseSetting,
  readConfigFile,
  saveSetting,
  settingOf,
  settingsTable,
  settingValue,
  shownValue,
  withRestoreHint,
} from '../../config/index.js'
import { type CliCommand, noDataDirError } from '../api/context.js'
import { reportOf, tilde } from '../output/errors.js'
import { checkMode } from './start.js'

/**
 * Implements `config show`: prints every setting as TOML, noting the source of each non-default
 * value. Secrets are hidden.
 */
export const configShow: CliCommand = async (context) => {
  const { settings, sources } = context
  if (context.json) {
    const all: Record<string, Record<string, unknown>> = {}
    for (const { key } of settingsTable()) {
      const [section, name] = key.split('.') as [string, string]
      all[section] ??= {}
      all[section][name] = jsonValue(key, shownValue(settings, key))
    }
    context.value({ dataDir: settings.dataDir, ...all })
    return
  }
  context.line(`# ${configPathOf(settings.dataDir)}`)
  let section = ''
  for (const { key } of settingsTable()) {
    const [head, name] = key.split('.') as [string, string]
    if (head !== section) context.line(`\n[${head}]`)
    section = head
    const source = sources.get(key) ?? 'default'
    const mark = source === 'default' ? '' : `  # ${SOURCE_WORDS[source]}`
    context.line(`${name} = ${formatSetting(key, shownValue(settings, key))}${context.dim(mark)}`)
  }
}

const SOURCE_WORDS = { default: 'default', file: 'this file', env: 'environment', flag: 'flag' }

/**
 * Implements `config get`: prints the value of one setting, or a whole section in the format of
 * `config show`.
 */
export const configGet: CliCommand = async (context, [key]) => {
  const { settings } = context
  const name = String(key)
  const section = settingsTable().filter(({ key }) => key.startsWith(`${name}.`))
  if (section.length > 0) {
    const values = section.map(({ key }) => [key, shownValue(settings, key)] as const)
    const short = (key: string) => key.slice(name.length + 1)
    if (context.json) {
      context.value(
        Object.fromEntries(values.map(([key, value]) => [short(key), jsonValue(key, value)])),
      )
    } else {
      for (const [key, value] of values) {
        context.line(`${short(key)} = ${formatSetting(key, value)}`)
      }
    }
    return
  }
  settingOf(name)
  const value = jsonValue(name, settingValue(settings, name))
  if (context.json) context.value(value)
  else if (Array.isArray(value)) for (const item of value) context.line(String(item))
  else context.line(String(value))
}

/** Implements `config set`: validates a value and saves it to `config.toml`. */
export const configSet: CliCommand = async (context, [key, text]) => {
  const { dataDir } = context.settings
  const name = String(key)
  const value = parseSetting(name, String(text))
  if (!hasDataDir(dataDir)) throw noDataDirError(dataDir)
  await saveSetting(dataDir, name, value)
  if (context.json) context.value({ key: name, value: jsonValue(name, hideIfSecret(name, value)) })
  else context.note('the new value takes effect the next time the node starts')
}

/**
 * Implements `config check`: validates `config.toml` and the environment. Reports every problem
 * rather than just the first, and exits with 2 if a setting is invalid.
 */
export const configCheck: CliCommand = async (context) => {
  const { dataDir } = context.settings
  if (!hasDataDir(dataDir)) throw noDataDirError(dataDir)
  const path = configPathOf(dataDir)
  const problems: DpsError[] = []
  const collect = (problem: DpsError) => problems.push(problem)
  try {
    await parseConfigFile(readConfigFile(path), path, collect)
  } catch (error) {
    collect(error as DpsError)
  }
  const lastOfFile = problems.pop()
  const problem = lastOfFile
    ? await withRestoreHint(lastOfFile, path)
    : await lostSettingsError(dataDir)
  if (problem !== undefined) collect(problem)
  parseEnvironment(context.io.env, collect)
  const last = problems.pop()
  for (const problem of problems) {
    context.err.write(
      reportOf(problem, { json: context.json, colors: context.colors.err, stack: false }),
    )
  }
  if (last !== undefined) throw last
  const { settings } = await loadSettingsWithSources({ dataDir, env: context.io.env })
  checkMode(settings)
  if (context.json) context.value({ ok: true, path })
  else context.line(`${tilde(path)} is valid`)
}

/**
 * Converts a setting's value for JSON output. Sizes and durations become strings as in TOML
 * (`"1GiB"`); other values are returned unchanged.
 */
function jsonValue(key: string, value: unknown): unknown {
  if (typeof value !== 'number') return value
  const toml = formatSetting(key, value)
  return toml.startsWith('"') ? (JSON.parse(toml) as string) : value
}
