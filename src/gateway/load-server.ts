import type { DownloadLink } from './download-link.js'
import type { ApiServer } from './server.js'

/**
 * Loads the API server on demand. It is kept separate from the client because loading it takes 70
 * ms, and most commands only call a node.
 */
export async function loadApiServer(): Promise<typeof ApiServer> {
  return (await import('./server.js')).ApiServer
}

/** Loads the server of `publish --web` on demand. */
export async function loadDownloadLink(): Promise<typeof DownloadLink> {
  return (await import('./download-link.js')).DownloadLink
}
