/** The WebDAV passwords of a device, as the `token` and `connect` commands use them. */
import type { DavPassword } from '../../paired-device/index.js'
import type { CommandContext } from '../api/context.js'

/** Lists this device's WebDAV passwords that have no token, which the drive doesn't know. */
export async function localPasswords(context: CommandContext): Promise<DavPassword[]> {
  if (!context.isDevice) return []
  return (await (await passwordsOf(context)).list()).filter(({ token }) => token === undefined)
}

/** Removes one of the {@link localPasswords}. Returns false if there is none with this id. */
export async function removeLocalPassword(context: CommandContext, id: string): Promise<boolean> {
  const found = (await localPasswords(context)).find((password) => password.id === id)
  if (found !== undefined) (await passwordsOf(context)).remove(found)
  return found !== undefined
}

/** Opens the WebDAV passwords of this device. */
export async function passwordsOf({ settings }: CommandContext) {
  const { DavPasswords } = await import('../../paired-device/index.js')
  return new DavPasswords(settings.dataDir)
}
