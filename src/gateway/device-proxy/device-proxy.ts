/**
 * The loopback listener of a device, which serves the web app and WebDAV. It authenticates each
 * request itself, and forwards it to a node with the device's token or a narrower one, so the node
 * enforces the device's permissions as it does for any other call.
 *
 * It accepts only the logins that were created on this device: browser sessions for the web app's
 * routes, and WebDAV passwords for `/dav`. A client's own credentials never reach the node, so not
 * even the owner's token or an admin's password gives more than the device has. Without a login,
 * nothing is forwarded.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { EXPECTED_USER_HEADER, PAGE_KEY_HEADER } from '../../api-protocol/index.js'
import {
  type CommandForm,
  DpsError,
  systemClock,
  type Table,
  toDpsError,
} from '../../base/index.js'
import { isInScope } from '../../metadata/index.js'
import { AccessControl } from '../access/access-control.js'
import { BrowserSessions, loginUrl } from '../access/browser-sessions.js'
import { assign, Connections, type CountedConnection } from '../access/connections.js'
import { NOBODY, type Principal } from '../access/principal.js'
import { setSessionCookie } from '../access/session-cookie.js'
import { smallJson } from '../http/body.js'
import { type HttpCall, SANDBOXED, sendError, sendJson, sendNothing } from '../http/http.js'
import { splitOnce } from '../http/split-once.js'
import { parseTarget } from '../http/target.js'
import { serveWebApp, withoutPaths } from '../routes/web-app.js'
import { PREFIX, pathIn } from '../webdav/request.js'
import { sendDavError } from '../webdav/send-error.js'
import { Forwarder, failureOf } from './forwarder.js'

/** What a WebDAV password allows. */
export interface DavGrant {
  /** The token that the node receives in place of the password. */
  token: string
  /** If set, the listener allows only reads inside this folder, whatever the token allows. */
  readsOnly?: string
}

export interface DeviceProxyComponents {
  /** The device's token, which browser sessions use. */
  token: string
  /** Opens a connection to a node's API. */
  socket(): Duplex
  /** Rejects if no node can be reached, or if the device was removed. */
  connect(): Promise<void>
  /** Looks up a WebDAV password, and returns undefined if it is not valid. */
  grantOf(password: string): Promise<DavGrant | undefined>
  /** Stores the browser sessions. */
  table: Pick<Table, 'get' | 'put'>
  /** The directory of the built web app. */
  webDir: string | undefined
  /** How the user invokes the program on this computer. */
  commandForm: CommandForm
}

interface Call extends HttpCall {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly connection: CountedConnection | undefined
}

const HOST = '127.0.0.1'
/**
 * The routes that a browser session may use. The node's other routes have their own ways to log in,
 * or serve other protocols.
 */
const APP_ROUTE = /^\/(dps\.api\.v1\.|v1\/(files|uploads|thumbnails|timeline|capture-times)(\/|$))/
const READS = ['GET', 'HEAD', 'PROPFIND', 'OPTIONS']
/** Maximum number of connections, so that other users can't exhaust the process's descriptors. */
const CONNECTIONS_MAX = 256
const TIMEOUTS = {
  headersTimeout: 10_000,
  connectionsCheckingInterval: 5_000,
  keepAliveTimeout: 60_000,
  // Uploads may take arbitrarily long.
  requestTimeout: 0,
}

/** Sessions on a device belong to no user, so the cluster never lists them. */
const NO_PEOPLE = {
  user: () => undefined,
  logins: () => [],
  change: () => Promise.reject(new DpsError('INTERNAL', 'a device has no users')),
  onChange: () => () => {},
}

/** Serves the web app and WebDAV on a device's loopback address. */
export class DeviceProxy {
  readonly #components: DeviceProxyComponents
  readonly #sessions: BrowserSessions
  readonly #access: AccessControl
  readonly #forwarder: Forwarder
  readonly #connections = new Connections(CONNECTIONS_MAX)
  readonly #server = createServer(TIMEOUTS)

