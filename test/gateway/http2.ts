import type { ClientSessionOptions, SecureClientSessionOptions } from 'node:http2'
import { Http2SessionManager } from '@connectrpc/connect-node'
import { cleanUp } from '../support/temp.js'

/**
 * Returns connections for a gRPC transport that end before the server does. When a server closes an
 * idle one, the client sometimes throws an error that nobody can catch.
 */
export function http2Sessions(
  baseUrl: string,
  options?: ClientSessionOptions | SecureClientSessionOptions,
): Http2SessionManager {
  const sessions = new Http2SessionManager(baseUrl, undefined, options)
  cleanUp(() => sessions.abort())
  return sessions
}
