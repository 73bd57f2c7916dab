/** What apps ask about the server and the account: `status.php`, and the API that Nextcloud calls OCS. */
import { DpsError, ERROR_CODES, UNKNOWN_FREE_BYTES } from '../../base/index.js'
import { UPLOAD_HASH_TYPES } from '../../drive/index.js'
import { ROOT_DIRECTORY, TOKENS_REMOVED_MAX } from '../../metadata/index.js'
import { loginNameOf } from '../access/app-logins.js'
import type { ApiCall } from '../api/api-call.js'
import { withDescendants } from '../api/own-tokens.js'
import { type HttpCall, sendBytes, sendJson, sendNothing } from '../http/http.js'
import { element, XML_HEAD, type XmlValue } from '../http/xml.js'
import type { Route } from '../routes/routes.js'
import type { PeopleControl } from '../services.js'
import type { DavComponents } from '../webdav/request.js'
import { askForLogin, messageOf } from '../webdav/send-error.js'
import { spaceReader } from '../webdav/space.js'

/** Apps refuse old servers, or warn of them: the Android app of August 2026 up to version 30. */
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
    // Apps assume these features unless they are denied.
    files: { bigfilechunking: true, undelete: false, versioning: false },
    files_sharing: { api_enabled: false, resharing: false },
  },
}

export interface OcsComponents extends Pick<DavComponents, 'namespace' | 'quotas' | 'policies'> {
  people: Pick<PeopleControl, 'token' | 'tokens' | 'change'>
}

export function ocsRoutes(components: OcsComponents): Route[] {
  const probe = { method: 'GET', verb: 'probe' } as const
  return [
    {
      ...probe,
      path: '/status.php',
      name: 'Nextcloud/status',
      handler: async ({ response }) => sendJson(response, 200, STATUS),
    },
    // With any other answer, the Android app believes that it is behind a captive portal, and uploads nothing.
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
        throw new DpsError('NOT_FOUND', 'only your own account can be shown')
      },
    ),
    // A device that may only read can log out too.
    ...ocs(
      { method: 'DELETE', verb: 'read', path: 'core/apppassword', name: 'Nextcloud/logout' },
      (call) => logOut(components, call),
    ),
  ]
}

/** The two versions of OCS differ in the number that means success. */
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

/** The numbers of OCS for errors that don't use their HTTP status. */
const FAILURES: Readonly<Record<number, number>> = { 401: 997, 404: 998 }

export function sendOcsError(http: HttpCall, error: DpsError): void {
  const status = ERROR_CODES[error.code].http
  const meta = {
    status: 'failure',
    statuscode: FAILURES[status] ?? status,
    message: messageOf(error),
  }
  // Version 1 tells a refusal only in the body.
  const isInBody = http.path.startsWith('/ocs/v1.php/') && (status === 403 || status === 404)
  askForLogin(http, error)
  sendOcs(http, isInBody ? 200 : status, { meta, data: [] })
}

/** In XML, unless the request asks for JSON. */
function sendOcs(http: HttpCall, status: number, ocs: object): void {
  const [, accepted] = /application\/(json|xml)/.exec(http.request.headers.accept ?? '') ?? []
  const format = (http.query.get('format') ?? accepted) === 'json' ? 'json' : 'xml'
  const text = format === 'json' ? JSON.stringify({ ocs }) : XML_HEAD + element('ocs', asXml(ocs))
  sendBytes(http, status, `application/${format}; charset=utf-8`, Buffer.from(text))
}

/** As PHP writes it: true is 1, false is empty, and each item of a list is an `element`. */
function asXml(value: unknown): XmlValue {
  if (Array.isArray(value)) return { element: value.map(asXml) }
  if (typeof value === 'boolean') return value ? 1 : ''
  if (typeof value !== 'object' || value === null) return `${value}`
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, asXml(each)]))
}

/** For this value, the apps show only the used space. */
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

/** Other tokens than those of devices stay, because other programs may use them too. */
async function logOut({ people }: OcsComponents, call: ApiCall): Promise<[]> {
  const { token = '', name } = call.principal
  if (people.token(token)?.device !== 'joined') {
    throw new DpsError('PERMISSION_DENIED', `${name} is no device`)
  }
  const ids = withDescendants(token, await people.tokens(call.options)).slice(0, TOKENS_REMOVED_MAX)
  call.outlivesRights = true
  await people.change({ type: 'removeTokens', ids }, call.options)
  return []
}
