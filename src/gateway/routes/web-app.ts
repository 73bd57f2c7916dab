/**
 * Serves the web app's static files from its build directory. They are public, because they contain
 * no user data.
 *
 * File names in `/assets/` include a content hash, so browsers may cache them indefinitely. If
 * `<name>.br` or `<name>.gz` exists, it is served to browsers that accept that encoding. Any other
 * URL returns the app itself, which then displays the page for that URL.
 */
import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { type CommandForm, DpsError, PLAIN_FORM } from '../../base/index.js'
import type { AccessControl } from '../access/access-control.js'
import { seesEverything } from '../access/principal.js'
import { type HttpCall, matchesEtag, send, sendJson } from '../http/http.js'
import { appType } from '../http/media-types.js'
import { type Route, wantsPage } from './routes.js'
import { START_PAGE_POLICY, startPage } from './start-page.js'

/**
 * Matches paths that are safe to serve. No segment may start with a dot, so a path can't escape the
 * directory.
 */
const SAFE_PATH = /^(\/[\w@-][\w.@-]*)+$/
const ENCODINGS = [
  ['br', '.br'],
  ['gzip', '.gz'],
] as const

/**
 * Content Security Policy of the web app: pages may only load resources from this node, and only
 * run scripts from the app's files.
 */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "font-src 'self'",
  "img-src 'self' blob: data:",
  "media-src 'self' blob:",
  "frame-src 'self' blob:",
  "connect-src 'self'",
  "worker-src 'self'",
  "manifest-src 'self'",
  "base-uri 'none'",
  "form-action 'self'",
  "frame-ancestors 'none'",
].join('; ')

/**
 * Returns the route that serves the web app.
 * @param directory the directory of the built app. Without it, a plain start page is served instead
 */
export function webAppRoute(
  access: Pick<AccessControl, 'checkHost' | 'principalOf'>,
  directory: string | undefined,
  form = PLAIN_FORM,
): Route {
  return {
    method: 'GET',
    path: '*',
    name: 'Http/web-app',
    verb: 'probe',
    hasDeadline: true,
    // Only the host is checked. Browsers send an `Origin` header for scripts, and behind an
    // unconfigured proxy, rejecting it would leave the page blank.
    authenticate: async (http) => {
      access.checkHost(http.request)
      return access.principalOf(http)
    },
    handler: (http) => serveWebApp(directory, form, http),
  }
}

/**
 * Returns the route that tells the web app which program name and flags to show in CLI commands for
 * this node. It requires no authentication, because the login page shows a command too.
 */
export function commandFormRoute(form = PLAIN_FORM): Route {
  return {
    method: 'GET',
    path: '/v1/command-form',
    name: 'Http/commandForm',
    verb: 'probe',
    hasDeadline: true,
    handler: async ({ response }, { principal }) => {
      response.setHeader('cache-control', 'no-store')
      sendJson(response, 200, seesEverything(principal) ? form : withoutPaths(form))
    },
  }
}

/** Removes local paths from a command form, because they may reveal the user's account name. */
export function withoutPaths({ program, nodeFlag, executable }: CommandForm): CommandForm {
  const isGeneral = /^(npx dps-node|(node |\.\/)?bin[/\\]dps-node\.cjs)$/.test(program)
  return {
    program: isGeneral ? program : PLAIN_FORM.program,
    nodeFlag: nodeFlag === '' ? '' : ' --data-dir DIR',
    ...(executable && {
      executable: {
        ...executable,
        path: `dps-node${extname(executable.path) === '.exe' ? '.exe' : ''}`,
      },
    }),
  }
}

/**
 * Sends the web app's file for a request, or the app itself if the browser wants a page.
 *
 * @throws NOT_FOUND if there is no such file
 */
export async function serveWebApp(
  directory: string | undefined,
  form: CommandForm,
  http: HttpCall,
): Promise<void> {
  const { path, request, response } = http
  const accepted = `${request.headers['accept-encoding'] ?? ''}`
  const isPage = wantsPage(http)
  const find = async (name: string) =>
    directory === undefined ? undefined : await fileAt(directory, name, accepted)
  const own = SAFE_PATH.test(path) ? await find(path) : undefined
  const file = own ?? (isPage ? await find('/index.html') : undefined)
  if (file === undefined) {
    if (!isPage) throw new DpsError('NOT_FOUND', `api: unknown path ${path.slice(0, 200)}`)
    response.setHeader('content-security-policy', START_PAGE_POLICY)
    send(response, 200, 'text/html; charset=utf-8', startPage(withoutPaths(form)))
    return
  }
  const { bytes, encoding } = file
  response.setHeader('content-type', appType(own === undefined ? 'index.html' : path))
  response.setHeader('content-security-policy', POLICY)
  response.setHeader('cross-origin-opener-policy', 'same-origin')
  response.setHeader('referrer-policy', 'no-referrer')
  response.setHeader('vary', 'accept-encoding')
  if (encoding !== undefined) response.setHeader('content-encoding', encoding)
  if (own !== undefined && path.startsWith('/assets/')) {
    response.setHeader('cache-control', 'public, max-age=31536000, immutable')
  } else {
    const etag = `"${createHash('sha256').update(bytes).digest('base64url')}"`
    response.setHeader('cache-control', 'no-cache')
    response.setHeader('etag', etag)
    if (matchesEtag(request.headers['if-none-match'], etag)) {
      response.statusCode = 304
      response.end()
      return
    }
  }
  response.setHeader('content-length', bytes.byteLength)
  response.statusCode = 200
  if (request.method === 'HEAD') response.end()
  else (response as NodeJS.WritableStream).end(bytes)
}

/**
 * Reads a static file in the most compact encoding that the browser accepts. Returns undefined if
 * it can't be read.
 */
async function fileAt(directory: string, path: string, accepted: string) {
  const wanted = ENCODINGS.filter(([encoding]) => accepted.includes(encoding))
  for (const [encoding, ending] of [...wanted, [undefined, ''] as const]) {
    const bytes = await readFile(join(directory, `${path}${ending}`)).catch(() => undefined)
    if (bytes !== undefined) return { bytes, encoding }
  }
  return undefined
}
