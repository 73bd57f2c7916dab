/** Keeps `service install` from starting a node with other settings than the user has given. */
import { isDeepStrictEqual } from 'node:util'
import { DpsError, HIDDEN, shellWord } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import { envNameOf, hideIfSecret, loadSettings, settingValue } from '../../config/index.js'
import type { CommandContext } from '../api/context.js'

/** Matches the settings that only commands read. */
const OF_COMMANDS = /^(publish|get|output)\./

/**
 * Checks that the service, which reads only `config.toml`, will run with the settings of this
 * command. Otherwise a node that is meant to be `local_only`, for example, would go online.
 *
 * @throws FAILED_PRECONDITION if a variable or a flag differs from the saved setting
 */
export async function refuseUnsavedSettings(context: CommandContext): Promise<void> {
  const { settings, sources, io } = context
  const saved = await loadSettings({ dataDir: settings.dataDir, env: {} })
  const unsaved = [...sources.keys()].filter(
    (key) =>
      !OF_COMMANDS.test(key) &&
      !isDeepStrictEqual(settingValue(settings, key), settingValue(saved, key)),
  )
  if (unsaved.length === 0) return
  const isVariable = (key: string) => sources.get(key) === 'env'
  const names = unsaved.map((key) => (isVariable(key) ? envNameOf(key) : `the flag for ${key}`))
  const steps = unsaved.map((key) => {
    const text = isVariable(key) ? io.env[envNameOf(key)]! : String(settingValue(settings, key))
    const word = hideIfSecret(key, text) === HIDDEN ? 'SECRET' : shellWord(text)
    return `save ${key}: dps-node config set ${key} ${word}`
  })
  if (!hasDataDir(settings.dataDir)) steps.unshift('create the data directory: dps-node init')
  throw new DpsError(
    'FAILED_PRECONDITION',
    `the service would run without ${names.join(', ')}, because it reads only config.toml`,
    { hint: `first ${steps.join('; then ')}` },
  )
}
