/**
 * The subset of the Nextcloud protocol that its apps need in order to log in and sync files.
 * Source: https://docs.nextcloud.com/server/latest/developer_manual/client_apis/
 */
import { DpsError } from '../../base/index.js'
import type { HttpCall } from '../http/http.js'
import type { Route } from '../routes/routes.js'
import type { DeviceControl, QuotaControl, RollbackControl, UserControl } from '../services.js'
import type { BasicLogins } from '../webdav/login.js'
import type { DavComponents } from '../webdav/request.js'
import { sendDavError } from '../webdav/send-error.js'
import { nextcloudDavRoutes } from './dav-routes.js'
import { FilePaths } from './file-ids.js'
import { type LoginComponents, loginRoutes } from './login-routes.js'
import { ocsRoutes, sendOcsError } from './ocs-routes.js'
import { type PreviewComponents, previewRoutes } from './preview-routes.js'

export interface NextcloudComponents
  extends DavComponents,
    LoginComponents,
    Pick<PreviewComponents, 'sendThumbnail'> {
  logins: BasicLogins
  quotas: Pick<QuotaControl, 'space' | 'sizeOf'>
  people: Pick<UserControl, 'token' | 'tokens' | 'change' | 'revoke'>
  devices: Pick<DeviceControl, 'clusterId' | 'reported'>
  rollbacks: Pick<RollbackControl, 'latest'>
}

/**
 * Returns all routes of the Nextcloud protocol, with their shared defaults for authentication,
 * consistency and error format.
 */
export function nextcloudRoutes(given: NextcloudComponents): Route[] {
  const { logins, people, devices } = given
  const components = { ...given, filePaths: new FilePaths(given.namespace) }
  const authenticate = async (http: HttpCall) => {
    const principal = await logins.principalOf(http)
    const { token } = principal
    // Nextcloud apps don't send status reports, so every request counts as one.
    if (token !== undefined && people.token(token)?.device) devices.reported(token, [])
    return principal
  }
  const routes = [
    ...ocsRoutes(components),
    ...loginRoutes(components),
    ...previewRoutes(components),
    ...nextcloudDavRoutes(components),
    ...MISSING,
  ]
  return routes.map((route) => ({
    // An app that is logging in again may still send its revoked token.
    ...(route.verb !== 'probe' && { authenticate }),
    // The handlers authorise their paths themselves.
    paths: () => [],
    // An app would treat a stale listing as authoritative and delete its newer local files.
    staleReads: 'never',
    sendError: sendDavError,
    ...route,
  }))
}

/**
 * Routes that return 404 for unsupported features. Apps request features even if the capabilities
 * don't list them, and the API's default response, 401, would log them out.
 */
const MISSING = [
  '/index.php/*',
  '/remote.php/*',
  '/ocs/v1.php/*',
  '/ocs/v2.php/*',
  // gvfs mounts the topmost folder that it can list.
  '/remote.php/dav/files/',
].map(
  (path): Route => ({
    method: 'GET',
    path,
    name: 'Nextcloud/missing',
    verb: 'probe',
    ...(path.startsWith('/ocs/') && { sendError: sendOcsError }),
    handler: async () => {
      throw new DpsError('NOT_FOUND', 'this drive does not support this Nextcloud feature')
    },
  }),
)
