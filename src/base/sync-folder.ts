// Not `node:fs/promises`: every command loads this module, and most never need that one.
import { promises as fs } from 'node:fs'

/** Makes the names in a folder durable. Some systems can't open folders, which is ignored. */
export async function syncFolder(path: string | Buffer): Promise<void> {
  const folder = await fs.open(path).catch(() => undefined)
  await folder?.sync().catch(() => {})
  await folder?.close()
}
