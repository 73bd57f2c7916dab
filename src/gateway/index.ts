/**
 * The API through which clients reach the node, served on a single port. Other machines must use
 * TLS unless the settings exempt them.
 *
 * ConnectRPC (gRPC, gRPC-Web and JSON over HTTP/1.1 and h2c) carries messages, plain HTTP routes
 * stream file data, and `/health`, `/ready` and `/metrics` serve probes. Our own client multiplexes
 * its unary calls over one connection without HTTP. Every call runs through `CallRunner`,
 * regardless of its protocol.
 *
 * Goals: web pages and other users of the machine have no access (token, Host and Origin checks). A
 * call is cancelled when its client disconnects or its deadline passes. Streams use bounded memory.
 *
 * Non-goals: decisions about content (see drive and sharing).
 *
 * @example
 * const ApiServer = await loadApiServer()
 * const server = new ApiServer({ files, collector, verifier, node, log, metrics }, { token })
 * await server.start()
 */
export { BrowserSessions } from './access/browser-sessions.js'
export { LoginRevoker } from './access/login-revoker.js'
export { asReceived } from './api/codec.js'
export { AuditLog } from './audit/audit-log.js'
export { type DavGrant, DeviceProxy } from './device-proxy/device-proxy.js'
export { ClusterFacts } from './devices/cluster-facts.js'
export { DeviceGate } from './devices/device-gate.js'
export { loadApiServer, loadDownloadLink } from './load-server.js'
export type { ApiServer } from './server.js'
export type * from './services.js'
export { forgetPicture } from './thumbnails/picture-cache.js'
export { WebCertificate } from './tls/web-certificate.js'
