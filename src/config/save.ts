/** Saves a single setting to `config.toml`. */
import { promises } from 'node:fs'
import { DpsError, renamePath, SerialQueue } from '../base/index.js'
import { configPathOf, defaultConfigFile, formatSetting, parseConfigFile } from './config.js'
import { lostSettingsError, updateConfigCopy } from './copy.js'
import { setInToml } from './set-in-toml.js'

const saves = new SerialQueue()

/**
 * Atomically writes one setting to the `config.toml` of a data directory, preserving comments and
 * all other settings.
 *
 * @param value the new value, with the type that it has in `Settings`
 * @throws INVALID_ARGUMENT if the file or the value is invalid
 * @throws DATA_LOSS if settings are missing from the file
 */
export function saveSetting(dataDir: string, key: string, value: unknown): Promise<void> {
  return saves.run(async () => {
    // Access `fs/promises` lazily, because every command loads this file and most of them must not
    // load that module.
    const { open, readFile, rm } = promises
    const path = configPathOf(dataDir)
    // Don't save if settings were lost, because that would overwrite the backup copy, which is the
    // only place that still has them.
    const loss = await lostSettingsError(dataDir)
    if (loss !== undefined) throw loss
    const before = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return defaultConfigFile()
      throw error
    })
    const after = setInToml(before, key, formatSetting(key, value))
    const written = (await parseConfigFile(after, path)).get(key)
    if (JSON.stringify(written) !== JSON.stringify(value)) {
      throw new DpsError('INTERNAL', `${path}: ${key} can't be set without changing other lines`, {
        hint: 'edit the file by hand, then run: dps-node config check',
      })
    }
    const temporary = `${path}.${process.pid}.tmp`
    try {
      const file = await open(temporary, 'wx', 0o600)
      await file
        .writeFile(after)
        .then(() => file.sync())
        .finally(() => file.close())
      await renamePath(temporary, path)
    } catch (error) {
      await rm(temporary, { force: true })
      throw error
    }
    await updateConfigCopy(dataDir)
  })
}
