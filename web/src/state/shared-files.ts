/** On phones, other apps can share files with the installed drive: see `public/share-target.js`. */
import { writablePaths } from '../../../src/base/write-scope'
import { uploadFiles } from './choose-files'
import { mayChange, person } from './person'
import { openFolder } from './place'

/** Does nothing where the browser has no service workers, for example without TLS in a local network. */
export function offerSharing(): void {
  navigator.serviceWorker?.register('/share-target.js').catch(() => {})
}

/**
 * Uploads the files that another app has shared. Only the installed app gets them from the system. In a tab, any web
 * page could have sent them, so they are deleted there.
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
  // A person who can't add files at the top gets them in their first writable folder.
  const who = person.value
  const folder = mayChange(who, '/') ? '/' : (writablePaths(who)[0] ?? '/')
  openFolder(folder)
  uploadFiles(files, folder)
}
