import { mkdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { scratchPrefix } from '../../localfs/index.js'
import { DownloadParts, removeParts } from './parts.js'

/**
 * Runs `use` with a private temporary folder that is kept if `use` throws or the process is killed.
 * As with a partial download, the next command for the same source reuses the folder, and a command
 * for a different source deletes it.
 */
export async function withKeptFolder<T>(
  source: string,
  use: (folder: string) => Promise<T>,
): Promise<T> {
  const target = join(tmpdir(), `${await scratchPrefix()}kept`)
  const { path, earlier } = await new DownloadParts().begin(target, source)
  const [folder = path, ...others] = earlier
  await removeParts(others)
  if (folder === path) await mkdir(path, { mode: 0o700 })
  const result = await use(folder)
  await removeParts([folder])
  return result
}
