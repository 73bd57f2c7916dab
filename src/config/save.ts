/** Changes one setting in `config.toml`. */
import { promises } from 'node:fs'
import { DpsError, renamePath, SerialQueue } from '../base/index.js'
import { configPathOf, defaultConfigFile, formatSetting, parseConfigFile } from './config.js'
import { lostSettingsError, updateConfigCopy } from './copy.js'
import { setInToml } from './set-in-toml.js'

const saves = new SerialQueue()

/**
 * Writes the setting into the file of a data directory, completely or not at all. Comments and other settings stay.
 *
 * @param value of the type that it has in `Settings`
 * @throws INVALID_ARGUMENT if the file or the value is invalid, DATA_LOSS if the file has lost settings
 */
export function saveSetting(dataDir: string, key: string, value: unknown): Promise<void> {
  return saves.run(async () => {
    // Every command loads this file, and most of them must not load `fs/promises`.
    const { open, readFile, rm } = promises
    const path = configPathOf(dataDir)
    // Saving would replace the copy, which is the only place that still has them.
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
        hint: 'edit the file by hand, then: dps-node config check',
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
