import { open } from 'node:fs/promises'

/** Makes the names in a folder durable. Some systems can't open folders, which is ignored. */
export async function syncFolder(path: string | Buffer): Promise<void> {
  const folder = await open(path).catch(() => undefined)
  await folder?.sync().catch(() => {})
  await folder?.close()
}
