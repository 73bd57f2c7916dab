/**
 * `GET /ca.crt` sends the certificate of the cluster's authority, which people install on their devices. Anybody may
 * have it.
 */
import { DpsError } from '../../base/index.js'
import { send } from '../http/http.js'
import type { Certificates } from '../tls/certificates.js'
import type { Route } from './routes.js'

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