  private constructor(components: DeviceProxyComponents) {
    this.#components = components
    const { table, socket } = components
    const sessions = new BrowserSessions({
      clock: systemClock,
      people: NO_PEOPLE,
      nodeName: () => '',
      table,
    })
    this.#sessions = sessions
    const principals = {
      ofSession: ({ id }: { id: string }) => ({ ...clientNamed('browser'), login: id }),
      ofToken: () => undefined,
    }
    // This listener has no owner, so nobody is told the owner's token.
    this.#access = new AccessControl({ token: randomUUID(), host: HOST, sessions, principals })
    this.#forwarder = new Forwarder(socket)
    const handle = (request: IncomingMessage, response: ServerResponse) =>
      void this.#handle(request, response)
    this.#server.on('request', handle).on('checkContinue', handle)
    this.#server.on('connection', (socket) => this.#connections.add(socket))
    // `open` reports its own errors. A later one affects only a connection that wasn't accepted.
    this.#server.on('error', () => {})
  }

  /**
   * Loads the stored sessions and starts listening.
   *
   * @throws the error of `listen`, such as EADDRINUSE
   */
  static async open(components: DeviceProxyComponents, port: number): Promise<DeviceProxy> {
    const proxy = new DeviceProxy(components)
    await proxy.#sessions.start()
    await once(proxy.#server.listen(port, HOST), 'listening')
    return proxy
  }

  /** The port that the listener is bound to. */
  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  /** The listener's origin, such as `http://127.0.0.1:24180`. */
  get url(): string {
    return `http://${HOST}:${this.port}`
  }

  /**
   * Creates a single-use link that logs a browser in. The link must not be logged.
   *
   * @param onUsed called when a browser has used it
   */
  createLogin(onUsed: () => void): { url: string; expires: string } {
    const { code, expires } = this.#sessions.createLogin(onUsed)
    return { url: loginUrl(this.url, code), expires: expires.toISOString() }
  }

  /** Stops listening, and aborts the requests in flight. */
  async close(): Promise<void> {
    this.#server.close().closeAllConnections()
    this.#forwarder.close()
    await this.#sessions.stop()
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const target = parseTarget(request.url)
    const { path, query, signature } = target
    // The signature is this listener's credential, so the node must not receive it.
    if (signature !== undefined) request.url = query.size === 0 ? path : `${path}?${query}`
    const origin = `http://${request.headers.host?.toLowerCase().replace(/:80$/, '')}`
    const sender = { address: HOST, origin, isSecure: false, isLocal: false }
    const connection = this.#connections.addResponse(request.socket, response)
    const call = { request, response, sender, ...target, connection }
    const isDav = `${path}/`.startsWith(`${PREFIX}/`)
    response.on('error', () => {})
    response.setHeader('content-security-policy', SANDBOXED)
    response.setHeader('x-content-type-options', 'nosniff')
    response.setHeader('cross-origin-resource-policy', 'same-origin')
    try {
      this.#checkSender(call)
      await (isDav ? this.#serveDav(call) : this.#serveBrowser(call))
    } catch (error) {
      if (response.headersSent || response.destroyed) response.destroy()
      else (isDav ? sendDavError : sendError)(call, toDpsError(error))
    }
  }

  #checkSender(call: Call): void {
    try {
      this.#access.checkHostAndOrigin(call)
    } catch (cause) {
      // The node's hints are about settings that don't apply to a device.
      const hint = `a device serves only its own pages and programs on this computer, at ${this.url}`
      throw new DpsError('PERMISSION_DENIED', toDpsError(cause).message, { hint, cause })
    }
  }

  async #serveDav(call: Call): Promise<void> {
    const { request, response } = call
    const [, basic = ''] = /^Basic +(\S+) *$/i.exec(request.headers.authorization ?? '') ?? []
    const [, password = ''] = splitOnce(Buffer.from(basic, 'base64').toString(), ':')
    const grant = await this.#components.grantOf(password)
    if (grant === undefined) {
      throw new DpsError(
        'UNAUTHENTICATED',
        'this address needs a password that was created on this computer',
        {
          hint: 'create one with: dps-node connect finder',
        },
      )
    }
    if (response.destroyed) return
    usedBy(clientNamed('WebDAV'), call)
    if (grant.readsOnly !== undefined) checkRead(call, grant.readsOnly)
    await this.#forwarder.forward(request, response, grant.token)
  }

