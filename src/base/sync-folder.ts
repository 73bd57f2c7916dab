// Not `node:fs/promises`: every command loads this module, and most never need that one.
import { promises as fs } from 'node:fs'

/** Makes the names in a folder durable (fsync). Errors of opening and syncing are ignored: some systems can't do it. */
export async function syncFolder(path: string | Buffer): Promise<void> {
  const folder = await fs.open(path).catch(() => undefined)
  await folder?.sync().catch(() => {})
  await folder?.close()
}
