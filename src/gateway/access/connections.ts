/**
 * Tracks the connections on all ports. When there are too many, a connection of the party that has
 * the most is evicted. A new connection is therefore always accepted and gets a chance to
 * authenticate.
 */
import type { Socket } from 'node:net'
import { OWNER_PARTY, type Party } from '../../base/index.js'
import { unmapped } from '../http/addresses.js'
import type { HttpResponse } from '../http/http.js'
import { type Principal, partyOf, STRANGER } from './principal.js'

/**
 * Maximum number of open connections. A TLS connection with a pending read uses up to about 200
 * KiB.
 */
const CONNECTIONS_MAX = 512
/**
 * Maximum number of open HTTP responses. Error responses count too, because they stay open if the
 * client doesn't read them. This is higher than the limit on concurrent calls.
 */
const RESPONSES_MAX = 4096
/**
 * Grace period before a revoked client is disconnected, so that it can read why its calls were
 * aborted.
 */
const ENDED_GRACE_MS = 2_000

/** The socket fields that identify a connection. HTTP/2's socket proxy also exposes them. */
type Ends = Pick<Socket, 'remoteAddress' | 'remotePort' | 'localPort'>

export interface CountedConnection {
  /**
   * Principal that used the connection most recently. A proxy's connection is shared by several
   * principals.
   */
  principal: Principal
  party: Party
  /**
   * Whether the connection has carried an HTTP request. The connections of our own client don't use
   * HTTP.
   */
  isHttp: boolean
  readonly key: string
  readonly socket: Socket
  /** Open responses on this connection, mapped to the principal that made each request. */
  readonly responses: Map<HttpResponse, Principal>
}

/**
 * Enforces the limits on open connections and responses by evicting a connection from the party
 * (such as a user or token) that has the most.
 */
export class Connections {
  readonly #max: number
  readonly #responsesMax: number
  /** Open connections, oldest first. */
  readonly #open = new Map<string, CountedConnection>()
  #responses = 0

  constructor(max = CONNECTIONS_MAX, responsesMax = RESPONSES_MAX) {
    this.#max = max
    this.#responsesMax = responsesMax
  }

  /**
   * Starts tracking a socket. If that exceeds the connection limit, destroys this socket or another
   * one.
   */
  add(socket: Socket): void {
    const key = keyOf(socket)
    const party = partyOf(STRANGER, unmapped(socket.remoteAddress))
    const connection: CountedConnection = {
      key,
      principal: STRANGER,
      party,
      isHttp: false,
      socket,
      responses: new Map(),
    }
    this.#open.set(key, connection)
    socket.once('close', () => {
      this.#forget(connection)
      // Node.js doesn't emit `close` on the responses of pipelined requests that are still queued.
      setImmediate(() => {
        for (const response of connection.responses.keys()) {
          if (!('stream' in response)) response.destroy().emit('close')
        }
      })
    })
    if (this.#open.size > this.#max) this.#closeOne(() => 1)
  }

  /**
   * Tracks a response until it closes, and returns its connection. Evicts a connection if there are
   * too many responses.
   */
  addResponse(ends: Ends, response: HttpResponse): CountedConnection | undefined {
    const connection = this.#open.get(keyOf(ends))
    if (connection === undefined) return undefined
    connection.isHttp = true
    connection.responses.set(response, STRANGER)
    this.#responses++
    response.once('close', () => {
      if (connection.responses.delete(response) && this.#has(connection)) this.#responses--
    })
    if (this.#responses > this.#responsesMax) this.#closeOne(({ responses }) => responses.size)
    return connection
  }

  /** Returns the tracked connection with these endpoints, if there is one. */
  of(ends: Ends): CountedConnection | undefined {
    return this.#open.get(keyOf(ends))
  }

  /**
   * Closes the connections of principals whose access was revoked, after a grace period.
   * Connections that other principals have used in the meantime stay open.
   *
   * @param awaitsAnswer returns whether the principal is still waiting for a response, in which
   *   case its connections are closed after that call
   */
  closeForPrincipals(
    ended: Pick<ReadonlySet<Principal>, 'has'>,
    awaitsAnswer: (principal: Principal) => boolean = () => false,
  ): void {
    const isEnded = ({ principal, responses }: CountedConnection) =>
      [principal, ...responses.values()].every((one) => principals.has(one))
    const found = [...this.#open.values()].filter(({ principal }) => ended.has(principal))
    const principals = new Set(found.map(({ principal }) => principal))
    if (found.length === 0) return
    const waiting = new Set([...principals].filter(awaitsAnswer))
    for (const principal of waiting) principals.delete(principal)
    setTimeout(() => {
      this.closeForPrincipals(waiting, awaitsAnswer)
      for (const { socket } of found.filter(isEnded)) socket.destroy()
    }, ENDED_GRACE_MS).unref()
  }

  #has(connection: CountedConnection): boolean {
    return this.#open.get(connection.key) === connection
  }

  #forget(connection: CountedConnection): void {
    if (!this.#has(connection)) return
    this.#open.delete(connection.key)
    this.#responses -= connection.responses.size
  }

  /**
   * Evicts a connection from the party with the highest total weight. Prefers an idle connection,
   * which a proxy simply reopens. The owner's connections are evicted only if they are idle.
   */
  #closeOne(weightOf: (connection: CountedConnection) => number): void {
    const closable = [...this.#open.values()].filter(
      (one) => weightOf(one) > 0 && (one.party.name !== OWNER_PARTY.name || isIdle(one)),
    )
    const ofName = heaviest(closable, ({ name }) => name, weightOf)
    const ofMember = heaviest(ofName, ({ member }) => member, weightOf)
    const chosen = ofMember.find(isIdle) ?? ofMember[0]
    if (chosen === undefined) return
    // The `close` event is asynchronous, and this connection must not be chosen again before it
    // fires.
    this.#forget(chosen)
    chosen.socket.destroy()
  }
}

/** Attributes a connection to the principal that has just used it. */
export function assign(connection: CountedConnection, principal: Principal, address: string): void {
  connection.principal = principal
  connection.party = partyOf(principal, address)
}

function isIdle({ isHttp, responses }: CountedConnection): boolean {
  return isHttp && responses.size === 0
}

/** Groups connections by party and returns the group with the highest total weight. */
function heaviest(
  connections: readonly CountedConnection[],
  groupOf: (party: Party) => string | undefined,
  weightOf: (connection: CountedConnection) => number,
): CountedConnection[] {
  const weights = new Map<string | undefined, number>()
  for (const connection of connections) {
    const group = groupOf(connection.party)
    weights.set(group, (weights.get(group) ?? 0) + weightOf(connection))
  }
  const most = Math.max(...weights.values())
  const [group] = [...weights].find(([, weight]) => weight === most) ?? []
  return connections.filter(({ party }) => groupOf(party) === group)
}

function keyOf({ remoteAddress, remotePort, localPort }: Ends): string {
  return `${remoteAddress} ${remotePort} ${localPort}`
}
