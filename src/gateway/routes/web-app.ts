/**
 * Serves the web app: the files that its build has written into one folder. Anybody may load them,
 * because they contain no data.
 *
 * Names in `/assets/` contain a hash of the file, so browsers keep them for ever. If `<name>.br` or
 * `<name>.gz` exists, browsers that understand it get that file. Any other address returns the app, which
 * then shows the page for this address.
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

/** Allows no name that begins with a dot, so a path can't leave the folder. */
const SAFE_PATH = /^(\/[\w@-][\w.@-]*)+$/
const ENCODINGS = [
  ['br', '.br'],
  ['gzip', '.gz'],
] as const

/**
 * Content security policy: pages load only files from this node, and run only scripts from the app's files.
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

/** @param directory where the built app is; without it, `/` shows a plain page */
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
    // Browsers send an `Origin` for scripts. Behind a proxy that the node doesn't know, a refusal would leave the page blank.
    authenticate: async (http) => {
      access.checkHost(http.request)
      return access.principalOf(http)
    },
    handler: (http) => serve(directory, form, http),
  }
}

/** Tells the app how commands for this node are typed. Its login page shows one too, so anybody may ask. */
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

/** The paths of this machine may tell the name of its user. */
function withoutPaths({ program, nodeFlag, executable }: CommandForm): CommandForm {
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

async function serve(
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

/** Returns the file, in the smallest form that the browser understands. */
async function fileAt(directory: string, path: string, accepted: string) {
  const wanted = ENCODINGS.filter(([encoding]) => accepted.includes(encoding))
  for (const [encoding, ending] of [...wanted, [undefined, ''] as const]) {
    const bytes = await readFile(join(directory, `${path}${ending}`)).catch(() => undefined)
    if (bytes !== undefined) return { bytes, encoding }
  }
  return undefined
}
