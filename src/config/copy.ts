/**
 * Keeps the last valid `config.toml` as `config.toml.copy`. Because users edit the file by hand,
 * the copy is never restored automatically; errors and warnings only print the command that
 * restores it.
 */
import { promises } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { DpsError, shellWord, writeFileDurably } from '../base/index.js'
import {
  configPathOf,
  parseConfigFile,
  readConfigFile,
  readValidCopy,
  restoreCommand,
} from './config.js'

/**
 * Returns a DATA_LOSS error if settings were lost because `config.toml` is missing or is a
 * truncated version of its backup copy. Otherwise returns undefined. A truncated file usually still
 * parses, so nothing else would detect this.
 *
 * @param options.ignoresEdits accepts a file that is cut off at the end of a line, because the user
 *   may have deleted the rest on purpose
 */
export async function lostSettingsError(
  dataDir: string,
  { ignoresEdits = false } = {},
): Promise<DpsError | undefined> {
  const path = configPathOf(dataDir)
  const [text, copy] = [readConfigFile(path), await readValidCopy(path)]
  if (copy === undefined || !copy.text.startsWith(text)) return undefined
  const endsWithLine = text.endsWith('\n') || /^\r?\n/.test(copy.text.slice(text.length))
  if (ignoresEdits && text !== '' && endsWithLine) return undefined
  if (isDeepStrictEqual(await parseConfigFile(text, path, () => {}), copy.values)) return undefined
  const remove = `${process.platform === 'win32' ? 'del' : 'rm'} ${shellWord(`${path}.copy`)}`
  const what = `${path} is corrupt or was deleted: some of its previous settings are missing`
  return new DpsError('DATA_LOSS', what, {
    hint: `restore them with: ${restoreCommand(path)}; if you removed them on purpose, run: ${remove}`,
  })
}

/**
 * Updates the backup copy of `config.toml` if the file is valid. Errors are ignored, so that a node
 * can start even on a full disk. The caller must check {@link lostSettingsError} first.
 */
export async function updateConfigCopy(dataDir: string): Promise<void> {
  const path = configPathOf(dataDir)
  try {
    const text = await promises.readFile(path, 'utf8')
    await parseConfigFile(text, path)
    if ((await readValidCopy(path))?.text !== text) await writeFileDurably(`${path}.copy`, text)
  } catch {
    // The next start will retry.
  }
}
