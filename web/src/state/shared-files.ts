/**
 * Receives files that other apps on a phone share with the installed web app. See
 * `public/share-target.js`.
 */
import { writablePaths } from '../../../src/base/write-scope'
import { uploadFiles } from './choose-files'
import { mayChange, person } from './person'
import { openFolder } from './place'

/**
 * Registers the service worker that receives shared files. Does nothing if service workers are
 * unavailable, for example on a local network without TLS.
 */
export function offerSharing(): void {
  navigator.serviceWorker?.register('/share-target.js').catch(() => {})
}

/**
 * Uploads the files that another app has shared. Only the installed app receives files from the
 * operating system. In a regular tab any website could have sent them, so they are discarded
 * instead.
 */
export async function uploadShared(): Promise<void> {
  if (location.hash !== '#shared') return
  history.replaceState(null, '', '#/')
  if (!matchMedia('(display-mode: standalone)').matches) {
    await caches.delete('shared')
    return
  }
  const kept = await caches.open('shared')
  const files: File[] = []
  for (const request of await kept.keys()) {
    const response = (await kept.match(request))!
    const name = decodeURIComponent(response.headers.get('x-name') ?? '')
    files.push(new File([await response.blob()], name || 'Shared file'))
    await kept.delete(request)
  }
  // If the user can't write to the root folder, use their first writable folder.
  const who = person.value
  const folder = mayChange(who, '/') ? '/' : (writablePaths(who)[0] ?? '/')
  openFolder(folder)
  uploadFiles(files, folder)
}
