/**
 * Endpoints that give Nextcloud apps information about the server and the account: `status.php` and
 * the OCS API.
 */
import { DpsError, ERROR_CODES, UNKNOWN_FREE_BYTES } from '../../base/index.js'
import { UPLOAD_HASH_TYPES } from '../../drive/index.js'
import { ROOT_DIRECTORY } from '../../metadata/index.js'
import { loginNameOf } from '../access/app-logins.js'
import type { ApiCall } from '../api/api-call.js'
import { withDescendants } from '../api/own-tokens.js'
import { type HttpCall, sendBytes, sendJson, sendNothing } from '../http/http.js'
import { element, XML_HEAD, type XmlValue } from '../http/xml.js'
import type { Route } from '../routes/routes.js'
import type { UserControl } from '../services.js'
import type { DavComponents } from '../webdav/request.js'
import { askForLogin, messageOf } from '../webdav/send-error.js'
import { spaceReader } from '../webdav/space.js'

/**
 * The major Nextcloud version that we report. Apps reject or warn about old servers; as of August
 * 2026, the Android app does so for versions up to 30.
 */
const MAJOR = 32

const STATUS = {
  installed: true,
  maintenance: false,
  needsDbUpgrade: false,
  version: `${MAJOR}.0.0.0`,
  versionstring: `${MAJOR}.0.0`,
  edition: '',
  productname: 'dps-node',
  extendedSupport: false,
}

const CAPABILITIES = {
  version: {
    major: MAJOR,
    minor: 0,
    micro: 0,
    string: STATUS.versionstring,
    edition: '',
    extendedSupport: false,
  },
  capabilities: {
    core: { pollinterval: 60, 'webdav-root': 'remote.php/webdav', status: STATUS },
    dav: { chunking: '1.0' },
    checksums: { supportedTypes: UPLOAD_HASH_TYPES, preferredUploadType: 'SHA256' },
    // Apps assume that these features are available unless they are explicitly disabled.
    files: { bigfilechunking: true, undelete: false, versioning: false },
    files_sharing: { api_enabled: false, resharing: false },
  },
}

export interface OcsComponents extends Pick<DavComponents, 'namespace' | 'quotas' | 'policies'> {
  people: Pick<UserControl, 'token' | 'tokens' | 'revoke'>
}

/**
 * Returns the routes for server status, the connectivity check, capabilities, account information
 * and logout.
 */
export function ocsRoutes(components: OcsComponents): Route[] {
  const probe = { method: 'GET', verb: 'probe' } as const
  return [
    {
      ...probe,
      path: '/status.php',
      name: 'Nextcloud/status',
      handler: async ({ response }) => sendJson(response, 200, STATUS),
    },
    // On any other response, the Android app assumes that it is behind a captive portal and uploads
    // nothing.
    {
      ...probe,
      path: '/index.php/204',
      name: 'Nextcloud/connectivity',
      handler: async ({ response }) => sendNothing(response),
    },
    ...ocs(
      { ...probe, path: 'cloud/capabilities', name: 'Nextcloud/capabilities' },
      async () => CAPABILITIES,
    ),
    ...ocs({ method: 'GET', verb: 'read', path: 'cloud/user', name: 'Nextcloud/user' }, (call) =>
      accountOf(components, call),
    ),
    ...ocs(
      { method: 'GET', verb: 'read', path: 'cloud/users/*', name: 'Nextcloud/namedUser' },
      async (call, { path }) => {
        if (path.split('/users/')[1] === encodeURIComponent(loginNameOf(call.principal.user)))
          return accountOf(components, call)
        throw new DpsError('NOT_FOUND', 'you can only view your own account')
      },
    ),
    // A read-only device must be able to log out too.
    ...ocs(
      { method: 'DELETE', verb: 'read', path: 'core/apppassword', name: 'Nextcloud/logout' },
      (call) => logOut(components, call),
    ),
  ]
}

/**
 * Creates the routes for both versions of an OCS endpoint. The versions differ in the status code
 * that indicates success.
 */
function ocs(
  route: Omit<Route, 'handler'>,
  dataOf: (call: ApiCall, http: HttpCall) => Promise<unknown>,
): Route[] {
  return Object.entries({ v1: 100, v2: 200 }).map(([version, statuscode]) => ({
    ...route,
    path: `/ocs/${version}.php/${route.path}`,
    hasDeadline: true,
    sendError: sendOcsError,
    handler: async (http, call) => {
      const meta = { status: 'ok', statuscode, message: 'OK' }
      sendOcs(http, 200, { meta, data: await dataOf(call, http) })
    },
  }))
}

/** Maps HTTP statuses to OCS status codes, where the two differ. */
const FAILURES: Readonly<Record<number, number>> = { 401: 997, 404: 998 }

/** Sends an error as an OCS failure response. */
export function sendOcsError(http: HttpCall, error: DpsError): void {
  const status = ERROR_CODES[error.code].http
  const meta = {
    status: 'failure',
    statuscode: FAILURES[status] ?? status,
    message: messageOf(error),
  }
  // Version 1 reports 403 and 404 only in the body, with HTTP status 200.
  const isInBody = http.path.startsWith('/ocs/v1.php/') && (status === 403 || status === 404)
  askForLogin(http, error)
  sendOcs(http, isInBody ? 200 : status, { meta, data: [] })
}

/** Sends an OCS response as XML, or as JSON if the request asks for it. */
function sendOcs(http: HttpCall, status: number, ocs: object): void {
  const [, accepted] = /application\/(json|xml)/.exec(http.request.headers.accept ?? '') ?? []
  const format = (http.query.get('format') ?? accepted) === 'json' ? 'json' : 'xml'
  const text = format === 'json' ? JSON.stringify({ ocs }) : XML_HEAD + element('ocs', asXml(ocs))
  sendBytes(http, status, `application/${format}; charset=utf-8`, Buffer.from(text))
}

/**
 * Converts a value to XML the way Nextcloud's PHP code does: true becomes 1, false becomes empty,
 * and each list item becomes an `element`.
 */
function asXml(value: unknown): XmlValue {
  if (Array.isArray(value)) return { element: value.map(asXml) }
  if (typeof value === 'boolean') return value ? 1 : ''
  if (typeof value !== 'object' || value === null) return `${value}`
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, asXml(each)]))
}

/** Quota value that means "unlimited". Apps then show only the used space. */
const NO_QUOTA = -3

async function accountOf(components: OcsComponents, call: ApiCall) {
  const id = loginNameOf(call.principal.user)
  const spaceOf = spaceReader({ ...components, call })
  const { usedBytes: used, freeBytes: free } = await spaceOf({ path: '/', id: ROOT_DIRECTORY })
  const total = used + free
  const relative = total === 0 ? 100 : Math.round((used / total) * 10_000) / 100
  const quota = {
    free,
    used,
    total,
    relative,
    quota: free >= UNKNOWN_FREE_BYTES ? NO_QUOTA : total,
  }
  return { id, enabled: true, displayname: id, 'display-name': id, groups: [], quota }
}

/**
 * Revokes the caller's device token and the tokens derived from it. Tokens that don't belong to a
 * device are rejected, because other programs may be using them too.
 */
async function logOut({ people }: OcsComponents, call: ApiCall): Promise<[]> {
  const { token = '', name } = call.principal
  if (people.token(token)?.device !== 'joined') {
    throw new DpsError('PERMISSION_DENIED', `${name} is not a device`)
  }
  const ids = withDescendants([token], await people.tokens(call.options))
  call.outlivesRights = true
  await people.revoke(ids, call.options)
  return []
}