  async #serveBrowser(call: Call): Promise<void> {
    const { request, response, path } = call
    const { token, webDir, commandForm } = this.#components
    const route = `${request.method} ${path}`
    // All sessions here have the same user, which is the device's.
    delete request.headers[EXPECTED_USER_HEADER]
    const principal = this.#access.principalOf(call)
    const { login } = principal
    if (login !== undefined) usedBy(principal, call)
    if (route === 'POST /v1/session') return await this.#logIn(call)
    if (route === 'GET /v1/command-form') {
      const form = login === undefined ? withoutPaths(commandForm) : commandForm
      return sendJson(response, 200, { ...form, isDevice: true })
    }
    if (/^(GET|HEAD) (?!\/v1\/|\/dps\.)/.test(route))
      return await serveWebApp(webDir, commandForm, call)
    if (login === undefined) {
      throw new DpsError('UNAUTHENTICATED', 'not logged in', { hint: 'log in with: dps-node web' })
    }
    if (route === 'DELETE /v1/session') return await this.#logOut(call, login)
    // The node confirms a session, because only it knows whether the device was removed.
    if (route !== 'GET /v1/session' && !APP_ROUTE.test(path)) {
      throw new DpsError('NOT_FOUND', `a device doesn't serve ${path.slice(0, 200)}`)
    }
    await this.#forwarder.forward(request, response, token)
  }

  async #logIn(call: Call): Promise<void> {
    const { code } = await smallJson(call.request)
    const browser = { from: HOST, userAgent: call.request.headers['user-agent'] }
    const secret = typeof code === 'string' ? await this.#sessions.open(code, browser) : undefined
    if (secret === undefined) {
      throw new DpsError(
        'UNAUTHENTICATED',
        'a device accepts only its own login links, and each only once',
        {
          hint: 'get a new one with: dps-node web',
        },
      )
    }
    // The link may predate the device's removal. An outage must not waste the link, though.
    await this.#components.connect().catch((error) => {
      if (failureOf(error).code === 'UNAUTHENTICATED') throw error
    })
    setSessionCookie(call, secret)
    call.response.setHeader(PAGE_KEY_HEADER, this.#sessions.pageKeyOf(secret))
    sendNothing(call.response)
  }

  async #logOut(call: Call, login: string): Promise<void> {
    await this.#sessions.close(undefined, login, {})
    this.#connections.closeForPrincipals({ has: (principal) => principal.login === login })
    setSessionCookie(call)
    // Clear the thumbnails that the browser has cached.
    call.response.setHeader('clear-site-data', '"cache"')
    sendNothing(call.response)
  }
}

/** Returns a principal that only accounts for connections. The node decides about permissions. */
function clientNamed(name: string): Principal {
  return { ...NOBODY, name, party: { name } }
}

/** Attributes a connection to a client that has logged in, so that strangers can't evict it. */
function usedBy(principal: Principal, { connection, response }: Call): void {
  if (connection === undefined) return
  if (connection.responses.has(response)) connection.responses.set(response, principal)
  assign(connection, principal, HOST)
}

/** @throws PERMISSION_DENIED unless the request only reads inside `folder` */
function checkRead({ request, path }: Call, folder: string): void {
  const { method = '', headers } = request
  if (!READS.includes(method))
    throw new DpsError('PERMISSION_DENIED', 'this password has read-only access')
  if (method !== 'OPTIONS' && !isInScope([folder], pathIn(path))) {
    throw new DpsError('PERMISSION_DENIED', `this password has access only to ${folder}`)
  }
  // Its conditions can refer to other paths.
  delete headers.if
}
