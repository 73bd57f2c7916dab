/**
 * The routes of a web address that serves only share links: those of guests, and the web app's static
 * files. No password, token or session cookie is even examined there.
 */
import { DpsError, PLAIN_FORM } from '../../base/index.js'
import { NOBODY } from '../access/principal.js'
import { sendError } from '../http/http.js'
import { type Route, Routes } from './routes.js'
import { serveWebApp } from './web-app.js'

/** The web app's page and files. */
const APP_PATH = /^\/(assets\/)?[^/]*$/

const anonymous = {
  method: 'GET',
  path: '*',
  verb: 'probe',
  hasDeadline: true,
  authenticate: async () => NOBODY,
} as const

const REFUSED: Route = {
  ...anonymous,
  name: 'Http/links-only',
  handler: async () => {
    throw new DpsError('UNIMPLEMENTED', 'this address serves only share links', {
      hint: "the drive's admin can allow more with: dps-node relay web NAME --login",
    })
  },
  // S3 and WebDAV clients would retry after the usual status, 501.
  sendError: (http, error) => sendError(http, error, 403),
}

/**
 * Returns the routing table of such an address.
 *
 * @param webDir the directory of the built web app
 */
export function linksOnlyRoutes(
  guests: readonly Route[],
  webDir: string | undefined,
): Pick<Routes, 'find'> {
  const webApp: Route = {
    ...anonymous,
    name: 'Http/web-app',
    handler: (http) => serveWebApp(webDir, PLAIN_FORM, http),
  }
  const routes = new Routes(guests, webApp)
  return {
    find(http) {
      const route = routes.find(http)
      const isServed = route === webApp ? APP_PATH.test(http.path) : guests.includes(route)
      return isServed ? route : REFUSED
    },
  }
}
