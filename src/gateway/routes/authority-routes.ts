/**
 * `GET /ca.crt` serves the cluster's CA certificate, which users install on their devices. The
 * certificate is public, so no authentication is required.
 */
import { DpsError } from '../../base/index.js'
import { send } from '../http/http.js'
import type { Certificates } from '../tls/certificates.js'
import type { Route } from './routes.js'

/**
 * Returns the route for `GET /ca.crt`. It responds with NOT_FOUND if the node has no certificate
 * authority.
 */
export function authorityRoutes(authority: () => Certificates['authority']): Route[] {
  return [
    {
      method: 'GET',
      path: '/ca.crt',
      name: 'Http/authority',
      verb: 'probe',
      hasDeadline: true,
      handler: async ({ response }) => {
        const found = authority()
        if (found === undefined) {
          throw new DpsError('NOT_FOUND', 'this node has no certificate authority')
        }
        response.setHeader('x-fingerprint', found.fingerprint)
        send(response, 200, 'application/x-x509-ca-cert', found.pem)
      },
    },
  ]
}
